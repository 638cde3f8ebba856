//! The path of the default SQLite database.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::sys;

/// Reads an environment variable.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Reads the variables of this process.
pub const PROCESS_VARIABLES: Lookup<'static> = &|name| std::env::var_os(name);

/// Reads an absolute path from an environment variable. Ignores a relative one, as the XDG specification
/// requires, because it would depend on the working directory.
pub fn absolute_variable(lookup: Lookup<'_>, name: &str) -> Option<PathBuf> {
    lookup(name).map(PathBuf::from).filter(|path| path.is_absolute())
}

/// Returns the path that a bare `sqlite:` URL refers to.
///
/// # Errors
///
/// Returns the name of the variable that must be set.
pub fn default_database(lookup: Lookup<'_>) -> Result<PathBuf, &'static str> {
    let directory = sys::state_directory(|name| absolute_variable(lookup, name))?;
    Ok(directory.join("leasehold").join("leasehold.db"))
}
