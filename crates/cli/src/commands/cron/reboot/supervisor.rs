//! The process that runs one `@reboot` line, and stays until all of the line's processes have ended.
//!
//! It stops them at a termination signal, or when its scheduler is gone. As under `run`, a guard starts the command, and
//! kills the whole tree if this process is killed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use clap::Args;
use leasehold::config::{exact, parse_duration};
use leasehold::{BootTime, Clock, Code};

use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::child::{Child, ChildEvent, NotStarted, StartOptions};
use crate::process::guard::{self, Guard};
use crate::process::terminal::Placement;
use crate::runner::capture::options::{OUTPUT_VARIABLE, OutputOptions, SchedulerOutput};
use crate::runner::capture::{self, OutputCapture};
use crate::runner::cron_line::{self, DIRECTORY_VARIABLE, SHELL_VARIABLE};
use crate::sys::ffi;
use crate::sys::signals::{Role, Signals};
use crate::sys::timer::Timer;

/// The hidden subcommand of this process.
pub(crate) const SUBCOMMAND: &str = "reboot-line";
/// The number of this process's end of a socket, which closes when the scheduler dies. The command gets neither.
const SOCKET_VARIABLE: &str = "LEASEHOLD_SCHEDULER_SOCKET";
const MIN_DESCRIPTOR: i32 = 100;
/// A service manager may signal all processes, and the scheduler then repeats that signal within this time.
const COPY_WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Args)]
pub(crate) struct RebootArgs {
    /// The line's name in labelled output
    #[arg(long)]
    name: String,
    /// The line's name in messages
    #[arg(long)]
    title: String,
    /// Time between TERM and KILL [default: no limit]
    #[arg(long, value_parser = parse_duration)]
    stop_grace: Option<Duration>,
    /// The line's program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Starts this process from the scheduler. It stops its line once the returned socket is closed.
pub(crate) fn spawn(supervisor: &mut Command) -> io::Result<(std::process::Child, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    let theirs = ffi::make_inheritable(theirs.into(), MIN_DESCRIPTOR)?;
    Ok((supervisor.env(SOCKET_VARIABLE, theirs.as_raw_fd().to_string()).spawn()?, ours))
}

/// Runs the line, and logs its failure. The line's exit code is not this process's, because a daemon may outlast the shell.
pub(crate) async fn run(args: RebootArgs, printer: Printer) -> Result<u8, Failure> {
    let Ok(scheduler) = scheduler_socket() else {
        let message = "this command is internal: `leasehold cron` uses it to run an @reboot line";
        return Err(Failure::usage(Code::FLAG, message));
    };
    // A SIGHUP that was meant to reload the scheduler must not end the line.
    let mut signals = Signals::catch(Role::Service)
        .map_err(|error| Failure::new(Code::BUG, exit::BUG, format!("cannot catch signals: {error}")))?;
    match start(&args, &signals).await {
        Ok((child, capture)) => {
            let line = RunningLine { args: &args, child, stop: None, printer };
            line.supervise(&scheduler, &mut signals).await;
            if let Some(capture) = capture {
                Box::pin(capture.finish(&args.name, printer)).await;
            }
        }
        Err(NotStarted::Signalled | NotStarted::TooLate) => {}
        Err(NotStarted::Unguarded) => {
            printer.warn(format_args!("{} cannot start: its guard process was killed", args.title));
        }
        Err(NotStarted::Failed(error)) => {
            let program = args.command[0].display();
            printer.warn(format_args!("{} cannot start {program}: {error}", args.title));
        }
    }
    capture::flush(&mut signals).await;
    Ok(exit::OK)
}

fn scheduler_socket() -> io::Result<tokio::net::UnixStream> {
    let number = std::env::var(SOCKET_VARIABLE).ok().and_then(|number| number.parse().ok());
    let socket = ffi::inherited_socket(number.ok_or(io::ErrorKind::NotFound)?)?;
    socket.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(socket)
}

/// Waits until the scheduler's end is closed. The scheduler never writes to it.
async fn closed(scheduler: &tokio::net::UnixStream) {
    while scheduler.readable().await.is_ok() {
        if !scheduler.try_read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            return;
        }
    }
}

