//! Parses a `sqlite:` URL into settings.

use std::path::{PathBuf, is_separator};

use leasehold_core::{Scheme, StoreUrl, UrlError};

use crate::error::Result;
use crate::sys;

/// The location of the database file and who may use it.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The absolute path of the database file.
    pub(crate) path: PathBuf,
    /// Whether this is the default path. Parent directories are created only for the default path.
    pub(crate) is_default: bool,
    /// The Unix group that shares the file.
    pub(crate) group: Option<Group>,
}

/// A Unix group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) gid: u32,
}

impl Settings {
    pub(crate) fn parse(url: &StoreUrl) -> Result<Self, UrlError> {
        // No `..` in the pattern, so a new URL field cannot be ignored by accident.
        let StoreUrl { scheme, user: _, password: _, hosts: _, path, options } = url;
        if *scheme != Scheme::Sqlite {
            return Err(UrlError::new(
                format!("{url} is not the URL of a SQLite file"),
                "sqlite:/path/to/file",
            ));
        }
        let group = options.get("group").map(|name| find_group(name)).transpose()?;
        let directory = path.ends_with(is_separator);
        let path = if path.is_empty() { default_path()? } else { PathBuf::from(path) };
        let is_default = default_path().is_ok_and(|default| default == path);
        if directory || path.file_name().is_none() {
            return Err(UrlError::new(format!("{url} is a directory, not a file"), "sqlite:/path/to/file"));
        }
        // Resolve the path now, because the working directory may change later.
        let path = std::path::absolute(&path).map_err(|error| {
            UrlError::new(format!("{}: {error}", path.display()), "give an absolute path")
        })?;
        Ok(Self { path, is_default, group })
    }
}

/// Returns the database path to use when the URL has none.
fn default_path() -> Result<PathBuf, UrlError> {
    leasehold_core::store_support::default_database(&|name| std::env::var_os(name)).map_err(|variable| {
        UrlError::new(
            format!("{variable} is not set, so the default file has no location"),
            "specify a file: sqlite:/path/to/file",
        )
    })
}

fn find_group(name: &str) -> Result<Group, UrlError> {
    Ok(Group { name: name.to_owned(), gid: sys::find_group(name)? })
}

/// Returns the [identity](leasehold_core::store_support::identity) of the store at `url`, if its file exists.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> Option<String> {
    let path = std::fs::canonicalize(&url.path).ok()?;
    Some(format!("sqlite:{}", path.display()))
}

#[cfg(test)]
mod tests {
    use leasehold_core::{Code, Result};

    use super::*;

    fn parse(text: &str) -> Result<Settings> {
        Ok(Settings::parse(&text.parse().unwrap())?)
    }

    #[test]
    fn relative_paths_are_resolved_and_directories_rejected() {
        let settings = parse("sqlite:locks.db").unwrap();
        assert!(settings.path.is_absolute() && settings.path.ends_with("locks.db"));
        assert!(!settings.is_default);
        for bad in ["sqlite:/", "sqlite:/tmp/", "sqlite:..", "memory:"] {
            assert_eq!(parse(bad).unwrap_err().code(), Code::URL, "{bad}");
        }
    }

    #[test]
    fn without_a_path_the_default_is_used() {
        let settings = parse("sqlite:").unwrap();
        assert!(settings.is_default && settings.path.ends_with("leasehold/leasehold.db"));
    }

    #[test]
    fn an_unknown_group_is_rejected() {
        assert!(parse("sqlite:x.db?group=no-such-group-here").is_err());
    }

    #[cfg(windows)]
    #[test]
    fn windows_paths_work_as_they_are_typed() {
        for start in ["", "/", "//", "///", "////"] {
            for path in [r"C:\My Data\100%\x.db", "C:/My%20Data/100%/x.db", r"C:\My Data/100%\.\x.db"] {
                let found = parse(&format!("sqlite:{start}{path}")).unwrap().path;
                assert_eq!(found.as_os_str(), r"C:\My Data\100%\x.db", "{start}{path}");
            }
        }
        for bad in [r"sqlite:C:\data\", "sqlite:C:", "sqlite:///C:/"] {
            assert_eq!(parse(bad).unwrap_err().code(), Code::URL, "{bad}");
        }
    }
}
