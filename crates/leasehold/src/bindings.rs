//! What Leasehold's bindings for other languages, its CLI and its HTTP service need beyond the public API. It may change in
//! any release.

mod checkup;
pub mod claim_machine;
mod client;
mod closing;
mod connect;
pub mod counters;
pub mod db;
pub mod detached;
mod election;
pub mod export;
pub mod idempotent;
pub mod job;
pub mod kept;
pub mod leases;
pub mod lock;
pub mod log;
pub mod mistakes;
mod polling;
pub mod schedule;
mod shedlock;
mod target;
pub mod timed;

pub use leasehold_core::Process;
pub use leasehold_core::poison::IgnorePoison;
pub use leasehold_core::shorten;
pub use leasehold_core::store_support::text_file;

pub use self::checkup::{read_only_checkup, store_warnings};
pub use self::client::{extra_time, list_short_names, paths, timeout_of, url_prefix, user_name};
pub use self::closing::{abandon, abandon_term, close_when_idle, stopped};
pub use self::connect::{connect_configured, create_schema, with_login, with_variables};
pub use self::election::{next_term, watch_stalls};
pub use self::leases::view;
pub use self::lock::{all_for_job, check_supported, for_job};
pub use self::polling::{Parker, poll_blocking};
pub use self::shedlock::{shares_shedlock, shedlock_needs_utc};
pub use self::target::Target;
pub use crate::client::login::Login;
pub use crate::client::shared_read::SharedRead;
pub use crate::engine::claim::is_unconfirmed;
pub use crate::engine::shared::paths::Paths;
pub use crate::engine::thread::descriptors::Epoch;
pub use crate::engine::thread::exit::{flush_before_exit, release_before_exit};
pub use crate::jobs::job::handle::parse_period;
pub use crate::lease::admin::{
    Broken, Opened, Opening, break_cooldown, break_lease, open_after_break, remove_expired,
};
pub use crate::lease::{sharing, stopping, turns};
pub use crate::namespace::strip_namespace;
pub use crate::store::open::ForkPause;
