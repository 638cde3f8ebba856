//! Kubernetes and MongoDB through the real command: the tutorial's crontab line, crashes, logins and other programs.
#![cfg_attr(xtask, heavy)]

mod blocked_jobs;
mod kubernetes;
mod kubernetes_access;
mod mongodb;
mod mongodb_sharded;
mod old_names;

use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::servers::patient;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(90);

/// A host that runs the command, with a directory of its own.
struct Host {
    url: String,
    home: TempDir,
}

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

impl Host {
    fn new(url: String) -> Self {
        Self { url, home: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns a shell that runs `line`, with `leasehold` on its path.
    fn shell(&self, line: &str) -> Command {
        let program = leasehold_harness::programs::leasehold().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec {line}")]).env_clear().current_dir(&self.home).stdin(Stdio::null());
        shell.env("PATH", format!("{}:/usr/bin:/bin", program.parent().unwrap().display()));
        shell.env("HOME", self.home.path()).env("LEASEHOLD_STORE", &self.url).env("LEASEHOLD_SCOPE", "fleet");
        shell
    }

    fn start(&self, line: &str) -> Running {
        Running(self.shell(line).spawn().unwrap())
    }

    /// Returns the exit code, and all output.
    fn run(&self, line: &str) -> (i32, String) {
        let Output { status, stdout, stderr } = self.shell(line).output().unwrap();
        (status.code().unwrap(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let (found, output) = self.run(line);
        assert!(
            found == code && parts.iter().all(|part| output.contains(part)),
            "{line}: exit code {found}: {output}"
        );
        output
    }
}

/// Five processes run the tutorial's line at once, and a sixth later. Then `doctor` finds nothing wrong.
fn crontab_line_runs_once(url: String) {
    let line = include_str!("../../../../docs/tutorial.md")
        .lines()
        .find_map(|line| line.strip_prefix("0 2 * * *  "))
        .unwrap();
    // A zone in which the period does not end during the test.
    let hour = Clock::system().wall_micros() / 3_600_000_000 % 24;
    let zone = if (4..24).contains(&hour) { "UTC" } else { "Etc/GMT-12" };
    let host = Host::new(patient(&url));
    let line = line.replace("/opt/app/report.sh", "sh -c 'echo $LEASE_TOKEN >> runs'");
    let line = format!("env TZ={zone} LEASEHOLD_TIMEOUT=60s {line}");
    std::thread::scope(|scope| {
        (0..5).for_each(|_| drop(scope.spawn(|| assert_eq!(host.expect(&line, 0, &[]), ""))))
    });
    assert_eq!(host.expect(&line, 0, &[]), "");
    assert_eq!(std::fs::read_to_string(host.path("runs")).unwrap().lines().count(), 1);
    host.expect("leasehold --json history report:daily", 0, &[r#""outcome":"ok""#]);
    host.expect("leasehold jobs", 0, &["report:daily"]);
    assert!(!host.expect("leasehold doctor", 0, &["a waiter got the lock"]).contains("fail "));
}
