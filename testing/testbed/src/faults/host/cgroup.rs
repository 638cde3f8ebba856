//! A child cgroup whose processes can be frozen or throttled. See
//! <https://docs.kernel.org/admin-guide/cgroup-v2.html>, and `scheduler/sched-bwc.html` there for cgroup v1.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::servers::StartError;

/// A cgroup control file and the values that turn the fault on and off.
#[derive(Debug)]
pub(super) struct Control {
    /// The v1 controller, or empty for the unified v2 hierarchy.
    controller: &'static str,
    file: &'static str,
    on: &'static str,
    off: &'static str,
}

/// Freezes like `docker pause`, without a signal to the process or its parent.
pub(super) const FREEZE: &[Control] = &[
    Control { controller: "", file: "cgroup.freeze", on: "1", off: "0" },
    Control { controller: "freezer", file: "freezer.state", on: "FROZEN", off: "THAWED" },
];
/// Limits the whole group to 1 ms of CPU per 100 ms.
pub(super) const STARVE: &[Control] = &[
    Control { controller: "", file: "cpu.max", on: "1000", off: "max" },
    Control { controller: "cpu", file: "cpu.cfs_quota_us", on: "1000", off: "-1" },
];

/// A cgroup. Dropping it ends the fault, and removes the group if it is empty.
#[derive(Debug)]
pub(super) struct Cgroup {
    folder: PathBuf,
    control: &'static Control,
}

impl Cgroup {
    /// Creates a cgroup with the first of `controls` that this machine supports.
    pub(super) fn with(controls: &'static [Control]) -> Result<Self, StartError> {
        let make = |control: &'static Control| {
            let folder =
                own_directory(control.controller)?.join(format!("leasehold-{:016x}", fastrand::u64(..)));
            fs::create_dir(&folder).ok()?;
            Some(Self { folder, control }).filter(|group| group.set_active(false).is_ok())
        };
        controls.iter().find_map(make).ok_or(StartError::Missing("writable cgroup"))
    }

    /// Returns a command that runs `program` in the group.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.folder.join("cgroup.procs"));
        command.arg(program);
        command
    }

    pub(super) fn set_active(&self, held: bool) -> io::Result<()> {
        let Control { file, on, off, .. } = self.control;
        fs::write(self.folder.join(file), if held { on } else { off })
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        drop(self.set_active(false));
        drop(fs::remove_dir(&self.folder));
    }
}

/// Returns the directory of this process's cgroup.
fn own_directory(controller: &str) -> Option<PathBuf> {
    let names = |list: &str| list.split(',').any(|name| name == controller);
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let mounts = fs::read_to_string("/proc/mounts").ok()?;
    let group = groups.lines().find_map(|line| match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, controllers, path] if names(controllers) => path.strip_prefix('/'),
        _ => None,
    })?;
    let mount = mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, at, "cgroup2", ..] if controller.is_empty() => Some(at),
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
    use crate::servers::or_skip;

    #[test]
    fn frozen_or_throttled_process_gets_almost_no_cpu() {
        for controls in [FREEZE, STARVE] {
            let Some(group) = or_skip(Cgroup::with(controls)) else { continue };
            let mut busy = group.command("sh");
            let mut busy =
                busy.args(["-c", "echo; while :; do :; done"]).stdout(Stdio::piped()).spawn().unwrap();
            busy.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let cpu_time = || {
                let stat = fs::read_to_string(format!("/proc/{}/schedstat", busy.id())).unwrap();
                Duration::from_nanos(stat.split(' ').next().unwrap().parse().unwrap())
            };
            group.set_active(true).unwrap();
            let clock = Clock::system();
            let begun = clock.now();
            let before = cpu_time();
            std::thread::sleep(Duration::from_secs(1));
            let cpu_time = cpu_time() - before;
            let lasted = clock.now().since(begun);
            group.set_active(false).unwrap();
            busy.kill().unwrap();
            busy.wait().unwrap();
            assert!(cpu_time < lasted / 8, "{cpu_time:?} in {lasted:?} under {group:?}");
        }
    }
}
