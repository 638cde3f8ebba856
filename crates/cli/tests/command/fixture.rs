//! The environment of one test: a temporary home directory, its own store, and commands that use both.

mod locks;
mod process;
mod start;
mod time;

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::{Server, redis};
use tempfile::TempDir;

pub(crate) use self::locks::split_traps;
pub(crate) use self::process::{Finish, Finished, Process, signal};
pub(crate) use self::start::Kind;
pub(crate) use self::time::{
    GIVES_UP_WITHIN, MAX_DELAY, STALL, assert_prints_duration, noon_zone, now, sleep_until, timed,
};
use super::store::{Capabilities, Driver};
use super::tools;

/// The binary under test. `LEASEHOLD_TEST_BINARY` selects another build, such as an earlier release.
pub(crate) fn binary() -> OsString {
    std::env::var_os("LEASEHOLD_TEST_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_leasehold").into())
}

pub(crate) struct Fixture {
    /// One in front of each server, or none.
    pub(crate) proxies: Vec<Proxy>,
    // Dropped before the directory that may contain it.
    pub(crate) store: Box<dyn Driver>,
    pub(crate) capabilities: &'static Capabilities,
    home: TempDir,
}

impl Fixture {
    pub(crate) fn server(&self) -> &Server {
        &self.store.servers()[0]
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        &self.proxies[0]
    }

    /// Sends a command to the Redis server, and returns the raw reply.
    pub(crate) fn redis(&self, args: &[&str]) -> String {
        redis::query(self.server(), args).unwrap()
    }

    /// The store's URL, through the proxies if there are any. Commands use it by default.
    pub(crate) fn url(&self) -> String {
        if self.proxies.is_empty() {
            return self.direct_url();
        }
        self.store.url_at(&Vec::from_iter(self.proxies.iter().map(Proxy::address)))
    }

    /// The store's URL without the proxies.
    pub(crate) fn direct_url(&self) -> String {
        self.store.url()
    }

    /// A path in the home directory, which is also every command's working directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The text of a file in the home directory; empty if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    /// Writes a file that only its owner may read.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// Replaces the user's configuration file.
    pub(crate) fn write_config(&self, text: &str) -> PathBuf {
        self.write(".config/leasehold/config.toml", text)
    }

    /// Any program, with no terminal and a clean environment that selects this store. `$LH` is the binary under test.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        leasehold_testbed::signals::reset_for_children();
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("PATH", tools::path())
            .env("HOME", self.home.path())
            // Otherwise root's sockets go in a system-wide directory, outside of the test.
            .env("XDG_RUNTIME_DIR", self.home.path())
            .env("LEASEHOLD_STORE", self.url())
            .env("LH", binary())
            .current_dir(self.home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // Passes the selected mutant on to the binary under test.
        #[cfg(leasehold_faults)]
        if let Some(fault) = std::env::var_os("LEASEHOLD_FAULT") {
            command.env("LEASEHOLD_FAULT", fault);
        }
        command
    }

    pub(crate) fn leasehold(&self, args: &[&str]) -> Command {
        let mut command = self.command(binary());
        command.args(args);
        command
    }

    pub(crate) fn shell(&self, line: &str) -> Command {
        let mut command = self.command("sh");
        command.args(["-c", line]);
        command
    }

    /// A shell line on a new terminal, which is recorded in the file `typescript`.
    pub(crate) fn terminal(&self, line: &str) -> Command {
        let mut command = self.command("script");
        command.args(["-qefc", line, "typescript"]);
        command.env("TERM", "xterm").env("SHELL", "/bin/sh").env("NO_COLOR", "1").stdin(Stdio::piped());
        command
    }

    /// `unshare` with these flags. Returns `None`, and reports a skip, if that is not permitted.
    pub(crate) fn unshare(&self, flags: &[&str]) -> Option<Command> {
        let unshare = tools::unshare(flags)?;
        let mut command = self.command(unshare.get_program());
        command.args(unshare.get_args());
        Some(command)
    }

    /// Starts `leasehold` in the background.
    pub(crate) fn spawn(&self, args: &[&str]) -> Process {
        Process::spawn(&mut self.leasehold(args))
    }

    /// Starts a shell line on a new terminal, in the background.
    pub(crate) fn spawn_in_terminal(&self, line: &str) -> Process {
        Process::spawn(&mut self.terminal(line))
    }

    /// Runs `leasehold` to its end.
    #[track_caller]
    pub(crate) fn run(&self, args: &[&str]) -> Finished {
        self.leasehold(args).finish()
    }
}
