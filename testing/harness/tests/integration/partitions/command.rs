//! Runs `leasehold run` on a test host, with a command that writes heartbeats.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use leasehold::{BootTime, Token};
use leasehold_harness::programs;
use leasehold_harness::servers::net::Host;
use leasehold_testbed::wait;

/// The ttl of each run.
pub(crate) const TTL: &str = "3s";

/// A `leasehold run` process that holds or awaits the lock.
pub(crate) struct Run {
    child: Child,
    heartbeats: PathBuf,
    stderr: PathBuf,
}

impl Run {
    /// Starts a run on `host` that waits indefinitely for the lock. `who` names its files.
    pub(crate) fn start(host: &Host, store: &str, folder: &Path, who: &str) -> Self {
        let file = |end: &str| folder.join(format!("{who}.{end}"));
        let heartbeats = file("beats");
        let stderr = file("said");
        let mut command = host.command(programs::leasehold().unwrap());
        command.args(["run", "x", "--ttl", TTL, "--wait", "forever", "--"]);
        command.arg(programs::harness().unwrap()).arg("heartbeat").arg(&heartbeats);
        command.env("LEASEHOLD_STORE", store);
        command.env("XDG_STATE_HOME", file("state")).env("XDG_CONFIG_HOME", file("config"));
        command.stdin(Stdio::null()).stderr(std::fs::File::create(&stderr).unwrap());
        Self { child: command.spawn().unwrap(), heartbeats, stderr }
    }

    /// Returns the time and token of each heartbeat.
    pub(crate) fn heartbeats(&self) -> Vec<(BootTime, Token)> {
        let text = std::fs::read_to_string(&self.heartbeats).unwrap_or_default();
        let heartbeat = |line: &str| {
            let (at, token) = line.split_once(' ')?;
            Some((BootTime::from_nanos(at.parse().ok()?), Token::new(token.parse().ok()?)?))
        };
        text.lines().filter_map(heartbeat).collect()
    }

    /// Waits for the first heartbeat and returns it.
    pub(crate) fn wait_started(&self) -> (BootTime, Token) {
        wait::until(&format!("{} runs", self.stderr.display()), || !self.heartbeats().is_empty());
        self.heartbeats()[0]
    }

    /// Returns the time of the last heartbeat.
    pub(crate) fn last(&self) -> BootTime {
        self.heartbeats().last().unwrap().0
    }

    /// Waits for the run to exit, and returns its exit code and stderr.
    pub(crate) fn wait_exit(&mut self) -> (Option<i32>, String) {
        let mut status = None;
        wait::until("the run ends", || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        });
        (status.unwrap().code(), std::fs::read_to_string(&self.stderr).unwrap())
    }

    /// Waits for the run to exit, and asserts that it lost its lease.
    pub(crate) fn assert_lost(&mut self) {
        let (code, stderr) = self.wait_exit();
        assert_eq!(code, Some(79), "{stderr}");
        assert!(stderr.contains("LH0031"), "{stderr}");
    }

    /// Sends SIGTERM and waits for the run to exit.
    pub(crate) fn stop(&mut self) {
        rustix::process::kill_process(
            rustix::process::Pid::from_child(&self.child),
            rustix::process::Signal::TERM,
        )
        .unwrap();
        self.wait_exit();
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "{}: {}",
                self.stderr.display(),
                std::fs::read_to_string(&self.stderr).unwrap_or_default()
            );
        }
        // Its guard kills the command.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
