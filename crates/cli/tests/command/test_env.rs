//! Shared test support: an isolated environment per test, and polling for conditions instead of fixed sleeps.

use std::any::Any;
use std::ffi::OsStr;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use leasehold::Clock;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::Redis;
use tempfile::TempDir;

use crate::store::{self, Capabilities, Driver, redis, sqlite};
use crate::tools::{self, kill_command, poll};

/// The binary under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");
/// The longest wait for a condition, however slow the machine is.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Bounds something that must not wait for a lease or a long timeout. It allows for a heavily loaded machine.
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(15);

/// An isolated test environment: an empty home directory, its own store, and variables that point to both.
pub(crate) struct TestEnv {
    // Dropped before the directory that may contain it.
    pub(crate) store: Box<dyn Driver>,
    pub(crate) capabilities: &'static Capabilities,
    dir: TempDir,
}

impl TestEnv {
    /// Creates an environment on the selected store, initialized so that no message reports the store's
    /// creation.
    pub(crate) fn new() -> Self {
        Self::uninitialized().initialized()
    }

    /// Creates an environment on the selected store, without initializing the store.
    pub(crate) fn uninitialized() -> Self {
        Self::on(store::selected())
    }

    pub(crate) fn sqlite() -> Self {
        Self::uninitialized_sqlite().initialized()
    }

    pub(crate) fn uninitialized_sqlite() -> Self {
        Self::on(&sqlite::CAPABILITIES)
    }

    /// Creates an environment on the selected server, or else on Redis. Like the next two functions, it
    /// returns `None` and reports a skip if the server is not installed.
    pub(crate) fn any_server() -> Option<Self> {
        let capabilities = if store::selected().is_server { store::selected() } else { &redis::CAPABILITIES };
        let dir = tempfile::tempdir().unwrap();
        Some(Self { store: capabilities.try_start(dir.path())?, capabilities, dir }.initialized())
    }

    pub(crate) fn redis() -> Option<Self> {
        Self::redis_with(Redis::default())
    }

    pub(crate) fn redis_with(settings: Redis) -> Option<Self> {
        let store = Box::new(redis::Store(or_skip(settings.start())?));
        Some(Self { store, capabilities: &redis::CAPABILITIES, dir: tempfile::tempdir().unwrap() })
    }

    fn on(capabilities: &'static Capabilities) -> Self {
        avoid_midnight();
        let dir = tempfile::tempdir().unwrap();
        Self { store: capabilities.start(dir.path()), capabilities, dir }
    }

