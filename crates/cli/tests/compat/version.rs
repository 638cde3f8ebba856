//! The programs of the latest release and of the current code. `cargo xtask extended old-and-new` builds these.

use std::path::{Path, PathBuf};

use crate::fixture::binary;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    /// The latest release.
    Released,
    Current,
}

impl Version {
    /// For the release, this is its commit.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Released => "4abf5a16",
            Self::Current => "current",
        }
    }

    /// The `leasehold` command.
    pub(crate) fn binary(self) -> PathBuf {
        if self == Self::Current { binary().into() } else { built(&format!("leasehold-{}", self.name())) }
    }

    /// The library client of `testing/compat`.
    pub(crate) fn client(self) -> PathBuf {
        if self == Self::Current { built("compat-client") } else { released_program("client") }
    }
}

/// Returns a program of `testing/compat` that is built on the release's library.
pub(crate) fn released_program(name: &str) -> PathBuf {
    built(&format!("examples/compat-{name}-{}", Version::Released.name()))
}

/// Returns a program in the target directory.
fn built(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_leasehold")).with_file_name(name);
    assert!(path.exists(), "{} is missing: run `cargo xtask extended old-and-new`", path.display());
    path
}
