//! The background renewer of `acquire --while-pid`. It renews the lease until a script and its foreground step
//! have ended, then releases it.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Args;
use leasehold::bindings::sharing::{Releaser, SharedRelease};
use leasehold::{Code, Error, Lease, LeaseTicket, Leasehold, LockName};
use rustix::process::Pid;
use tokio::io::unix::AsyncFd;

use crate::context::global::Global;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::log::Log;
use crate::output::printer::Printer;
use crate::process::recipients::is_shell;
use crate::runner::plan::Plan;
use crate::runner::script_lease;
use crate::sys::timer::POLL_INTERVAL;
use crate::sys::{ffi, os, processes};

/// The renewer's response once it has resumed the lease.
const READY: &str = "ready";
/// Maximum size of a lease ticket and of the renewer's response.
const MAX_BYTES: u64 = 64 << 10;
/// Startup time allowed to the renewer, in addition to store timeouts.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The arguments of the background renewer. The lease ticket arrives on stdin.
#[derive(Debug, Clone, Args)]
pub(crate) struct KeeperArgs {
    /// The process to wait for
    #[arg(long)]
    pub(crate) pid: u32,
    /// That process's start time
    #[arg(long)]
    pub(crate) started: u64,
    /// The lock name as typed, which selects the store
    pub(crate) name: String,
}

/// The watched process. The start time guards against pid reuse.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchedProcess {
    pub(crate) pid: u32,
    started: u64,
}

impl WatchedProcess {
    pub(crate) fn find(pid: u32) -> Result<Self, Failure> {
        let failure = |text: &str| Failure::usage(Code::VALUE, format!("--while-pid {pid}: {text}"));
        match processes::start_time(pid) {
            Some(started) => Ok(Self { pid, started }),
            None => Err(failure("there is no such process").hint("--while-pid $$   is the script itself")),
        }
    }
}

/// A renewer process that is killed on drop, unless it is detached.
pub(crate) struct Keeper(Option<Child>);

impl Keeper {
    /// Starts the renewer and returns once it has resumed the lease.
    pub(crate) async fn start(
        plan: &Plan,
        ticket: &LeaseTicket,
        watched: WatchedProcess,
        global: &Global,
    ) -> Result<Self, Failure> {
        let failed = |text: &str| {
            let message = format!("cannot start the background renewer: {text}");
            Failure::new(Code::BUG, exit::BUG, message)
        };
        let mut child = command(plan, watched, global)
            .and_then(|mut command| command.spawn())
            .map_err(|error| failed(&error.to_string()))?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let keeper = Self(Some(child));
        let ticket = ticket.to_bytes();
        // This blocks on the store, so run it on another thread and keep handling signals.
        let handshake = tokio::task::spawn_blocking(move || -> io::Result<String> {
            let (mut stdin, stdout) = stdin.zip(stdout).ok_or(io::ErrorKind::BrokenPipe)?;
            stdin.write_all(&ticket)?;
            drop(stdin);
            let mut response = String::new();
            stdout.take(MAX_BYTES).read_to_string(&mut response)?;
            Ok(response)
        });
        // One timeout for opening the store and one for renewing, both including retries.
        let timeout = plan.store.timeout.value * 2 + STARTUP_TIMEOUT;
        match tokio::time::timeout(timeout, handshake).await {
            Ok(Ok(Ok(response))) if response == READY => Ok(keeper),
            Ok(Ok(Ok(response))) => {
                Err(failed(if response.is_empty() { "it exited immediately" } else { &response }))
            }
            Ok(Ok(Err(error))) => Err(failed(&error.to_string())),
            Ok(Err(error)) => Err(failed(&error.to_string())),
            Err(_) => Err(failed("it does not respond")),
        }
    }

