//! Lock events and tracing spans. Logs, metrics, CLI messages and dashboards are all built on these events.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Error, LockMode, LockName, LostReason, Op, Result, Token};
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span, field};

use crate::client::Client;
use crate::hold::Hold;
use crate::terms::Terms;

/// An event that a client reports to its observers.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Event {
    /// The lock is busy, and the claim is waiting in the queue.
    Waiting {
        /// The lock.
        name: LockName,
        /// The number of holders and waiters ahead, if the store reports it.
        ahead: Option<u32>,
    },
    /// A lease was granted.
    Acquired {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// The time spent waiting.
        waited: Duration,
        /// The time until the lease expires if it is not renewed.
        remaining: Duration,
    },
    /// A lease was upgraded or downgraded.
    Reshaped {
        /// The lock.
        name: LockName,
        /// The current fencing token. An upgrade issues a new one.
        token: Token,
        /// The new lock mode.
        share: LockMode,
    },
    /// An acquire failed because the lock was busy, the wait timed out, or the store failed. Not reported for
    /// a cancelled acquire.
    NotAcquired {
        /// The lock.
        name: LockName,
        /// The time spent waiting.
        waited: Duration,
        /// The error returned to the caller.
        error: Error,
    },
    /// A renewal succeeded.
    Renewed {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// The time that was left when the response arrived. A small value means that the lease nearly
        /// expired.
        left: Duration,
        /// The time until the renewed lease expires.
        remaining: Duration,
    },
    /// A renewal failed or timed out, and will be retried.
    RenewalFailed {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// The error.
        error: Error,
        /// The time since the last successful renewal was sent.
        silent: Duration,
        /// The time until the lease expires.
        remaining: Duration,
    },
    /// Renewals keep failing and the lease is about to expire.
    Endangered {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// The time until the lease expires.
        remaining: Duration,
    },
    /// A lease was lost.
    Lost {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// The reason for the loss.
        reason: LostReason,
    },
    /// A lease was released.
    Released {
        /// The lock.
        name: LockName,
        /// The fencing token.
        token: Token,
        /// How long the lease was held.
        held: Duration,
        /// Whether the lock was handed off to a task in this process without contacting the store.
        handed_on: bool,
    },
    /// A release was not acknowledged. It is retried in the background until the lease expires.
    ReleaseFailed {
        /// The lock.
        name: LockName,
        /// The error.
        error: Error,
    },
    /// A probable self-deadlock: a task is waiting for a lock that it acquired itself, or that an enclosing
    /// `run` holds. Reported once, after a second of waiting.
    ///
    /// The wait never ends unless the lease was moved to another task, which the library cannot detect. Pass
    /// the lease to the inner code, or use a [scope](crate::Scope).
    WaitsForItself {
        /// The lock.
        name: LockName,
        /// The token of the lease that blocks the task.
        token: Token,
        /// How long that lease has been held.
        held: Duration,
    },
    /// Scopes or `run` calls in this process are waiting for each other in a cycle. Reported once per cycle,
    /// after a second.
    ///
    /// None can proceed until one gives up. To avoid this, acquire locks in a consistent order, acquire them
    /// together, or use a timeout.
    Deadlock {
        /// The members of the cycle. Each waits for a lock that the next holds, and the last waits for the
        /// first.
        circle: Vec<Stuck>,
    },
    /// The store was unreachable, so the lock failed open ([`Lock::or_open`](crate::Lock::or_open)) or fell
    /// back to another store ([`Lock::or_else`](crate::Lock::or_else)).
    WithoutStore {
        /// The lock.
        name: LockName,
        /// The store error.
        error: Error,
        /// The fallback store, or `None` if the lock failed open.
        instead: Option<String>,
    },
    /// An acquire joined a lease that its [scope](crate::Scope) already holds, and asked for more than that lease has. The
    /// options of the first acquire stay in effect.
    OptionsIgnored {
        /// The lock.
        name: LockName,
        /// The methods of [`Lock`](crate::Lock) that had no effect, such as `ttl` and `at_least`.
        options: Vec<&'static str>,
    },
    /// A store request completed.
    Asked {
        /// The operation.
        op: Op,
        /// The lock, if the request concerned one.
        name: Option<LockName>,
        /// The request's latency.
        took: Duration,
        /// The error, if the request failed.
        error: Option<Error>,
    },
}

