//! The stand-in process: waits in the queue and hands the lease to its parent.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::time::Duration;

use leasehold::config::{Config, Overrides, Wait};
use leasehold::{Leasehold, LockMode, LockName, Note, Owner};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::{HERE, LEASE, PASSED, TAKEN, TURN};
use crate::context::connect;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::runner::acquire::request;
use crate::sys::{fd_passing, ffi, procfs};

/// How long to wait for a response before checking whether the parent is stopped.
const SOON: Duration = Duration::from_millis(100);
/// Timeout for releasing everything and closing the client.
const CLOSING: Duration = Duration::from_secs(3);

/// Entry point of the stand-in. Waits until the lease is handed over or the parent cancels.
pub(crate) fn main(words: &[OsString]) -> u8 {
    let link = words.get(2).and_then(|word| word.to_str()?.parse().ok()).map(ffi::inherited_socket);
    let Some(Ok(link)) = link else {
        crate::output::printer::complain(
            "this flag is internal: `leasehold run` uses it to start its queue helper",
        );
        return exit::USAGE;
    };
    // Otherwise `ps` would show the process as `exe`.
    let _ = rustix::thread::set_name(c"leasehold-queue");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return exit::BUG;
    };
    // On failure, the parent sees the socket close and waits by itself.
    runtime.block_on(stand(link)).unwrap_or(exit::BUG)
}

/// The result of one grant.
enum Turn {
    /// The parent has the lease.
    Handed,
    /// The parent did not respond, so the lease was released.
    Passed,
    /// The parent no longer wants the lease.
    Over,
}

/// Returns the exit code, which is `UNAVAILABLE` if the store did not confirm the cleanup.
async fn stand(link: std::os::unix::net::UnixStream) -> io::Result<u8> {
    link.set_nonblocking(true)?;
    let mut link = UnixStream::from_std(link)?;
    let length = link.read_u16_le().await?;
    let mut question = vec![0; length.into()];
    link.read_exact(&mut question).await?;
    let question: Value = serde_json::from_slice(&question)?;
    let client = open(&question).await.ok_or(io::ErrorKind::InvalidInput)?;
    let ended = take_turns(&client, &question, &mut link).await;
    if matches!(ended, Ok(Turn::Handed)) {
        // Do not close the client: the lease is tied to its liveness fd, which the parent now holds.
        std::process::exit(exit::OK.into());
    }
    match client.close_within(CLOSING).await {
        Err(error) if connect::may_leave_lock(&error) => Ok(exit::UNAVAILABLE),
        _ => ended.map(|_| exit::OK),
    }
}

async fn open(question: &Value) -> Option<Leasehold> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let overrides = Overrides {
        store: text(&question["store"]),
        namespace: text(&question["namespace"]),
        timeout: question["timeout"].as_u64().map(Duration::from_nanos),
        config: text(&question["config"]).map(PathBuf::from),
        // The parent has already checked the scope.
        scope: None,
        log: None,
    };
    let config = Config::load(overrides).ok()?;
    let choice = config.store(question["name"].as_str()).ok()?;
    let owner = &question["owner"];
    let owner = Owner {
        host: text(&owner["host"])?,
        user: text(&owner["user"])?,
        pid: owner["pid"].as_u64()?.try_into().ok()?,
        program: text(&owner["program"])?,
        tag: text(&owner["tag"])?,
    };
    let builder = Leasehold::builder().namespace(config.namespace().value).owner(owner);
    builder.timeout(choice.timeout.value).open(choice.url).await.ok()
}

/// Rejoins the queue until a handover succeeds or the parent cancels.
async fn take_turns(client: &Leasehold, question: &Value, link: &mut UnixStream) -> io::Result<Turn> {
    let wrong = || io::Error::from(io::ErrorKind::InvalidData);
    let name = LockName::parse(question["name"].as_str().ok_or_else(wrong)?).map_err(io::Error::other)?;
    let also = question["also"].as_array().ok_or_else(wrong)?;
    let also = also.iter().map(|name| LockName::parse(name.as_str().unwrap_or_default()));
    let also: Vec<_> = also.collect::<Result<_, _>>().map_err(io::Error::other)?;
    let note = Note::parse(question["note"].as_str().unwrap_or("")).map_err(io::Error::other)?;
    let nanos = |key: &str| question[key].as_u64().map(Duration::from_nanos).ok_or_else(wrong);
    let part = |index: usize| question["share"][index].as_u64().and_then(|part| part.try_into().ok());
    let (take, of) = part(0).zip(part(1)).ok_or_else(wrong)?;
    let share = LockMode::from_parts(take, of).map_err(io::Error::other)?;
    let (ttl, grace, fair) = (nanos("ttl")?, nanos("grace")?, question["fair"] == true);
    let at_least = nanos("at_least")?;
    let asked = request::Asked { name: &name, also: &also, share, ttl, grace, fair, note: &note, at_least };
    let wanted = asked.wanted(client).map_err(io::Error::other)?;
    let for_whom = client.owner().pid;
    loop {
        let lease = tokio::select! {
            biased;
            // The parent sends nothing now, so this means that it closed the socket.
            _ = link.read_u8() => return Ok(Turn::Over),
            lease = wanted.acquire_in(Wait::Forever) => lease.map_err(io::Error::other)?,
        };
        match take_turn(client, lease, for_whom, link).await? {
            Turn::Passed => {
                link.write_all(&[PASSED]).await?;
                // The late response to `TURN` shows that the parent has continued.
                if link.read_u8().await.is_err() {
                    return Ok(Turn::Over);
                }
            }
            done => return Ok(done),
        }
    }
}

/// Hands over the lease if the parent responds, and releases it otherwise.
async fn take_turn(
    client: &Leasehold,
    lease: Leases,
    for_whom: u32,
    link: &mut UnixStream,
) -> io::Result<Turn> {
    link.write_all(&[TURN]).await?;
    loop {
        match tokio::time::timeout(SOON, link.read_u8()).await {
            Ok(Ok(HERE)) => break,
            Ok(_) => {
                drop(lease.unused());
                return Ok(Turn::Over);
            }
            Err(_) if is_stopped(for_whom) || lease.check().is_err() => {
                drop(lease.unused());
                return Ok(Turn::Passed);
            }
            Err(_) => {}
        }
    }
    let ticket = lease.ticket().await.map_err(io::Error::other)?;
    let length = u16::try_from(ticket.len()).map_err(|_| io::ErrorKind::InvalidData)?;
    let life = client.liveness_fd().await.map_err(io::Error::other)?;
    // Stop renewing before sending the ticket. With two owners, one could release the other's lease.
    lease.keep();
    let bytes = [&[LEASE][..], &length.to_le_bytes(), ticket.as_bytes()].concat();
    fd_passing::send(&*link, &bytes, life.as_ref().map(|life| life.as_fd()))?;
    if matches!(link.read_u8().await, Ok(TAKEN)) {
        return Ok(Turn::Handed);
    }
    // The parent did not take the lease, so release it instead of blocking others for its TTL.
    drop(Leases::resume(client, &ticket).await.map(Leases::unused));
    Ok(Turn::Over)
}

/// Returns whether a process is stopped, for example by Ctrl-Z.
fn is_stopped(pid: u32) -> bool {
    procfs::stat(pid).is_some_and(|stat| matches!(stat.state, 'T' | 't'))
}
