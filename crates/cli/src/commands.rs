//! One module per subcommand, with its arguments, help text and handler. They do not import each other.

pub(crate) mod acquire;
pub(crate) mod bench;
pub(crate) mod break_lease;
pub(crate) mod check;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod explain;
pub(crate) mod forget;
pub(crate) mod history;
pub(crate) mod init;
pub(crate) mod jobs;
pub(crate) mod lead;
pub(crate) mod list;
pub(crate) mod pause;
pub(crate) mod prune;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod resume;
pub(crate) mod run;
#[cfg(feature = "serve")]
pub(crate) mod serve;
pub(crate) mod status;
#[cfg(feature = "top")]
pub(crate) mod top;
pub(crate) mod torture;
pub(crate) mod watch;
