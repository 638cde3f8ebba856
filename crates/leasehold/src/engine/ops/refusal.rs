//! Explains why a caller did not get its lock. It is reported as busy only with evidence.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{Busy, Error, LockName, Op, Owner, Snapshot};

use crate::engine::context::Engine;
use crate::engine::shared::Status;
use crate::engine::shared::queues::TimedOut;
use crate::engine::shared::waiter::{Admitted, Request};

/// The end of an acquire, before the holder is looked up.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The lock was busy.
    Busy(Box<Busy>),
    /// The wait ended without a response. That is this error, unless the lock has a holder or a cooldown.
    Unanswered(Box<Busy>, Error),
    Error(Error),
}

impl Refusal {
    /// Returns the lock whose holder the error should name.
    pub(super) fn lock(&self) -> Option<&LockName> {
        match self {
            Self::Busy(busy) | Self::Unanswered(busy, _) => Some(&busy.name),
            Self::Error(_) => None,
        }
    }

    /// Returns the error for a caller that asked for this wait.
    pub(super) fn into_error(self, wait: Option<Duration>, snapshot: Option<&Snapshot>, me: &Owner) -> Error {
        let has_cause = snapshot.is_some_and(|lock| !lock.holders.is_empty() || lock.closed.is_some());
        let mut busy = match self {
            Self::Busy(busy) => busy,
            Self::Unanswered(busy, _) if has_cause => busy,
            Self::Unanswered(_, error) | Self::Error(error) => return error,
        };
        if let Some(found) = snapshot.map(|snapshot| Busy::from_snapshot(snapshot, busy.ahead, me)) {
            busy.holder = found.holder;
            busy.closed = found.closed.or(busy.closed);
        }
        match wait {
            Some(waited) => Error::TimedOut { waited, busy },
            None => Error::Busy(busy),
        }
    }
}

/// Looks up a lock, with a short timeout.
pub(super) async fn look_up(engine: &Engine, name: &LockName) -> Option<Snapshot> {
    engine.closing.run_until_cancelled(engine.inspect(name, engine.latency.lookup())).await?.ok()
}

/// Fails a waiter whose own claim was not granted.
pub(super) fn report(engine: &Rc<Engine>, waiter: Admitted, refusal: Refusal) {
    let Request { wait, identify_holder, .. } = waiter.request;
    let Some(name) = refusal.lock().filter(|_| identify_holder).cloned() else {
        waiter.reply.fail(refusal.into_error(wait, None, &engine.shared.owner));
        return;
    };
    let owned = engine.clone();
    engine.spawn_tracked(async move {
        let snapshot = look_up(&owned, &name).await;
        waiter.reply.fail(refusal.into_error(wait, snapshot.as_ref(), &owned.shared.owner));
    });
}

/// Fails waiters that have had no response of their own. Those that want the same lock share one lookup.
pub(super) fn report_timeouts(engine: &Rc<Engine>, all: Vec<TimedOut>) {
    let mut by_name = BTreeMap::<LockName, Vec<TimedOut>>::new();
    for timed_out in all {
        match timed_out.status {
            Status::Failing(error) => timed_out.waiter.reply.fail(*error),
            _ => by_name.entry(timed_out.waiter.options().name.clone()).or_default().push(timed_out),
        }
    }
    for (name, waiters) in by_name {
        engine.spawn_tracked(report_lock(engine.clone(), name, waiters));
    }
}

async fn report_lock(engine: Rc<Engine>, name: LockName, waiters: Vec<TimedOut>) {
    let snapshot = look_up(&engine, &name).await;
    let now = engine.clock.now();
    for TimedOut { waiter, ahead, status } in waiters {
        let silence = match status {
            Status::Held(_) => None,
            // The store was asked nothing while this process was stopped.
            Status::Blocked(_) if engine.timing().has_just_resumed(now) => None,
            Status::Blocked(_) => engine.latency.silence(now),
            Status::Unknown | Status::Failing(_) => Some(now.since(waiter.requested_at)),
        };
        let busy = Box::new(Busy::unknown(name.clone(), ahead));
        let refusal = match silence {
            Some(silence) => Refusal::Unanswered(busy, engine.no_response(Op::Claim, Some(&name), silence)),
            None => Refusal::Busy(busy),
        };
        waiter.reply.fail(refusal.into_error(waiter.request.wait, snapshot.as_ref(), &engine.shared.owner));
    }
}
