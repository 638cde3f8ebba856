//! Default paths, in the known folders that the environment names.

use std::path::{Path, PathBuf};

use crate::sys::{Lookup, absolute};

/// Whether any user could have created the system-wide configuration file. All may add folders to `ProgramData`.
pub(crate) const ANYONE_MAY_CREATE_SYSTEM_CONFIG: bool = true;
/// The variable that the default database needs.
pub(crate) const HOME_VARIABLE: &str = "LOCALAPPDATA";
pub(crate) const EXAMPLE_STORE: &str = r"sqlite:C:\app\locks.db";
/// How to make a file trusted.
pub(crate) const TRUST_HELP: &str = "make this user or Administrators the file's owner, and remove everybody else's right to write it with icacls";

const CONFIG: &str = r"leasehold\config.toml";

/// Returns the command that hides a file from other users.
pub(crate) fn hide_command(path: &Path) -> String {
    format!("icacls \"{}\" /inheritance:r /grant:r \"{}:F\"", path.display(), super::user_name())
}

pub(crate) fn system_config(lookup: Lookup<'_>) -> PathBuf {
    absolute(lookup, "ProgramData").unwrap_or_else(|| r"C:\ProgramData".into()).join(CONFIG)
}

pub(crate) fn user_config(lookup: Lookup<'_>) -> Option<PathBuf> {
    let folder = absolute(lookup, "XDG_CONFIG_HOME").or_else(|| known_folder(lookup, "APPDATA", "Roaming"));
    Some(folder?.join(CONFIG))
}

/// Returns the directory for this user's state. It does not roam to other hosts.
pub(crate) fn state_directory(lookup: Lookup<'_>) -> Option<PathBuf> {
    known_folder(lookup, HOME_VARIABLE, "Local")
}

/// Test runners and services may start a program without the variable.
fn known_folder(lookup: Lookup<'_>, variable: &str, name: &str) -> Option<PathBuf> {
    absolute(lookup, variable).or_else(|| Some(std::env::home_dir()?.join("AppData").join(name)))
}
