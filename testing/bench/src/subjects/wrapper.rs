//! The programs that run a command under a lock. Each lock is a new process, whose command does nothing.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use leasehold_harness::BoxError;
use leasehold_harness::servers::require;

use crate::process::leasehold;
use crate::round::LockClient;

const COMMAND: &str = "/bin/true";

pub(super) enum Wrapper {
    Leasehold { url: String },
    Flock { program: PathBuf, folder: PathBuf },
}

impl Wrapper {
    /// Returns util-linux's `flock`, with its lock files in `folder`.
    pub(super) fn flock(folder: &str) -> Result<Self, BoxError> {
        Ok(Self::Flock { program: require("flock")?, folder: folder.into() })
    }
}

impl LockClient for Wrapper {
    type Lock = String;
    type Held = ();

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Runs the whole program, which also releases the lock. The process has no other task, so this may block.
    async fn acquire(&self, name: &String) -> Result<(), BoxError> {
        match self {
            Self::Leasehold { url } => {
                // With these flags, `run` never skips its command, just as `flock` does not.
                leasehold(url, &["run", name, "--wait", "forever", "--paused", "fail", "--", COMMAND])?;
            }
            Self::Flock { program, folder } => {
                let mut flock = Command::new(program);
                flock.env_clear().stdin(Stdio::null()).arg(folder.join(name)).arg(COMMAND);
                let output = flock.output()?;
                if !output.status.success() {
                    let stderr = String::from_utf8_lossy(&output.stderr);
                    return Err(format!("`flock` ended with {}: {stderr}", output.status).into());
                }
            }
        }
        Ok(())
    }

    async fn release(&self, _name: &String, (): ()) -> Result<(), BoxError> {
        Ok(())
    }
}
