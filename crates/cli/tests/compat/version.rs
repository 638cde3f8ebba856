//! The releases and the current code, and their programs. `cargo xtask extended old-and-new` builds these.

use std::path::{Path, PathBuf};

use crate::fixture::binary;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    V0_1_0,
    V0_1_1,
    V0_1_2,
    V0_1_3,
    V0_1_4,
    V0_1_5,
    V0_1_6,
    Current,
}

impl Version {
    pub(crate) const RELEASES: [Self; 7] =
        [Self::V0_1_0, Self::V0_1_1, Self::V0_1_2, Self::V0_1_3, Self::V0_1_4, Self::V0_1_5, Self::V0_1_6];

    /// The commit of a release.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::V0_1_0 => "45515a8",
            Self::V0_1_1 => "fd507719",
            Self::V0_1_2 => "344ab8f8",
            Self::V0_1_3 => "858e688e",
            Self::V0_1_4 => "4a380eb3",
            Self::V0_1_5 => "a41cfafe",
            Self::V0_1_6 => "4abf5a16",
            Self::Current => "current",
        }
    }

    /// The `leasehold` command.
    pub(crate) fn binary(self) -> PathBuf {
        if self == Self::Current { binary().into() } else { built(&format!("leasehold-{}", self.name())) }
    }

    /// The library client of `testing/compat`.
    pub(crate) fn client(self) -> PathBuf {
        let released = format!("examples/compat-client-{}", self.name());
        built(if self == Self::Current { "compat-client" } else { &released })
    }

    /// The program that exports leases with the library of a release, since 0.1.2.
    pub(crate) fn exporter(self) -> PathBuf {
        built(&format!("examples/compat-export-{}", self.name()))
    }

    /// The program that marks keys and periods with `once` and `once_per` of a release.
    pub(crate) fn once(self) -> PathBuf {
        built(&format!("examples/compat-once-{}", self.name()))
    }
}

/// Returns a program in the target directory.
pub(crate) fn built(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_leasehold")).with_file_name(name);
    assert!(path.exists(), "{} is missing: run `cargo xtask extended old-and-new`", path.display());
    path
}
