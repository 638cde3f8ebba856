//! Lock events. Logs, metrics, CLI messages and dashboards are all built on them.

use std::fmt;
use std::time::Duration;

use leasehold_core::{Error, LockMode, LockName, LostReason, Op, Token};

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
    /// The holder seems to be dead, and the store cannot expire its lease (Kubernetes). The acquire takes the lock over
    /// unless the holder renews first. Reported again only after a renewal or a change of holder.
    AwaitingTakeover {
        /// The lock.
        name: LockName,
        /// How much longer the client must watch the lease.
        left: Duration,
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
    Converted {
        /// The lock.
        name: LockName,
        /// The current fencing token. An upgrade issues a new one.
        token: Token,
        /// The new lock mode.
        lock_mode: LockMode,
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
        circle: Vec<DeadlockedWaiter>,
    },
    /// The store was unreachable, so the lock failed open ([`Lock::fail_open`](crate::Lock::fail_open)) or
    /// fell back to another store ([`Lock::or_else`](crate::Lock::or_else)).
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
    Request {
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
pub struct DeadlockedWaiter {
    /// A description of the waiter, such as `scope request-8c1f` or `run of account:17`.
    pub who: String,
    /// The lock that it holds and the previous member waits for.
    pub holds: LockName,
    /// The lock that it waits for.
    pub waits_for: LockName,
}

impl fmt::Display for DeadlockedWaiter {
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
