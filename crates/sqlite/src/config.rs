//! Parses a `sqlite:` URL into settings.

use std::path::{Path, PathBuf};

use leasehold_core::{Scheme, StoreUrl, UrlError};
use rustix::fs::Gid;

use crate::error::Result;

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
    pub(crate) gid: Gid,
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
        let path = if path.is_empty() { default_path()? } else { PathBuf::from(path) };
        let is_default = default_path().is_ok_and(|default| default == path);
        let directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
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
    if rustix::process::geteuid().is_root() {
        return Ok("/var/lib/leasehold/leasehold.db".into());
    }
    let set = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = set("XDG_STATE_HOME").or_else(|| set("HOME").map(|home| home.join(".local/state")));
    match state {
        Some(state) => Ok(state.join("leasehold/leasehold.db")),
        None => Err(UrlError::new(
            "neither XDG_STATE_HOME nor HOME is set, so the default file has no location",
            "specify a file: sqlite:/path/to/file",
        )),
    }
}

fn find_group(name: &str) -> Result<Group, UrlError> {
    let table = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let gid = gid_in(&table, name);
    let Some(gid) = gid else {
        return Err(UrlError::new(
            format!("there is no group {name:?} in /etc/group"),
            "create it with `groupadd`, or give its number",
        ));
    };
    Ok(Group { name: name.to_owned(), gid: Gid::from_raw(gid) })
}

/// Looks up a group id by name in `table` (`/etc/group` format), or else parses `name` as a number.
fn gid_in(table: &str, name: &str) -> Option<u32> {
    let by_name = table.lines().find_map(|line| {
        let mut fields = line.split(':');
        let found = fields.next()? == name;
        found.then(|| fields.nth(1)?.parse().ok()).flatten()
    });
    by_name.or_else(|| name.parse().ok())
}

/// Returns `<path><suffix>`.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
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
    fn groups_are_found_by_name_or_number() {
        let table = "root:x:0:\nlocks:x:990:me,you\n";
        assert_eq!(gid_in(table, "locks"), Some(990));
        assert_eq!(gid_in(table, "990"), Some(990));
        assert_eq!(gid_in(table, "lock"), None);
        assert!(parse("sqlite:x.db?group=no-such-group-here").is_err());
    }
}