    /// Detaches the renewer, so that it keeps running.
    pub(crate) fn detach(mut self) {
        self.0 = None;
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// Builds the renewer's command. The ticket goes through stdin and the flags through the environment, because any
/// user can read arguments.
fn command(plan: &Plan, watched: WatchedProcess, global: &Global) -> io::Result<Command> {
    let Global { store, namespace, scope, timeout, config, .. } = global;
    let mut command = processes::own_program()?;
    command.args(["keeper", "--pid", &watched.pid.to_string(), "--started", &watched.started.to_string()]);
    command.args(["--", plan.name.as_str()]);
    let exact = |duration: &Duration| leasehold::config::exact(*duration);
    let variables = [
        ("LEASEHOLD_STORE", store.clone()),
        ("LEASEHOLD_NAMESPACE", namespace.clone()),
        ("LEASEHOLD_SCOPE", scope.as_ref().map(ToString::to_string)),
        ("LEASEHOLD_TIMEOUT", timeout.as_ref().map(exact)),
    ];
    command.envs(variables.into_iter().filter_map(|(name, value)| Some((name, value?))));
    // Its stderr is discarded, so its messages survive only in a log.
    command.envs(Log::global().choice().map(|log| (settings::LOG, log)));
    command.envs(config.iter().map(|path| ("LEASEHOLD_CONFIG", path)));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    Ok(command)
}

/// Entry point of the renewer process.
pub(crate) async fn run(args: KeeperArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let result = renew_until_exit(&args, global, printer).await;
    if let Err(failure) = &result {
        // Send the error to the parent, if it is still reading.
        crate::output::printer::print(&failure.message);
    }
    result
}

async fn renew_until_exit(args: &KeeperArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let bug = |what: &str, error: &dyn std::fmt::Display| {
        Failure::new(Code::BUG, exit::BUG, format!("{what}: {error}"))
    };
    // Start a new session, so that signals from the terminal or to the script's job do not reach the renewer.
    let _ = rustix::process::setsid();
    let mut bytes = Vec::new();
    io::stdin()
        .lock()
        .take(MAX_BYTES)
        .read_to_end(&mut bytes)
        .map_err(|error| bug("cannot read the lease ticket", &error))?;
    let ticket = LeaseTicket::from_bytes(&bytes)?;
    let name = LockName::parse(&args.name)?;
    let config = settings::config(global)?;
    let (client, timeout) = script_lease::open(&config, &config.store(Some(name.as_str()))?, printer).await?;
    let failed = |error: &Error| connect::failure(error, "the lease remains until it expires", false);
    let lease = client.resume(ticket).await.map_err(|error| failed(&error))?;
    let mut script = Script::watch(args, lease.owner_id());
    notify_ready().map_err(|error| bug("cannot notify the parent process", &error))?;
    let lost = tokio::select! {
        biased;
        lost = lease.lost() => Some(lost),
        () = script.ended() => None,
    };
    let released = if let Some(lost) = lost {
        // The store may still have the lease, and the script or its runs may be working under it.
        lease.keep();
        Err(Error::from(lost))
    } else {
        release(&client, &name, lease).await
    };
    connect::close(client, timeout, printer).await;
    released.map(|()| exit::OK).map_err(|error| failed(&error))
}

/// Releases the lease as `leasehold release` does. If the script has already done that, this does nothing.
async fn release(client: &Leasehold, name: &LockName, lease: Lease) -> leasehold::Result<()> {
    SharedRelease::begin(client, name, lease.token()).await?.finish(lease, Releaser::Script).await.map(drop)
}

/// Reports readiness and closes both pipes.
fn notify_ready() -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(READY.as_bytes())?;
    stdout.flush()?;
    let null = std::fs::File::options().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&null)?;
    Ok(())
}

/// The watched process and its steps.
struct Script {
    /// It becomes readable when the process exits. Without one, the next look finds that out.
    process: Option<AsyncFd<OwnedFd>>,
    steps: os::Steps,
}

impl Script {
    fn watch(args: &KeeperArgs, holder: &str) -> Self {
        let pid = i32::try_from(args.pid).unwrap_or_default();
        // The descriptor pins one process, and the start time then shows whether the pid was reused.
        let process = Pid::from_raw(pid).and_then(|pid| ffi::readable(os::open_process(pid).ok()?).ok());
        let mut steps = os::Steps::new(pid, args.started, is_shell(pid), holder);
        steps.look();
        Self { process, steps }
    }

    /// Waits until the process has exited, and the foreground step that it was killed in has ended.
    async fn ended(&mut self) {
        while self.steps.look() {
            let exited = async {
                match &self.process {
                    Some(process) if process.readable().await.is_ok() => {}
                    Some(_) | None => std::future::pending().await,
                }
            };
            if tokio::time::timeout(POLL_INTERVAL, exited).await.is_ok() {
                break;
            }
        }
        self.steps.ended(self.process.as_ref().map(AsFd::as_fd)).await;
    }
}
