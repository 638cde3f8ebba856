//! Acquiring locks of every kind, and the leases that result.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use leasehold::bindings::lock::{Description, Kind, Setting, Wait};
use leasehold::bindings::{self, idempotent, job, kept, leases};
use leasehold::jobs::Ending;
use leasehold::{Error, Lease, Lost, LostReason, Result};

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{call, client, convert, scope};

/// What one acquire returned. Dropping it releases the locks.
#[derive(Debug)]
pub(crate) struct Held {
    /// The names that the caller gave, in the order of `leases`.
    pub(crate) names: Vec<String>,
    /// Never empty.
    pub(crate) leases: Vec<Lease>,
    pub(crate) owner: Option<Owner>,
    /// The engine knows the holder by the address of this waker, which therefore must not be reused.
    _holder: Waker,
}

/// The work that a lease belongs to, and whose end releases it.
#[derive(Debug)]
pub(crate) enum Owner {
    Job(job::Run),
    Call(idempotent::Run),
}

static HELD: Table<Held> = Table::new();

/// Keeps the leases for the binding, and writes their handle, names and tokens.
pub(crate) async fn hold(reply: Reply, names: &[String], leases: Vec<Lease>, owner: Option<Owner>) -> Reply {
    let holder = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let named = names.iter().zip(&leases);
    let reply = reply.list(named, |reply, (name, lease)| convert::token(reply.text(name), lease.token()));
    reply.number(HELD.add(Held { names: names.to_vec(), leases, owner, _holder: holder }))
}

pub(crate) fn take(lease: Handle) -> Option<Held> {
    HELD.remove(lease)
}

/// Reads what an acquire has returned. `read` must not wait.
pub(crate) fn read<R>(lease: Handle, read: impl FnOnce(&Held) -> R) -> Result<R, Lost> {
    HELD.read(lease, read).ok_or(Lost::new(LostReason::Released))
}

/// Calls `use_run` if the lease belongs to a run that has not ended.
pub(crate) fn with_run(lease: Handle, use_run: impl FnOnce(&job::Run)) {
    HELD.read(lease, |held| {
        if let Some(Owner::Job(run)) = &held.owner {
            use_run(run);
        }
    });
}

/// Returns handles that do not release the leases.
pub(crate) fn views(lease: Handle) -> Result<Vec<Lease>, Lost> {
    read(lease, |held| leases::views(&held.leases))
}

pub(crate) fn read_description(request: &mut Request<'_>) -> Description {
    let names = (0..request.number()).map(|_| request.text()).collect();
    let kind = request.text();
    let permits = request.number();
    let kind = match kind.as_str() {
        "read" => Kind::Read,
        "write" => Kind::Write,
        "semaphore" => Kind::Semaphore(permits.try_into().unwrap_or_default()),
        "all" => Kind::All,
        _ => Kind::Mutex,
    };
    let settings = [
        request.duration().map(Setting::Ttl),
        request.duration().map(Setting::MaxHold),
        request.duration().map(Setting::AtLeast),
        request.optional_text().map(Setting::Note),
        request.flag().then_some(Setting::Fair),
        request.flag().then_some(Setting::ReleaseInBackground),
    ];
    Description::new(names, kind, settings.into_iter().flatten().collect())
}

/// The first number in the result of an acquire.
#[derive(Debug, Clone, Copy)]
enum Acquired {
    /// A try has found the lock busy.
    Busy = 0,
    /// The lease follows.
    Lease = 1,
    /// The lock has failed open. The store's error follows.
    Unprotected = 2,
}

impl Acquired {
    fn reply(self) -> Reply {
        Reply::done().number(self as i64)
    }
}

/// The result says whether there is a lease, and then describes it, or the outage that the caller may ignore.
///
/// `TRY` and `TRY_OR_FAIL` make one attempt, and do not look up the holder. A busy lock is a result of the first, and an
/// error of the second.
pub fn acquire(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = client::get(client)?;
    let description = read_description(&mut request);
    let mode = request.text();
    let wait = match (mode.as_str(), request.duration()) {
        ("TRY" | "TRY_OR_FAIL", _) => Wait::Try,
        (_, limit) => limit.map_or(Wait::Forever, Wait::Within),
    };
    let is_busy_a_result = mode == "TRY";
    // A block that has taken turns with others adds how long that took, so that a timeout names the whole wait.
    // `LIMITED` also says that the limit is the machine's, because the program has set none.
    let is_default_limit = mode == "LIMITED";
    let earlier = if is_default_limit || mode == "CONTINUED" { request.duration() } else { None };
    let with_whole_wait =
        move |error| kept::with_whole_wait(error, earlier.unwrap_or_default(), is_default_limit);
    let fails_open = request.flag();
    let scope = scope::get(request.number());
    call::start(async move {
        let leases = if fails_open {
            match Box::pin(description.acquire_or_fail_open(&client, scope.as_ref(), wait)).await {
                Ok(leasehold::Held::Lease(lease)) => Ok(vec![lease]),
                Ok(leasehold::Held::Open(run)) => {
                    return Ok(convert::describe_error(Acquired::Unprotected.reply(), run.why(), ""));
                }
                Err(error) => Err(error),
            }
        } else {
            description.acquire(&client, scope.as_ref(), wait).await
        };
        match leases {
            Ok(leases) => Ok(hold(Acquired::Lease.reply(), description.names(), leases, None).await),
            Err(Error::Busy(_)) if is_busy_a_result => Ok(Acquired::Busy.reply()),
            Err(error) => Err(with_whole_wait(error)),
        }
    })
}