async fn start(args: &RebootArgs, signals: &Signals) -> Result<(Child, Option<OutputCapture>), NotStarted> {
    // The scheduler has warned if this system has no subreapers.
    guard::prepare_system().map_err(|cause| NotStarted::Failed(io::Error::other(cause)))?;
    // There is no history in which to keep the output.
    let output = OutputOptions::new(false, Some(0), SchedulerOutput::from_environment());
    let capture = output.is_captured().then(|| OutputCapture::start(&output, &args.name));
    let (capture, _redirect) = capture.transpose().map_err(NotStarted::Failed)?.unzip();
    let guard = Guard::start(&args.command).map_err(NotStarted::Failed)?;
    let options = StartOptions {
        variables: &variables(),
        before: None,
        deadline: None,
        liveness_fd: None,
        placement: Placement::Background,
        has_hooks: false,
        release: None,
    };
    let is_signalled = || signals.termination_signal().is_some();
    let child = Child::start(guard, options, &Clock::system(), is_signalled).await?;
    Ok((child, capture))
}

/// Returns the changes to the command's environment.
fn variables() -> Vec<(&'static str, Option<String>)> {
    let mut variables = Vec::from_iter(cron_line::for_command(true));
    let is_plain = std::env::var_os(DIRECTORY_VARIABLE).is_some();
    if !is_plain {
        // The line's `run` or `lead` needs it for `-c`.
        variables.retain(|(name, _)| *name != SHELL_VARIABLE);
    }
    variables.extend([(OUTPUT_VARIABLE, None), (SOCKET_VARIABLE, None)]);
    variables
}

struct RunningLine<'a> {
    args: &'a RebootArgs,
    child: Child,
    stop: Option<Stop>,
    printer: Printer,
}

/// A stop in progress.
struct Stop {
    began: BootTime,
    /// `None` without a limit, and after the kill.
    kill_at: Option<BootTime>,
    /// The process groups that have had their SIGTERM.
    signalled: BTreeSet<i32>,
}

impl RunningLine<'_> {
    async fn supervise(mut self, scheduler: &tokio::net::UnixStream, signals: &mut Signals) {
        let clock = Clock::system();
        let timer = Timer::new();
        loop {
            let kill_at = self.stop.as_ref().and_then(|stop| stop.kill_at);
            tokio::select! {
                biased;
                _ = signals.next_termination() => self.on_stop_request(clock.now()),
                () = closed(scheduler), if self.stop.is_none() => self.on_stop_request(clock.now()),
                event = self.child.next_event() => match event {
                    ChildEvent::Exited { status, .. } => self.on_exit(status, signals),
                    ChildEvent::AllExited => return,
                    ChildEvent::GuardReplaced(_) | ChildEvent::GuardLost => {
                        self.printer.warn(format_args!("{}: the guard process was killed", self.args.title));
                    }
                    ChildEvent::Stopped | ChildEvent::Searched(_) => {}
                },
                () = timer.at(&clock, kill_at) => self.on_grace_end(),
            }
        }
    }

    fn on_stop_request(&mut self, now: BootTime) {
        match &self.stop {
            None => {
                let kill_at = self.args.stop_grace.map(|grace| now.after(grace));
                let stop = self.stop.insert(Stop { began: now, kill_at, signalled: BTreeSet::new() });
                // Not SIGINT or SIGQUIT, which a shell's background jobs ignore.
                self.child.terminate_top_groups(&mut stop.signalled);
            }
            Some(stop) if now.since(stop.began) < COPY_WINDOW => {}
            Some(_) => {
                self.printer.notice("", format_args!("{}: a second signal, killing it", self.args.title));
                self.kill();
            }
        }
    }

    fn on_exit(&mut self, status: ExitStatus, signals: &Signals) {
        let title = &self.args.title;
        let code = exit::from_status(status);
        if let Some(stop) = &mut self.stop {
            // The shell may have left a child that has a group of its own, as `timeout` does.
            self.child.terminate_top_groups(&mut stop.signalled);
        } else if code == exit::OK || signals.termination_signal().is_some() {
            self.printer.debug(format_args!("{title} ended with exit code {code}"));
        } else {
            self.printer.warn(format_args!(
                "{title} ended with exit code {code}; it runs again only when the scheduler starts"
            ));
        }
    }

    fn on_grace_end(&mut self) {
        self.printer.warn(format_args!(
            "{} was still running {} after SIGTERM and was killed; a longer --stop-grace in its comment gives it more time",
            self.args.title,
            exact(self.args.stop_grace.unwrap_or_default())
        ));
        self.kill();
    }

    fn kill(&mut self) {
        if let Some(stop) = &mut self.stop {
            stop.kill_at = None;
        }
        self.child.kill();
    }
}
