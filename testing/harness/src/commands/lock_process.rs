//! A child process that executes lock commands from stdin; see `leasehold_harness::workloads::lock_process`.

use std::io::{BufRead, Write};
use std::pin::pin;
use std::process::Stdio;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use clap::Args;
use leasehold::{Clock, Error, Lease, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::workloads::lock_process::Response;

/// Executes lock commands from stdin, one per line.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The store's URL.
    store: String,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { store } = arguments;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = runtime.block_on(Leasehold::connect(&store))?;
    let mut lease: Option<Lease> = None;
    respond("ready", &[]);
    for action in std::io::stdin().lock().lines() {
        let action = action?;
        let args: Vec<&str> = action.split(' ').collect();
        runtime.block_on(execute(&client, &args, &mut lease))?;
    }
    Ok(())
}

async fn execute(client: &Leasehold, args: &[&str], lease: &mut Option<Lease>) -> Result<(), BoxError> {
    match args {
        ["acquire" | "try" | "anchor", name, ttl, rest @ ..] => {
            let lock = client.lock(name).ttl(Duration::from_millis(ttl.parse()?));
            let lock = if rest.contains(&"fair") { lock.fair() } else { lock };
            let lock = if args[0] == "anchor" { lock.anchored() } else { lock };
            let least = rest.iter().find_map(|word| word.strip_prefix("at-least="));
            let lock = match least {
                Some(ms) => lock.at_least(Duration::from_millis(ms.parse()?)),
                None => lock,
            };
            let got = if args[0] == "try" { lock.attempt().await } else { lock.acquire().await };
            match got {
                Ok(got) => {
                    respond("granted", &[("token", got.token().to_string()), ("left", millis(&got))]);
                    *lease = Some(got);
                }
                Err(Error::Busy(_)) => respond("busy", &[]),
                Err(error) => respond("failed", &[("code", error.code().to_string())]),
            }
        }
        ["release"] => {
            // Take the time first: a waiter may wake before the response arrives.
            let before = Clock::system().now();
            match lease.take().ok_or("nothing is held")?.release().await {
                Ok(()) => respond_at("released", before, &[]),
                Err(error) => respond("failed", &[("code", error.code().to_string())]),
            }
        }
        ["check"] => check(lease.as_ref().ok_or("nothing is held")?),
        ["block", ms] => {
            // Block the program's only thread.
            std::thread::sleep(Duration::from_millis(ms.parse()?));
            check(lease.as_ref().ok_or("nothing is held")?);
        }
        ["leave-child", seconds] => {
            let life = client.liveness_fd().await?.ok_or("this store has no liveness descriptor")?;
            rustix::io::fcntl_setfd(&life, rustix::io::FdFlags::empty())?;
            let child = std::process::Command::new("sleep").arg(seconds).stdout(Stdio::null()).spawn()?;
            respond("started", &[("pid", child.id().to_string())]);
        }
        ["fork-check"] => fork_check(client, lease)?,
        ["close"] => {
            client.clone().close().await?;
            respond("closed", &[]);
        }
        _ => return Err(format!("unknown command {args:?}").into()),
    }
    Ok(())
}

fn check(lease: &Lease) {
    match lease.check() {
        Ok(token) => respond("held", &[("token", token.to_string()), ("left", millis(lease))]),
        Err(lost) => respond("lost", &[("reason", format!("{:?}", lost.reason))]),
    }
}

/// Forks, and reports the state of the lease and client in the child, then of the lease in the parent.
fn fork_check(client: &Leasehold, lease: &mut Option<Lease>) -> Result<(), BoxError> {
    let child = fork();
    if child == 0 {
        check(lease.as_ref().ok_or("nothing is held")?);
        // This must fail at once, since the thread that would respond exists only in the parent.
        let lock = client.lock("another");
        let code = match pin!(lock.try_acquire()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Err(error)) => error.code().to_string(),
            other => format!("{other:?}").replace(' ', "_"),
        };
        respond("client", &[("code", code)]);
        drop(lease.take());
        std::process::exit(0);
    }
    let child = rustix::process::Pid::from_raw(child).ok_or("no child")?;
    rustix::process::waitpid(Some(child), rustix::process::WaitOptions::empty())?;
    check(lease.as_ref().ok_or("nothing is held")?);
    Ok(())
}

#[expect(unsafe_code, reason = "a real fork is what is tested, and the standard library has none")]
fn fork() -> i32 {
    unsafe extern "C" {
        fn fork() -> i32;
    }
    // SAFETY: the child uses no lock that another thread may hold: it reads atomics, prints, and exits.
    unsafe { fork() }
}

fn millis(lease: &Lease) -> String {
    lease.remaining().as_millis().to_string()
}

fn respond(word: &str, fields: &[(&str, String)]) {
    respond_at(word, Clock::system().now(), fields);
}

fn respond_at(word: &str, at: leasehold::BootTime, fields: &[(&str, String)]) {
    let line = Response::line(word, at, fields);
    // Ignore errors: the reader may have exited.
    drop(writeln!(std::io::stdout().lock(), "{line}"));
}
