//! Environment variables that a language's runtime keeps apart from those of its process.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::sync::Arc;

use leasehold_core::{Code, ConfigError, Scheme, StoreUrl};

use super::paths;
use super::period::Zone;

/// A caller's variables, which come before the process's. Setting them in the process would race with other threads.
#[derive(Clone, Default)]
pub(crate) struct Variables(Arc<BTreeMap<String, String>>);

impl Variables {
    pub(crate) fn new(own: BTreeMap<String, String>) -> Self {
        Self(Arc::new(own))
    }

    /// Returns the caller's value, or else the process's.
    pub(crate) fn get(&self, name: &str) -> Option<OsString> {
        self.0.get(name).map(OsString::from).or_else(|| std::env::var_os(name))
    }

    /// Returns what `LEASEHOLD_STRICT` says.
    pub(crate) fn is_strict(&self) -> Result<bool, ConfigError> {
        let value = self.get("LEASEHOLD_STRICT").unwrap_or_default();
        let value = value.to_string_lossy();
        match value.trim().to_ascii_lowercase().as_str() {
            "1" | "true" | "yes" | "on" => Ok(true),
            "" | "0" | "false" | "no" | "off" => Ok(false),
            _ => Err(ConfigError::new(format!("LEASEHOLD_STRICT is {value:?}: write 1 or 0"))
                .code(Code::VALUE)
                .help("1, true, yes and on turn it on; 0, false, no, off and an empty value turn it off")),
        }
    }

    /// Returns only the caller's variables.
    pub(super) fn own(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    /// Returns the zone that the caller's `TZ` names, if that is not the process's.
    pub(crate) fn zone(&self) -> Option<Zone> {
        let given = self.0.get("TZ").filter(|given| std::env::var("TZ").ok().as_ref() != Some(*given))?;
        given.trim_start_matches(':').rsplit("zoneinfo/").next()?.parse().ok()
    }

    /// Prepares the caller's default SQLite file, if `url` means that and it is not the process's.
    pub(crate) fn locate_default_file(&self, url: &mut StoreUrl) {
        if url.scheme != Scheme::Sqlite || self.0.is_empty() {
            return;
        }
        let Ok(own) = paths::database(&|name| self.get(name)) else { return };
        let is_meant = |path: &&str| url.path.is_empty() || url.path == *path;
        if let Some(path) = own.to_str().filter(is_meant)
            && paths::default_database().ok().as_ref() != Some(&own)
        {
            path.clone_into(&mut url.path);
            // The store reports a directory that is missing.
            drop(own.parent().map(crate::sys::create_private_directories));
        }
    }
}

impl fmt::Debug for Variables {
    /// Omits the values, which may be passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Variables").finish_non_exhaustive()
    }
}
