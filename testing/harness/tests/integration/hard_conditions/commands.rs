//! The `leasehold` command on a deployment, and the checks that its ordinary subcommands work.

use std::process::Stdio;
use std::time::Duration;

use leasehold::{Code, Lease};
use leasehold_harness::programs;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use super::clients::Target;

pub(super) const UNAVAILABLE: i32 = 69;
pub(super) const DENIED: i32 = 77;
/// The job that has succeeded before the condition begins.
pub(super) const JOB: &str = "nightly";
/// The checks of `doctor` that need only what a lock or a job needs.
const FEATURES: [&str; 7] = ["reachable", "trial", "renewal", "waiting", "markers", "records", "names"];
/// How long a command may take. `doctor` makes dozens of requests, one after the other.
const LIMIT: Duration = Duration::from_secs(420);

/// How a command has ended.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) code: i32,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl Outcome {
    fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// What `doctor` should find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Diagnosis {
    /// No check fails.
    Healthy,
    /// All features work, but a check of the members may fail.
    Degraded,
    /// A check fails for lack of room.
    Full,
}

/// A host with a configuration file for the store.
pub(super) struct Host(TempDir);

impl Host {
    pub(super) fn new(target: &Target) -> Self {
        let home = TempDir::new().unwrap();
        let program = target.program.as_ref().map(|program| format!("password_command = {}", json!(program)));
        let config = format!(
            "store = 'main'\n[stores.main]\nurl = {}\n{}\n",
            json!(target.url),
            program.unwrap_or_default()
        );
        std::fs::write(home.path().join("config.toml"), config).unwrap();
        Self(home)
    }

    /// Like [`new`](Self::new), and runs [`JOB`].
    pub(super) async fn with_job(target: &Target) -> Self {
        let host = Self::new(target);
        host.succeeds(&["run", JOB, "--overdue", "1d", "--", "true"]).await;
        host
    }

    pub(super) async fn leasehold(&self, arguments: &[&str]) -> Outcome {
        let mut command = Command::new(programs::leasehold().unwrap());
        command.args(arguments).current_dir(self.0.path()).stdin(Stdio::null()).kill_on_drop(true);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.0.path());
        command.env("LEASEHOLD_CONFIG", self.0.path().join("config.toml"));
        let output = tokio::time::timeout(LIMIT, command.output()).await;
        let output = output.unwrap_or_else(|_| panic!("{arguments:?} does not end")).unwrap();
        Outcome {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    async fn succeeds(&self, arguments: &[&str]) -> Outcome {
        let outcome = self.leasehold(arguments).await;
        assert_eq!(outcome.code, 0, "{arguments:?}: {outcome:?}");
        outcome
    }

    /// Runs a job whose work is counted by [`runs_of`](Self::runs_of).
    pub(super) async fn run(&self, name: &str, flags: &[&str]) -> Outcome {
        self.leasehold(&[&["run", name, "-c", &format!("echo >> {name}.runs")], flags].concat()).await
    }

    pub(super) fn runs_of(&self, name: &str) -> usize {
        std::fs::read(self.0.path().join(format!("{name}.runs"))).map_or(0, |lines| lines.len())
    }

    /// Checks that two starts of a job for one key succeed without a warning, and that its work has then run once.
    pub(super) async fn runs_once(&self, name: &str) {
        for _ in 0..2 {
            let outcome = self.run(name, &["--once-key", "key"]).await;
            assert_eq!((outcome.code, self.runs_of(name)), (0, 1), "{name}: {outcome:?}");
            assert!(!outcome.stderr.contains("warning"), "{name}: {outcome:?}");
        }
    }

    /// Checks the results of `list`, `jobs` and `doctor`.
    pub(super) async fn ordinary_commands_work(
        &self,
        held: impl Iterator<Item = &Lease>,
        diagnosis: Diagnosis,
    ) {
        tokio::join!(self.lists(held), self.shows_the_job(), self.diagnoses(diagnosis));
    }

    async fn lists(&self, held: impl Iterator<Item = &Lease>) {
        let outcome = self.succeeds(&["list", "-o", "name"]).await;
        let names: Vec<_> = outcome.stdout.lines().collect();
        for lease in held.filter(|lease| lease.check().is_ok()) {
            assert!(names.contains(&lease.name().as_str()), "{} is not listed: {outcome:?}", lease.name());
        }
        assert!(!names.contains(&"before-0-0"), "a free lock is listed: {outcome:?}");
    }

    async fn shows_the_job(&self) {
        let job = self.succeeds(&["jobs", JOB, "--json"]).await.json();
        assert!(job["name"] == JOB && job["last_success"].is_object() && job["overdue"] == false, "{job}");
    }

    async fn diagnoses(&self, diagnosis: Diagnosis) {
        let outcome = self.leasehold(&["doctor", "--json"]).await;
        let report = outcome.json();
        let checks = report["checks"].as_array().unwrap();
        if diagnosis == Diagnosis::Full {
            let is_full =
                |check: &Value| check["verdict"] == "failed" && check["code"] == Code::FULL.to_string();
            assert!(outcome.code == 1 && checks.iter().any(is_full), "{outcome:?}");
            return;
        }
        for feature in FEATURES {
            let works = checks.iter().any(|check| check["name"] == feature && check["verdict"] == "ok");
            assert!(works, "{feature}: {report:#}");
        }
        assert!(outcome.code == 0 || (outcome.code == 1 && diagnosis == Diagnosis::Degraded), "{report:#}");
    }
}
