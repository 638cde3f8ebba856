//! The helper process: waits in the queue and hands the lease to its parent.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::time::Duration;

use leasehold::config::{Config, Overrides, Wait};
use leasehold::{Leasehold, LockMode, LockName, Note};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::message::Message;
use super::{GRANTED, LEASE, MISSED, READY, RESUMED};
use crate::context::connect;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::runner::acquire::request;
use crate::sys::processes;
use crate::sys::{fd_passing, ffi};

/// How long to wait for a response before checking whether the parent is stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for releasing everything and closing the client.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Entry point of the helper. Waits until the lease is handed over or the parent cancels.
pub(crate) fn main(argv: &[OsString]) -> u8 {
    let socket = argv.get(2).and_then(|word| word.to_str()?.parse().ok()).map(ffi::inherited_socket);
    let Some(Ok(socket)) = socket else {
        crate::output::printer::print_error(
            "this flag is internal: `leasehold run` uses it to start its queue helper",
        );
        return exit::USAGE;
    };
    processes::set_own_name(c"leasehold-queue");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return exit::BUG;
    };
    // On failure, the parent sees the socket close and waits by itself.
    runtime.block_on(run(socket)).unwrap_or(exit::BUG)
}

/// The result of one grant.
enum Handover {
    /// The parent has the lease.
    Done,
    /// The parent did not respond, so the lease was released.
    Missed,
    /// The parent no longer wants the lease.
    Cancelled,
}

/// Returns the exit code, which is `UNAVAILABLE` if the store did not confirm the cleanup.
async fn run(socket: std::os::unix::net::UnixStream) -> io::Result<u8> {
    socket.set_nonblocking(true)?;
    let mut socket = UnixStream::from_std(socket)?;
    let length = socket.read_u16_le().await?;
    let mut message = vec![0; length.into()];
    socket.read_exact(&mut message).await?;
    let message: Message = serde_json::from_slice(&message)?;
    let client = open(&message).await.ok_or(io::ErrorKind::InvalidInput)?;
    let ended = wait_and_hand_over(&client, &message, &mut socket).await;
    if matches!(ended, Ok(Handover::Done)) {
        // Do not close the client: the lease is tied to its liveness fd, which the parent now holds.
        std::process::exit(exit::OK.into());
    }
    match client.close_within(CLOSE_TIMEOUT).await {
        Err(error) if connect::may_leave_lock(&error) => Ok(exit::UNAVAILABLE),
        _ => ended.map(|_| exit::OK),
    }
}

async fn open(message: &Message) -> Option<Leasehold> {
    let overrides = Overrides {
        store: message.store.clone(),
        namespace: message.namespace.clone(),
        timeout: message.timeout,
        config: message.config.clone().map(PathBuf::from),
        // The parent has already checked the scope.
        scope: None,
        log: None,
    };
    let config = Config::load(overrides).ok()?;
    let choice = config.store(Some(&message.name)).ok()?;
    let builder =
        Leasehold::builder().strict(false).namespace(config.namespace().value).owner(message.owner.clone());
    builder.few_connections().timeout(choice.timeout.value).open(choice.url).await.ok()
}

/// Rejoins the queue until a handover succeeds or the parent cancels.
async fn wait_and_hand_over(
    client: &Leasehold,
    message: &Message,
    socket: &mut UnixStream,
) -> io::Result<Handover> {
    let Message { mode: (take, of), ttl, grace, fair, at_least, .. } = *message;
    let also: Result<Vec<_>, _> = message.also.iter().map(|name| LockName::parse(name)).collect();
    let lock_request = request::LockRequest {
        name: &LockName::parse(&message.name).map_err(io::Error::other)?,
        also: &also.map_err(io::Error::other)?,
        mode: LockMode::from_parts(take, of).map_err(io::Error::other)?,
        ttl,
        grace,
        fair,
        note: &Note::parse(&message.note).map_err(io::Error::other)?,
        at_least,
        // After an error, the parent continues the wait.
        has_fallback: true,
    };
    let locks = lock_request.prepare(client).map_err(io::Error::other)?;
    let parent_pid = client.owner().pid;
    loop {
        let lease = tokio::select! {
            biased;
            // The parent sends nothing now, so this means that it closed the socket.
            _ = socket.read_u8() => return Ok(Handover::Cancelled),
            lease = locks.acquire_within(Wait::Forever) => lease.map_err(io::Error::other)?,
        };
        match hand_over(client, lease, parent_pid, socket).await? {
            Handover::Missed => {
                socket.write_all(&[MISSED]).await?;
                // The late response to `GRANTED` shows that the parent has continued.
                if socket.read_u8().await.is_err() {
                    return Ok(Handover::Cancelled);
                }
            }
            done => return Ok(done),
        }
    }
}

/// Hands over the lease if the parent responds, and releases it otherwise.
async fn hand_over(
    client: &Leasehold,
    lease: Leases,
    parent_pid: u32,
    socket: &mut UnixStream,
) -> io::Result<Handover> {
    socket.write_all(&[GRANTED]).await?;
    loop {
        match tokio::time::timeout(POLL_INTERVAL, socket.read_u8()).await {
            Ok(Ok(READY)) => break,
            Ok(_) => {
                drop(lease.unused());
                return Ok(Handover::Cancelled);
            }
            Err(_) if is_stopped(parent_pid) || lease.check().is_err() => {
                drop(lease.unused());
                return Ok(Handover::Missed);
            }
            Err(_) => {}
        }
    }
    let ticket = lease.ticket().await.map_err(io::Error::other)?;
    let length = u16::try_from(ticket.len()).map_err(|_| io::ErrorKind::InvalidData)?;
    let liveness_fd = client.liveness_fd().await.map_err(io::Error::other)?;
    // Stop renewing before sending the ticket. With two owners, one could release the other's lease.
    lease.keep();
    let bytes = [&[LEASE][..], &length.to_le_bytes(), ticket.as_bytes()].concat();
    fd_passing::send(&*socket, &bytes, liveness_fd.as_ref().map(|liveness_fd| liveness_fd.as_fd()))?;
    if matches!(socket.read_u8().await, Ok(RESUMED)) {
        return Ok(Handover::Done);
    }
    // The parent did not take the lease, so release it instead of blocking others for its TTL.
    drop(Leases::resume(client, &ticket).await.map(Leases::unused));
    Ok(Handover::Cancelled)
}

/// Returns whether a process is stopped, for example by Ctrl-Z.
fn is_stopped(pid: u32) -> bool {
    processes::find(pid).is_some_and(|process| process.state.is_paused())
}
