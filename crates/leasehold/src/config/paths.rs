//! Default paths of the configuration files and the database.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use leasehold_core::ConfigError;

use super::Lookup;

/// The system-wide configuration file.
const SYSTEM_CONFIG: &str = "/etc/leasehold/config.toml";
/// The default database for root. It is a fixed path, so all of root's cron jobs share it regardless of
/// `HOME`.
const ROOT_DATABASE: &str = "/var/lib/leasehold/leasehold.db";

/// Reads an absolute path from an environment variable. Ignores a relative one, as the XDG specification
/// requires, because it would depend on the working directory.
fn absolute(lookup: Lookup<'_>, name: &str) -> Option<PathBuf> {
    lookup(name).map(PathBuf::from).filter(|path| path.is_absolute())
}

/// Returns the default configuration files, in order of precedence.
pub(super) fn files(lookup: Lookup<'_>) -> Vec<PathBuf> {
    let under = |variable, file| absolute(lookup, variable).map(|base| (base.join(file), base));
    let user_config = under("XDG_CONFIG_HOME", "leasehold/config.toml")
        .or_else(|| under("HOME", ".config/leasehold/config.toml"))
        .filter(|(file, base)| !is_another_users(file, base));
    user_config.map(|(file, _)| file).into_iter().chain([PathBuf::from(SYSTEM_CONFIG)]).collect()
}

/// Returns whether `file` is out of reach because `base` is another user's directory, as `HOME` is after a change of
/// user that keeps the environment.
fn is_another_users(file: &Path, base: &Path) -> bool {
    let owner = || base.ancestors().find_map(|directory| directory.metadata().ok()).map(|found| found.uid());
    file.metadata().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        && owner().is_some_and(|owner| owner != rustix::process::geteuid().as_raw())
}

/// Returns the default database path for this user and environment.
pub(super) fn database(lookup: Lookup<'_>) -> Result<PathBuf, ConfigError> {
    if rustix::process::geteuid().is_root() {
        return Ok(PathBuf::from(ROOT_DATABASE));
    }
    absolute(lookup, "XDG_STATE_HOME")
        .or_else(|| absolute(lookup, "HOME").map(|home| home.join(".local/state")))
        .map(|folder| folder.join("leasehold/leasehold.db"))
        .ok_or_else(|| {
            ConfigError::new("no store is configured, and the default store needs HOME to be set")
                .help("set LEASEHOLD_STORE, for example sqlite:/var/lib/app/locks.db")
        })
}

/// Returns the path of the default database, which a bare `sqlite:` URL refers to.
///
/// For root this is `/var/lib/leasehold/leasehold.db`. For other users it is `leasehold/leasehold.db` under
/// `$XDG_STATE_HOME` or `~/.local/state`.
///
/// # Errors
///
/// Returns an error if the user is not root and neither `XDG_STATE_HOME` nor `HOME` is an absolute path.
pub fn default_database() -> Result<PathBuf, ConfigError> {
    database(&|name| std::env::var_os(name))
}