/// A deadlocked waiter: one member of a deadlock cycle.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stuck {
    /// A description of the waiter, such as `scope request-8c1f` or `run of account:17`.
    pub who: String,
    /// The lock that it holds and the previous member waits for.
    pub holds: LockName,
    /// The lock that it waits for.
    pub waits_for: LockName,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { who, holds, waits_for } = self;
        write!(f, "{who} holds {holds} and waits for {waits_for}")
    }
}

/// Receives a client's events, for logs, metrics or dashboards.
///
/// Observers run on a dedicated thread, so one that panics or blocks does not stop renewals. The client waits
/// for its observers for at most 200 ms in every 2 s. Beyond that, events are queued and arrive late, and
/// beyond 65,536 queued events they are dropped. The events of one lease arrive in order. A client with no
/// observers and no interested `tracing` subscriber does not create events for store requests.
///
/// # `tracing`
///
/// Every client also logs its events to `tracing`, with the target `leasehold::event`: losses at `ERROR`,
/// threats to a lease at `WARN`, acquires and releases at `DEBUG`, and renewals and requests at `TRACE`. It
/// opens three kinds of `INFO` spans in the calling task:
///
/// | Span | Covers | Fields |
/// |---|---|---|
/// | `leasehold.acquire` | an acquire, from the first poll to the result | `store` (URL scheme), `name`, `ttl_ms`, `wait_ms`; `outcome`: `granted`, `busy`, `timed_out`, `failed`; `token` |
/// | `leasehold.lease` | a [`Lease`](crate::Lease), from the grant to its end | `name`, `token`; `ended`: `released`, `dropped`, `lost` |
/// | `leasehold.run` | the closure of [`Lock::run`](crate::Lock::run) and its variants | `name`, `token` |
///
/// # Metrics
///
/// The `metrics` feature adds `Metrics`, an observer that reports to the `metrics` crate with low-cardinality
/// labels.
///
/// # Examples
///
/// ```
/// use std::sync::Arc;
/// use leasehold::{Event, Leasehold, Observer};
///
/// #[derive(Debug)]
/// struct Print;
/// impl Observer for Print {
///     fn on(&self, event: &Event) {
///         eprintln!("{event:?}");
///     }
/// }
/// let client = Leasehold::builder().observer(Arc::new(Print)).memory();
/// ```
pub trait Observer: fmt::Debug + Send + Sync + 'static {
    /// Handles an event.
    fn on(&self, event: &Event);
}

/// Returns whether the level at which [`trace`] logs this event is enabled. Does not call any subscriber.
pub(crate) fn may_be_traced(event: &Event) -> bool {
    let level = match event {
        Event::Renewed { .. } | Event::Asked { .. } => Level::TRACE,
        Event::Waiting { .. }
        | Event::Acquired { .. }
        | Event::Reshaped { .. }
        | Event::NotAcquired { .. }
        | Event::Released { .. } => Level::DEBUG,
        Event::Lost { .. } | Event::Deadlock { .. } => Level::ERROR,
        _ => Level::WARN,
    };
    level <= LevelFilter::current()
}

