//! The builds of Leasehold that a run compares.

use std::path::PathBuf;

use leasehold_harness::BoxError;

/// The environment variable with the path of another build of this program.
const BASELINE_VARIABLE: &str = "BENCH_BASELINE";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// The build that this program belongs to.
    Current,
    /// The build that [`BASELINE_VARIABLE`] names, usually the previous release.
    Baseline,
}

impl Build {
    pub(crate) fn has_baseline() -> bool {
        std::env::var_os(BASELINE_VARIABLE).is_some()
    }

    /// Returns the path of the build's `leasehold-bench`.
    pub(crate) fn bench(self) -> Result<PathBuf, BoxError> {
        if self == Self::Current {
            return Ok(std::env::current_exe()?);
        }
        let path = PathBuf::from(std::env::var(BASELINE_VARIABLE)?);
        if !path.is_file() {
            return Err(format!(
                "{BASELINE_VARIABLE} must be the path of a `leasehold-bench`, not `{}`",
                path.display()
            )
            .into());
        }
        Ok(path.canonicalize()?)
    }

    /// Returns the path of one of the build's programs or libraries.
    pub(crate) fn file(self, name: &str) -> Result<PathBuf, BoxError> {
        let path = self.bench()?.with_file_name(name);
        if !path.is_file() {
            return Err(format!("{} is missing; build its package too", path.display()).into());
        }
        Ok(path)
    }

    /// Returns the source directory of the build's package for a language.
    pub(crate) fn binding(self, language: &str) -> Result<PathBuf, BoxError> {
        let within = match self {
            Self::Current => PathBuf::from(env!("CARGO_MANIFEST_DIR")),
            Self::Baseline => self.bench()?,
        };
        match within.ancestors().map(|folder| folder.join("bindings")).find(|folder| folder.is_dir()) {
            Some(bindings) => Ok(bindings.join(language)),
            None => {
                Err(format!("{} must be within the checkout that it was built from", within.display()).into())
            }
        }
    }
}
