//! Default paths of the configuration files and the database.

use std::path::PathBuf;

use leasehold_core::{ConfigError, store_support};

use super::file::File;
use crate::sys::{self, Lookup};

/// Reads the default configuration files that exist, in order of precedence.
pub(super) fn read_files(lookup: Lookup<'_>) -> Result<Vec<File>, ConfigError> {
    let user = sys::user_config(lookup).map(|path| File::read(&path)).transpose()?.flatten();
    let system = File::read(&sys::system_config(lookup))?;
    if let Some(file) = &system
        && sys::ANYONE_MAY_CREATE_SYSTEM_CONFIG
        && !file.is_trusted
    {
        let message = format!("another user may change the configuration file {}", file.path.display());
        return Err(ConfigError::new(message).help(sys::TRUST_HELP));
    }
    Ok(user.into_iter().chain(system).collect())
}

/// Returns the default database path for this user and environment.
pub(super) fn database(lookup: Lookup<'_>) -> Result<PathBuf, ConfigError> {
    store_support::default_database(lookup).map_err(|variable| {
        ConfigError::new(format!("no store is configured, and the default store needs {variable} to be set"))
            .help(set_store_help())
    })
}

pub(super) fn set_store_help() -> String {
    format!("set LEASEHOLD_STORE, for example {}", sys::EXAMPLE_STORE)
}

/// Returns the path of the default database, which a bare `sqlite:` URL refers to.
///
/// For root this is `/var/lib/leasehold/leasehold.db`. For other users it is `leasehold/leasehold.db` under
/// `$XDG_STATE_HOME` or `~/.local/state`. On Windows it is `%LOCALAPPDATA%\leasehold\leasehold.db`.
///
/// # Errors
///
/// Returns an error if that directory is unknown. On Unix, `XDG_STATE_HOME` or `HOME` must be an absolute path.
pub fn default_database() -> Result<PathBuf, ConfigError> {
    database(&|name| std::env::var_os(name))
}