/// Logs an event to `tracing`.
pub(crate) fn trace(event: &Event) {
    match event {
        Event::Waiting { name, ahead } => tracing::debug!(%name, ahead, "waiting"),
        Event::Acquired { name, token, waited, .. } => {
            tracing::debug!(%name, %token, waited_ms = ms(waited), "acquired");
        }
        Event::Reshaped { name, token, share } => tracing::debug!(%name, %token, %share, "reshaped"),
        Event::NotAcquired { name, waited, error } => {
            tracing::debug!(%name, %error, waited_ms = ms(waited), "not acquired");
        }
        Event::Renewed { name, token, left, remaining } => {
            tracing::trace!(%name, %token, left_ms = ms(left), remaining_ms = ms(remaining), "renewed");
        }
        Event::RenewalFailed { name, token, error, remaining, .. } => {
            tracing::warn!(%name, %token, %error, remaining_ms = ms(remaining), "renewal failed, retrying");
        }
        Event::Endangered { name, token, remaining } => {
            tracing::warn!(%name, %token, remaining_ms = ms(remaining), "endangered");
        }
        Event::Lost { name, token, reason } => tracing::error!(%name, %token, %reason, "lost"),
        Event::Released { name, token, held, handed_on } => {
            tracing::debug!(%name, %token, held_ms = ms(held), handed_on, "released");
        }
        Event::ReleaseFailed { name, error } => tracing::warn!(%name, %error, "release failed, retrying"),
        Event::WaitsForItself { name, token, held } => tracing::warn!(
            %name, %token, held_ms = ms(held),
            "this task is waiting for a lock that it acquired itself, and will wait forever unless the \
             lease was moved to another task; reuse the lease, or acquire the lock in a scope"
        ),
        Event::Deadlock { circle } => {
            let circle = circle.iter().map(Stuck::to_string).collect::<Vec<_>>().join("; ");
            tracing::error!(
                circle,
                "deadlock: acquire the locks in the same order everywhere, acquire them all at once, or \
                 wait with a timeout"
            );
        }
        Event::WithoutStore { name, error, instead: Some(store) } => {
            tracing::warn!(%name, %error, store, "the store is unavailable: trying the fallback store");
        }
        Event::WithoutStore { name, error, instead: None } => {
            tracing::warn!(%name, %error, "the store is unavailable: continuing WITHOUT a lease");
        }
        Event::OptionsIgnored { name, options } => tracing::warn!(
            %name, options = options.join(", "),
            "the scope already holds this lock, so these options are ignored; set them on its first acquire"
        ),
        Event::Asked { op, name, took, error } => {
            let (name, error) = (name.as_ref().map(LockName::as_str), error.as_ref().map(Error::to_string));
            tracing::trace!(%op, name, took_us = micros(took), error, "asked");
        }
    }
}

/// Creates the span of an acquire, from the first poll to the result.
pub(crate) fn acquire_span(client: &Client, terms: &Terms, wait: Option<Duration>) -> Span {
    tracing::info_span!(
        "leasehold.acquire",
        store = client.scheme(),
        name = %terms.name,
        ttl_ms = ms(&terms.ttl),
        wait_ms = wait.as_ref().map(ms),
        outcome = field::Empty,
        token = field::Empty,
    )
}

/// Records the outcome of an acquire on its span.
pub(crate) fn record_acquire(span: &Span, answer: &Result<Arc<Hold>>) {
    if span.is_disabled() {
        return;
    }
    match answer {
        Ok(hold) => span.record("token", hold.token().get()).record("outcome", "granted"),
        Err(error) => span.record("outcome", outcome(error)),
    };
}

/// Creates the span of a lease, from the grant to its end.
pub(crate) fn lease_span(hold: &Hold) -> Span {
    tracing::info_span!("leasehold.lease", name = %hold.name, token = hold.token().get(), ended = field::Empty)
}

/// Records how a lease ended on its span.
pub(crate) fn record_end(span: &Span, hold: &Hold, by_hand: bool) {
    if span.is_disabled() {
        return;
    }
    let ended = match hold.reason() {
        Some(LostReason::Released) | None if by_hand => "released",
        Some(LostReason::Released) | None => "dropped",
        Some(_) => "lost",
    };
    span.record("ended", ended);
}

/// Creates the span for work that runs under a lease.
pub(crate) fn run_span(name: &LockName, token: Token) -> Span {
    tracing::info_span!("leasehold.run", %name, token = token.get())
}

/// Returns the `outcome` label of a failed acquire.
pub(crate) fn outcome(error: &Error) -> &'static str {
    match error {
        Error::Busy(_) => "busy",
        Error::TimedOut { .. } => "timed_out",
        _ => "failed",
    }
}

fn ms(duration: &Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn micros(duration: &Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
