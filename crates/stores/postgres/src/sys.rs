//! Where libpq keeps a user's files, and which of them it accepts.

pub(crate) use os::{DIRECTORY, HOME_VARIABLE, PASSFILE, is_private};

#[cfg(unix)]
mod os {
    use std::os::unix::fs::PermissionsExt as _;

    /// The variable that names the directory of the two paths below.
    pub(crate) const HOME_VARIABLE: &str = "HOME";
    pub(crate) const DIRECTORY: &str = ".postgresql";
    pub(crate) const PASSFILE: &str = ".pgpass";

    pub(crate) fn is_private(file: &std::fs::Metadata) -> bool {
        file.permissions().mode() & 0o077 == 0
    }
}

#[cfg(windows)]
mod os {
    pub(crate) const HOME_VARIABLE: &str = "APPDATA";
    pub(crate) const DIRECTORY: &str = "postgresql";
    pub(crate) const PASSFILE: &str = r"postgresql\pgpass.conf";

    /// libpq assumes that the directory is private.
    pub(crate) fn is_private(_file: &std::fs::Metadata) -> bool {
        true
    }
}
