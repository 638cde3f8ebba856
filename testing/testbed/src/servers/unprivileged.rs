//! Drops root privileges to the user `nobody`, for servers that refuse to run as root.

use std::io;
use std::os::unix::fs::chown;
use std::path::Path;
use std::process::Command;

use super::net::Host;

/// The conventional UID and GID of `nobody`.
const NOBODY: u32 = 65534;
/// Lets `nobody` read programs unpacked under root's home directory. The last flag keeps the capability for
/// `access` checks, which would otherwise ignore it.
const READ_CAPABILITIES: [&str; 3] =
    ["--inh-caps=+dac_override", "--ambient-caps=+dac_override", "--securebits=+no_setuid_fixup"];

/// Returns a command that runs `program` on `host` or locally, never as root.
pub(super) fn command_on(host: Option<&Host>, program: &Path) -> Command {
    if !is_root() {
        return Host::command_on(host, program);
    }
    // `setpriv` execs the program, as `nsenter` does.
    let mut command = Host::command_on(host, Path::new("setpriv"));
    command.args([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}"), "--clear-groups".to_owned()]);
    command.args(READ_CAPABILITIES).arg(program);
    command
}

/// Transfers `path` to `nobody` when running as root.
pub(super) fn give(path: &Path) -> io::Result<()> {
    if is_root() { chown(path, Some(NOBODY), Some(NOBODY)) } else { Ok(()) }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_as_non_root_and_can_write_its_directory() {
        let folder = tempfile::tempdir().unwrap();
        give(folder.path()).unwrap();
        let mut command = command_on(None, Path::new("sh"));
        let output =
            command.args(["-c", "id -u; echo x > file"]).current_dir(folder.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_ne!(output.stdout, b"0\n");
        assert_eq!(std::fs::read(folder.path().join("file")).unwrap(), b"x\n");
    }
}
