//! A child cgroup whose processes can be frozen or throttled. See
//! <https://docs.kernel.org/admin-guide/cgroup-v2.html>, and `scheduler/sched-bwc.html` there for cgroup v1.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::servers::NoServer;

/// A cgroup control file and the values that turn the fault on and off.
#[derive(Debug)]
pub(super) struct Lever {
    /// The v1 controller, or empty for the unified v2 hierarchy.
    tree: &'static str,
    file: &'static str,
    on: &'static str,
    off: &'static str,
}

/// Freezes like `docker pause`, without a signal to the process or its parent.
pub(super) const FREEZE: &[Lever] = &[
    Lever { tree: "", file: "cgroup.freeze", on: "1", off: "0" },
    Lever { tree: "freezer", file: "freezer.state", on: "FROZEN", off: "THAWED" },
];
/// Limits the whole group to 1 ms of CPU per 100 ms.
pub(super) const STARVE: &[Lever] = &[
    Lever { tree: "", file: "cpu.max", on: "1000", off: "max" },
    Lever { tree: "cpu", file: "cpu.cfs_quota_us", on: "1000", off: "-1" },
];

/// A cgroup. Dropping it ends the fault, and removes the group if it is empty.
#[derive(Debug)]
pub(super) struct Cgroup {
    folder: PathBuf,
    lever: &'static Lever,
}

impl Cgroup {
    /// Creates a cgroup with the first of `levers` that this machine supports.
    pub(super) fn with(levers: &'static [Lever]) -> Result<Self, NoServer> {
        let make = |lever: &'static Lever| {
            let folder = own(lever.tree)?.join(format!("leasehold-{:016x}", fastrand::u64(..)));
            fs::create_dir(&folder).ok()?;
            Some(Self { folder, lever }).filter(|group| group.hold_back(false).is_ok())
        };
        levers.iter().find_map(make).ok_or(NoServer::Missing("writable cgroup"))
    }

    /// Returns a command that runs `program` in the group.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.folder.join("cgroup.procs"));
        command.arg(program);
        command
    }

    pub(super) fn hold_back(&self, held: bool) -> io::Result<()> {
        let Lever { file, on, off, .. } = self.lever;
        fs::write(self.folder.join(file), if held { on } else { off })
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        drop(self.hold_back(false));
        drop(fs::remove_dir(&self.folder));
    }
}

/// Returns the directory of this process's cgroup.
fn own(tree: &str) -> Option<PathBuf> {
    let names = |list: &str| list.split(',').any(|name| name == tree);
    let (groups, mounts) =
        (fs::read_to_string("/proc/self/cgroup").ok()?, fs::read_to_string("/proc/mounts").ok()?);
    let group = groups.lines().find_map(|line| match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, controllers, path] if names(controllers) => path.strip_prefix('/'),
        _ => None,
    })?;
    let mount = mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, at, "cgroup2", ..] if tree.is_empty() => Some(at),
        [_, at, "cgroup", options, ..] if names(options) => Some(at),
        _ => None,
    })?;
    Some(Path::new(mount).join(group))
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::Stdio;
    use std::time::Duration;

    use leasehold_core::Clock;

    use super::*;
    use crate::servers::there;

    #[test]
    fn frozen_or_throttled_process_gets_almost_no_cpu() {
        for levers in [FREEZE, STARVE] {
            let Some(group) = there(Cgroup::with(levers)) else { continue };
            let mut busy = group.command("sh");
            let mut busy =
                busy.args(["-c", "echo; while :; do :; done"]).stdout(Stdio::piped()).spawn().unwrap();
            busy.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let worked = || {
                let said = fs::read_to_string(format!("/proc/{}/schedstat", busy.id())).unwrap();
                Duration::from_nanos(said.split(' ').next().unwrap().parse().unwrap())
            };
            group.hold_back(true).unwrap();
            let clock = Clock::system();
            let (begun, before) = (clock.now(), worked());
            std::thread::sleep(Duration::from_secs(1));
            let (worked, lasted) = (worked() - before, clock.now().since(begun));
            group.hold_back(false).unwrap();
            busy.kill().unwrap();
            busy.wait().unwrap();
            assert!(worked < lasted / 8, "{worked:?} in {lasted:?} under {group:?}");
        }
    }
}
