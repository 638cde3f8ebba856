//! Starts a test server in its own directory, and stops it by process id.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::stopwatch::Stopwatch;
use crate::{Result, sys};

/// Poll interval while a server starts or stops.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Grace period after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A server process, which is stopped on drop.
#[derive(Debug)]
pub(crate) struct Server {
    name: String,
    child: Child,
    dir: PathBuf,
    port: u16,
}

impl Server {
    /// Starts `command` with a free port and a new directory under `parent`, and waits until `ready` returns
    /// true.
    pub(crate) fn start(
        name: &str,
        parent: &Path,
        command: impl FnOnce(u16, &Path) -> Command,
        mut ready: impl FnMut(&Self) -> bool,
        timeout: Duration,
    ) -> Result<Self> {
        fs::create_dir_all(parent)?;
        let prefix = format!("run-{name}-");
        let dir = tempfile::Builder::new().prefix(&prefix).tempdir_in(parent)?.keep();
        let port = free_port()?;
        let log = File::create(dir.join("log"))?;
        let mut command = command(port, &dir);
        command.current_dir(&dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().map_err(|error| format!("{name}: {error}"))?;
        // From here on, dropping `server` stops the process, even if it never becomes ready.
        let mut server = Self { name: name.to_owned(), child, dir, port };
        let stopwatch = Stopwatch::start();
        while !ready(&server) {
            if let Some(status) = server.child.try_wait()? {
                return Err(
                    format!("{name} exited during startup ({status}): {}", server.last_log_line()).into()
                );
            }
            if stopwatch.elapsed() > timeout {
                return Err(
                    format!("{name} was not ready after {timeout:?}: {}", server.last_log_line()).into()
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(server)
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Returns the server's log.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    fn last_log_line(&self) -> String {
        let log = self.log();
        log.lines().last().unwrap_or("no output").to_owned()
    }

    /// Sends SIGTERM, then kills the server if it does not exit in time.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.stop_within(STOP_TIMEOUT)
    }

    fn stop_within(&mut self, timeout: Duration) -> Result<()> {
        if self.child.try_wait()?.is_some() {
            return Ok(());
        }
        // The pid cannot be reused until we have reaped the child.
        sys::terminate(self.child.id())?;
        let stopwatch = Stopwatch::start();
        while stopwatch.elapsed() < timeout {
            if self.child.try_wait()?.is_some() {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            eprintln!("cannot stop {}: {error}", self.name);
        }
    }
}

/// Returns a port that is currently free. If another process binds it first, the server fails to start and
/// the test must be rerun.
fn free_port() -> Result<u16> {
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}

#[cfg(all(test, unix))]
mod tests {
    use rustix::process::Pid;

    use super::*;

    const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

    fn shell(script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        shell
    }

    #[test]
    fn server_runs_in_its_directory_until_stopped() {
        let parent = tempfile::tempdir().unwrap();
        let command = |port, _: &Path| shell(&format!("pwd; echo on {port}; exec sleep 60"));
        let ready = |server: &Server| server.log().contains("on ");
        let mut server = Server::start("sleep", parent.path(), command, ready, STARTUP_TIMEOUT).unwrap();
        assert!(server.log().contains(&format!("on {}", server.port())));
        assert!(server.log().contains(&server.dir.file_name().unwrap().to_string_lossy().into_owned()));
        server.stop().unwrap();
        assert!(server.child.try_wait().unwrap().is_some());
        server.stop().unwrap();
    }

    #[test]
    fn startup_timeout_stops_the_server() {
        let parent = tempfile::tempdir().unwrap();
        let mut pid = None;
        let ready = |server: &Server| {
            pid = Pid::from_raw(i32::try_from(server.child.id()).unwrap());
            false
        };
        let hanging = |_, _: &Path| shell("exec sleep 60");
        let error =
            Server::start("slow", parent.path(), hanging, ready, Duration::from_millis(100)).unwrap_err();
        assert!(error.to_string().starts_with("slow was not ready"), "{error}");
        assert!(rustix::process::test_kill_process(pid.unwrap()).is_err(), "it must not outlive the test");
    }

    #[test]
    fn startup_failure_includes_the_log() {
        let parent = tempfile::tempdir().unwrap();
        let failing = |_, _: &Path| shell("echo no data folder >&2; exit 3");
        let error = Server::start("bad", parent.path(), failing, |_| false, STARTUP_TIMEOUT).unwrap_err();
        assert!(error.to_string().contains("no data folder"), "{error}");
    }

    #[test]
    fn server_that_ignores_sigterm_is_killed() {
        let parent = tempfile::tempdir().unwrap();
        let ignores_sigterm = |_, _: &Path| shell("trap '' TERM; echo up; while :; do sleep 1; done");
        let ready = |server: &Server| server.log().contains("up");
        let mut server =
            Server::start("stubborn", parent.path(), ignores_sigterm, ready, STARTUP_TIMEOUT).unwrap();
        server.stop_within(Duration::from_millis(100)).unwrap();
        assert!(server.child.try_wait().unwrap().is_some());
    }
}