    fn initialized(self) -> Self {
        // Creating tables can take longer than the default timeout on a loaded machine.
        let command = if self.capabilities.is_server { "list" } else { "init" };
        let output = self.leasehold([command, "--timeout", "60s"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        self
    }

    pub(crate) fn redis_store(&self) -> &redis::Store {
        (&*self.store as &dyn Any).downcast_ref().unwrap()
    }

    /// Kills the Redis server and starts it again.
    pub(crate) fn restart_redis(&mut self) {
        (&mut *self.store as &mut dyn Any).downcast_mut::<redis::Store>().unwrap().0.restart().unwrap();
    }

    /// Stops a `leasehold` process outside of a transaction. On SQLite, a stopped transaction would block all
    /// other writers.
    pub(crate) fn freeze(&self, pid: u32) {
        let _blocked = (!self.capabilities.is_server).then(|| self.store.block());
        signal(pid, "STOP");
        wait_until("all threads have stopped", || {
            let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
            threads.all(|thread| {
                std::fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T "))
            })
        });
    }

    /// Returns whether a lease's expiry moved by more than the measurement error, which indicates a renewal.
    pub(crate) fn is_renewed(&self, before: Option<jiff::Timestamp>, now: Option<jiff::Timestamp>) -> bool {
        let moved = before.zip(now).map(|(before, now)| now.duration_since(before));
        let min_change = Duration::from_millis(100) + self.capabilities.resolution;
        moved.is_some_and(|moved| moved > jiff::SignedDuration::try_from(min_change).unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the store's URL.
    pub(crate) fn url(&self) -> String {
        self.store.url()
    }

    /// Builds a `leasehold` command with these arguments, no terminal and a clean environment.
    pub(crate) fn leasehold<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Command {
        let mut command = Command::new(BINARY);
        command.args(args);
        self.configure(&mut command);
        command
    }

    /// Applies this test's environment to a command.
    pub(crate) fn configure(&self, command: &mut Command) {
        leasehold_testbed::signals::reset_for_children();
        command
            .env_clear()
            .env("PATH", tools::path())
            .env("HOME", self.dir.path())
            // Otherwise root's sockets go in a system-wide directory, outside of the test.
            .env("XDG_RUNTIME_DIR", self.dir.path())
            .env("LEASEHOLD_STORE", self.url())
            .current_dir(self.dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // Passes the selected mutant on to the binary under test.
        #[cfg(leasehold_faults)]
        if let Some(fault) = std::env::var_os("LEASEHOLD_FAULT") {
            command.env("LEASEHOLD_FAULT", fault);
        }
    }

    /// Builds a shell command in which `$LH` is the binary under test.
    pub(crate) fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", line]);
        self.configure(&mut command);
        command.env("LH", BINARY);
        command
    }

    /// Writes a file that only its owner may read.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        use std::os::unix::fs::PermissionsExt;
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Starts `leasehold run demo` with a shell line. Returns once the shell runs and has set its leading traps.
    pub(crate) fn start(&self, flags: &[&str], shell: &str) -> Running {
        let (traps, rest) = split_traps(shell);
        let script = format!("{traps} echo up > up; {rest}");
        let args =
            ["run", "demo"].into_iter().chain(flags.iter().copied()).chain(["--", "sh", "-c", &script]);
        let _ = std::fs::remove_file(self.path("up"));
        let mut command = self.leasehold(args);
        command.env("LH", BINARY);
        let running = Running::spawn(command);
        wait_until("the command has started", || self.read("up") == "up\n");
        running
    }

    /// Returns the JSON output of `leasehold status`.
    pub(crate) fn status(&self, name: &str) -> serde_json::Value {
        let output = self.leasehold(["status", name, "--json"]).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }

    /// Returns the number of a lock's waiters. On a store without a queue, no other lock may be in use.
    pub(crate) fn waiters(&self, name: &str) -> usize {
        let queued = || self.status(name)["waiters"].as_array().unwrap().len();
        self.store.unqueued_waiters().unwrap_or_else(queued)
    }

    /// Returns when a lock's lease expires unless renewed, or `None` if the lock is not held.
    pub(crate) fn expires_at(&self, name: &str) -> Option<jiff::Timestamp> {
        self.status(name)["holders"][0]["expires_at"].as_str().map(|time| time.parse().unwrap())
    }

    /// Returns the remaining time of a lock's lease.
    pub(crate) fn remaining(&self, name: &str) -> Duration {
        Duration::from_millis(self.status(name)["holders"][0]["left_ms"].as_u64().unwrap())
    }

    /// Waits until a lock's lease is renewed. It watches the expiry, because not every store counts renewals.
    pub(crate) fn wait_for_renewal(&self, name: &str) {
        let before = self.expires_at(name);
        wait_until("the lease is renewed", || {
            let now = self.expires_at(name);
            assert!(before.is_some() && now.is_some(), "{name} is not held");
            self.is_renewed(before, now)
        });
    }

    pub(crate) fn is_free(&self, name: &str) -> bool {
        self.leasehold(["status", name, "-q"]).status().unwrap().code() == Some(1)
    }

    /// Returns whether a lock has no valid lease.
    pub(crate) fn is_free_or_expired(&self, name: &str) -> bool {
        let has_expired = self.capabilities.shows_expired && self.status(name)["state"] == "expired";
        has_expired || self.is_free(name)
    }
}

/// Splits a shell line after its leading `trap '..' SIGNAL;` commands, which must run before it reports readiness.
pub(crate) fn split_traps(line: &str) -> (&str, &str) {
    let mut rest = line;
    while let Some(action) = rest.trim_start().strip_prefix("trap '") {
        rest = action.split_once('\'').and_then(|(_, signals)| signals.split_once(';')).unwrap().1;
    }
    assert!(!rest.contains("trap "), "a trap would be set too late: {line}");
    line.split_at(line.len() - rest.len())
}

/// A child process that is killed when the test ends.
pub(crate) struct Running(Option<Child>);

impl Running {
    pub(crate) fn spawn(mut command: Command) -> Self {
        Self(Some(command.spawn().unwrap()))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.as_ref().unwrap().id()
    }

    pub(crate) fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.0.as_mut().unwrap().try_wait().unwrap().is_none()
    }

    /// Waits for the process to exit and returns its output.
    pub(crate) fn output(mut self) -> Output {
        self.0.take().unwrap().wait_with_output().unwrap()
    }

    /// Writes `bytes` to the process's stdin and closes it.
    pub(crate) fn send_and_close(&mut self, bytes: &[u8]) {
        let mut stdin = self.0.as_mut().unwrap().stdin.take().unwrap();
        stdin.write_all(bytes).unwrap();
    }

    pub(crate) fn type_in(&mut self, text: &str) {
        let stdin = self.0.as_mut().unwrap().stdin.as_mut().unwrap();
        stdin.write_all(text.as_bytes()).unwrap();
        stdin.flush().unwrap();
    }

    /// Types `text` repeatedly until the condition holds. The terminal may discard input while its foreground
    /// process group changes.
    pub(crate) fn type_until(&mut self, text: &str, what: &str, mut holds: impl FnMut() -> bool) {
        let clock = Clock::system();
        let mut typed = clock.now();
        self.type_in(text);
        wait_until(what, || {
            if clock.now().since(typed) > RETYPE_DELAY {
                self.type_in(text);
                typed = clock.now();
            }
            holds()
        });
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Runs a shell line on a new terminal. Use `type_in` to send input.
pub(crate) fn spawn_in_terminal(env: &TestEnv, line: &str) -> Running {
    let mut command = Command::new("script");
    let typescript = env.path("typescript");
    command.args(["-qefc", line, typescript.to_str().unwrap()]);
    env.configure(&mut command);
    command.env("TERM", "xterm").env("SHELL", "/bin/sh").env("NO_COLOR", "1").stdin(Stdio::piped());
    Running::spawn(command)
}

pub(crate) fn signal(pid: u32, name: &str) {
    let status = kill_command().args(["-s", name, &pid.to_string()]).status().unwrap();
    assert!(status.success(), "kill -s {name} {pid}");
}

/// Waits for the next day if it is about to begin, because many tests expect their runs to be in one daily period.
fn avoid_midnight() {
    const DAY: u64 = 86_400;
    let left = Duration::from_secs(DAY - Clock::system().wall_micros() / 1_000_000 % DAY);
    if left <= TIMEOUT {
        std::thread::sleep(left);
    }
}

/// Polls until the condition holds.
pub(crate) fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    assert!(poll(TIMEOUT, holds), "timed out waiting until {what}");
}

/// The delay before retyping input that had no effect.
const RETYPE_DELAY: Duration = Duration::from_millis(700);

/// Runs `work`, and returns its result and duration.
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let clock = Clock::system();
    let start = clock.now();
    let result = work();
    (result, clock.now().since(start))
}

/// Asserts that `prefix` is followed by a duration in seconds, such as `0.4s`, of at most `max`.
pub(crate) fn assert_prints_duration(text: &str, prefix: &str, max: Duration) {
    let seconds = text.split_once(prefix).and_then(|(_, rest)| rest.split_once('s')?.0.parse::<f64>().ok());
    assert!(seconds.is_some_and(|seconds| seconds <= max.as_secs_f64()), "{prefix}(at most {max:?}): {text}");
}

pub(crate) fn code(status: ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| panic!("killed by a signal: {status:?}"))
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}
