//! Shared test helpers: claims, and child processes that re-execute this test binary.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use leasehold_conformance::direct;
use leasehold_core::{
    Claim, ClaimKind, ClaimStatus, Grant, LockName, Owner, QueuePolicy, State, Store, StoreUrl,
};
use leasehold_sqlite::SqliteStore;

/// Longer than any working operation takes.
pub(crate) const LONG: Duration = Duration::from_secs(20);

pub(crate) fn url(path: &Path) -> StoreUrl {
    format!("sqlite:{}", path.display()).parse().unwrap()
}

pub(crate) fn open(path: &Path) -> SqliteStore {
    SqliteStore::open(&url(path)).unwrap()
}

pub(crate) fn name(text: &str) -> LockName {
    LockName::parse(text).unwrap()
}

pub(crate) fn claim(text: &str, queue_policy: QueuePolicy) -> Claim {
    let owner = Owner { host: "h".into(), pid: std::process::id(), ..Owner::default() };
    Claim { owner: owner.into(), queue_policy, ..direct::claim(text) }
}

pub(crate) fn granted(status: &ClaimStatus) -> Grant {
    match &status.state {
        State::Granted(grant) => *grant,
        other => panic!("not granted but {other:?}"),
    }
}

/// Claims, waits and retries until the lock is granted, as the engine does.
pub(crate) async fn acquire(store: &SqliteStore, claim: &Claim) -> Grant {
    let done = async {
        loop {
            let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
            if let State::Granted(grant) = status.state {
                return grant;
            }
            let refresh = Duration::from_millis(700);
            if let Ok(done) = tokio::time::timeout(refresh, store.changed(&claim.name, &status.cursor)).await
            {
                done.unwrap();
            }
        }
    };
    tokio::time::timeout(LONG, done).await.expect("the lock becomes free")
}

/// Polls until the condition holds. The test bed's helper is not available on every platform that runs these tests.
pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    direct::soon(what, async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Runs SQL against the file in a separate process, as a real third-party program would.
pub(crate) fn sql(path: &Path, text: &str) {
    let mut other = ChildProcess::start("sql", &[path.to_str().unwrap(), &text.replace('\n', "\t")]);
    assert_eq!(other.recv(), "done");
    other.expect_success();
}

/// Returns the liveness files of the database's clients.
pub(crate) fn liveness_files(path: &Path) -> Vec<PathBuf> {
    let files =
        std::fs::read_dir(format!("{}-run", path.display())).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|extension| extension == "life")).collect()
}

/// Simulates a reboot by changing the stored boot ID. Windows also checks that no liveness file is held.
pub(crate) fn reboot(path: &Path) {
    sql(path, "UPDATE state SET boot = 'before'");
    for file in liveness_files(path).into_iter().filter(|_| cfg!(windows)) {
        std::fs::rename(&file, file.with_extension("old")).unwrap();
        std::fs::write(file, "").unwrap();
    }
}

/// Opens a plain SQLite connection, as another program would.
pub(crate) fn connection(path: &Path) -> rusqlite::Connection {
    let connection = rusqlite::Connection::open(path).unwrap();
    connection.busy_timeout(LONG).unwrap();
    connection
}

/// A child process that runs this test binary in a given role.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// Returns this process's role and its arguments, if it has one.
pub(crate) fn role() -> Option<(String, Vec<String>)> {
    let role = std::env::var("LEASEHOLD_TEST_PART").ok()?;
    let mut args = role.split('\n').map(str::to_owned);
    Some((args.next()?, args.collect()))
}

impl ChildProcess {
    /// Starts a child process in the role `role`.
    pub(crate) fn start(role: &str, args: &[&str]) -> Self {
        Self::start_under(&[], role, args)
    }

    /// Starts the child process under a wrapper command.
    pub(crate) fn start_under(wrapper: &[&str], role: &str, args: &[&str]) -> Self {
        let program = std::env::current_exe().unwrap();
        let program = program.to_str().unwrap();
        let mut line = wrapper.to_vec();
        line.extend([program, "child::run_role", "--exact", "--ignored"]);
        line.extend(["--nocapture", "--test-threads=1", "--quiet"]);
        let mut child = Command::new(line[0])
            .args(&line[1..])
            .env("LEASEHOLD_TEST_PART", [&[role], args].concat().join("\n"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { child, input, output }
    }

    /// Returns the child's next message. A `> ` prefix distinguishes messages from the test harness's output.
    pub(crate) fn recv(&mut self) -> String {
        loop {
            let mut line = String::new();
            let read = self.output.read_line(&mut line).unwrap();
            assert!(read > 0, "the other process ended");
            if let Some((_, message)) = line.trim_end().split_once("> ") {
                return message.to_owned();
            }
        }
    }

    pub(crate) fn send(&mut self, line: &str) {
        writeln!(self.input, "{line}").unwrap();
    }

    #[cfg(unix)]
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends SIGSTOP, and waits until the child has stopped.
    #[cfg(unix)]
    pub(crate) fn stop(&self) {
        use rustix::process::{Pid, Signal, WaitOptions, waitpid};

        self.signal(Signal::STOP);
        let (_, status) =
            waitpid(Some(Pid::from_child(&self.child)), WaitOptions::UNTRACED).unwrap().unwrap();
        assert!(status.stopped(), "{status:?}");
    }

    /// Kills the child with SIGKILL.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn expect_success(mut self) {
        drop(self.input);
        assert!(self.child.wait().unwrap().success());
    }
}

/// Sends a message to the parent process.
pub(crate) fn send_to_parent(text: &str) {
    println!("\n> {text}");
}

/// Returns the parent's next line, or an empty string if the parent is gone.
pub(crate) fn recv_from_parent() -> String {
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).unwrap();
    line.trim_end().to_owned()
}