/// Returns the remaining validity, or fails if the lease is lost.
pub fn check(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let held = views(lease)?;
    leases::check(&held)?;
    Ok(Reply::done().duration(Some(leases::remaining(&held))))
}

/// Sets or removes the time at which the leases are released.
pub fn set_deadline(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    leases::set_deadline(&views(lease)?, request.duration()).map(|()| Reply::done())
}

/// Makes the release skip the `at_least` cooldown. It does nothing after the release.
pub fn waive_at_least(lease: Handle, _: Request<'_>) -> Result<Reply> {
    views(lease).into_iter().flatten().for_each(|view| drop(view.unused()));
    Ok(Reply::done())
}

/// Starts a call that renews each lease with less than the given time left.
pub fn ensure(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let held = views(lease)?;
    let validity = request.duration().unwrap_or_default();
    call::start(async move { leases::ensure(&held, validity).await.map(|()| Reply::done()) })
}

/// Starts a call that asks the store about the leases before a commit, and fails if one is lost.
pub fn confirm(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let held = views(lease)?;
    call::start(async move { leases::confirm(&held).await.map(|()| Reply::done()) })
}

/// Starts a call that renews the leases now.
pub fn renew(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let held = views(lease)?;
    call::start(async move { leases::renew(&held).await.map(|()| Reply::done()) })
}

/// Starts a call that turns a write lease into a read lease.
pub fn downgrade(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let mut held = views(lease)?;
    call::start(async move { held[0].downgrade().await.map(|()| Reply::done()) })
}

/// Starts a call that fails when the lease is lost or released.
pub fn lost(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let held = views(lease);
    call::start(async move { Err(leases::lost(&held?).await.into()) })
}

/// Releases the leases. It does nothing a second time.
pub fn release(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let cooldown = request.duration().unwrap_or_default();
    let held = take(lease);
    call::start(async move {
        match held {
            Some(Held { owner: Some(Owner::Job(run)), .. }) => {
                let cooldown = Some(cooldown).filter(|cooldown| !cooldown.is_zero());
                run.finish(Ending { cooldown, ..Ending::failed("the job released its own lease") }).await?;
            }
            Some(Held { owner: Some(Owner::Call(run)), .. }) => run.fail().await,
            Some(Held { leases, owner: None, names: _, _holder }) => {
                leases::release(leases, cooldown).await?
            }
            None => {}
        }
        Ok(Reply::done())
    })
}

/// Releases the leases of an acquire, whose work has succeeded. Only a loss during that work is an error.
pub fn release_after_work(lease: Handle, _: Request<'_>) -> Result<Reply> {
    let held = take(lease);
    call::start(async move {
        if let Some(Held { leases, owner: _, names: _, _holder }) = held {
            leases::release_after_work(leases).await?;
        }
        Ok(Reply::done())
    })
}

/// Frees the memory of leases that have ended, without a release.
pub fn forget(lease: Handle, _: Request<'_>) -> Result<Reply> {
    take(lease).into_iter().flat_map(|held| held.leases).for_each(Lease::keep);
    Ok(Reply::done())
}

/// Releases leases that no caller has seen, in the background and without their cooldown.
pub fn discard(lease: Handle, _: Request<'_>) -> Result<Reply> {
    if let Some(Held { leases, owner, names: _, _holder }) = take(lease) {
        leases.into_iter().for_each(|lease| drop(lease.unused()));
        if let Some(Owner::Job(run)) = owner {
            run.discard();
        }
    }
    Ok(Reply::done())
}

/// Lets a worker's leases expire.
pub(crate) fn end_worker(worker: &Worker) {
    for (_, held) in HELD.remove_all(worker) {
        bindings::abandon(leases::views(&held.leases), held);
    }
}
