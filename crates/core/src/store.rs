//! The trait that every store implements. Its documentation is the store contract.

mod capabilities;
mod claim_kind;
mod combined;
mod data_loss;
mod direct;
mod doctor;
mod ledger;
mod record_scan;
mod sweeper;

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;

use crate::store_support::{claim_each, cursor_at, name_at, release_each};
use crate::{
    BatchResult, Claim, ClaimId, ClaimStatus, Cursor, Error, LivenessHandle, LockName, Op, Owner, Release,
    ReleaseMode, Renew, Renewal, Result, Snapshot, Unsupported,
};

pub use capabilities::{Capabilities, Expiry, Fencing, LockModeSupport, Queueing, Reach, TokenSource, Wake};
pub use claim_kind::ClaimKind;
pub use combined::{Combined, MarkerTransactions, Removal, UnlessMarked};
pub use data_loss::SuspectedLoss;
pub use direct::Direct;
pub use doctor::{Check, Doctor, Health};
pub use ledger::trial_marker;
pub use ledger::{Ledger, MAX_DURATION, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};
pub use record_scan::{RecordPage, RecordScan};
pub use sweeper::{Sweeper, Swept};

/// Receives one result of a batch, with the index of its request.
pub type OnResult<'a, T> = &'a (dyn Fn(usize, Result<T>) + Sync);

/// A back end that keeps claims and decides which of them hold a lock.
///
/// For each lock name, a store keeps a queue of claims in arrival order and grants leases by one admission
/// rule ([`admit`](crate::admit)).
///
/// # Contract
///
/// The conformance suite tests each clause, in cases that carry the clause's number.
///
/// 1. **Claims are idempotent by id.** Two claims with the same id are one claim. Repeating a waiting claim
///    returns its status and refreshes its queue entry. Repeating a held claim returns the same grant with
///    its remaining time, and does not extend it. A waiter whose entry is gone joins the end of the queue. An
///    id is granted at most once: a released or lost id gets [`State::Spent`](crate::State::Spent). (A store
///    may forget an id after [`TOMBSTONE_TTL`](crate::TOMBSTONE_TTL), plus the TTL if the claim was held; a
///    later repeat still gets a new grant with a higher token. A store that is made of several nodes also
///    reports a claim as spent if some nodes granted it and were then told to release it; the caller retries
///    with a new id. A store that reports no server time may renew a lease if it cannot tell whether the
///    lease has just ended.)
/// 2. **[`QueuePolicy::Now`](crate::QueuePolicy::Now) leaves nothing** in the store when it is not granted.
/// 3. **Exclusion.** Claims that the admission rule keeps apart are never both admitted, and a queued claim
///    is never overtaken by a later queued claim. ([`QueuePolicy::Any`](crate::QueuePolicy::Any) lets a new claim take a
///    *free* lock, but not ahead of a FIFO waiter or of one that has waited long.)
/// 4. **A lock's tokens increase strictly** with each grant, across release, expiry and an emptied queue. In
///    a store with a counter they also exceed [`Claim::seen`].
/// 5. **No wake-up is lost.** A change between a response and the start of the wait still ends the wait. A
///    waiter's cursor tracks whether it is that waiter's turn, not whether anything changed. A holder's
///    cursor fires only when its own claim is gone.
/// 6. **Waits end without a notification** when a blocking lease may have expired, because expiry is not
///    published.
/// 7. **[`Grant::ttl`](crate::Grant::ttl) counts from when the caller sent the request**, and may differ from
///    the requested TTL.
/// 8. **A renewal reports on the claim**, not just on its session. An error means the outcome is *unknown*;
///    only [`Renewal::Lost`] means the lease is lost. A renewal never creates a lease.
/// 9. **A queue entry lasts 2 s**, and its waiter refreshes it. An entry that is not refreshed is dropped,
///    whatever the claim's TTL. A grant to a claim that has waited is short (1.4 s) until it is renewed. Each
///    dead or frozen waiter therefore delays the others by at most 2 s. A waiter on a slow link may ask to
///    extend both times ([`ClaimKind::SlowLink`]). If it dies, it delays the
///    others by that allowance, or by its TTL on a store that has no other way to provide one. A waiter that has
///    just been woken may ask for a grant with the full TTL ([`ClaimKind::Woken`]). If it
///    dies while that request is in flight, it delays the others by its TTL, as any holder does.
/// 10. **Requests and responses carry durations, never instants.** Only the store's clock decides expiry.
///     In a store without a clock, a lease instead ends for each client once that client has seen it unrenewed for its
///     whole TTL, on its boot clock. A client that has not watched a seemingly dead holder for that long gets
///     [`State::Stale`](crate::State::Stale). A repeated claim renews the lease if its client cannot tell how much of it
///     is left. Wall clocks may date cooldowns and markers, but no single one ends a lease. A store that stamps its
///     writes with a coarse time may also end a lease once the TTL and a margin have passed since both that stamp and
///     the holder's own time of renewal, by both its clock and the client's. Two holders are then possible if both
///     times, or both clocks, are wrong by more than the margin.
/// 11. **Every future may be dropped at any await.** What it left in the store can be found and released by
///     id. Releasing an unknown id leaves a tombstone, so a claim that arrives after its own release is never
///     granted. A claim is not executed after its [`not_after`](Claim::not_after).
///     A store that only makes conditional writes cannot enforce that time. There, every release changes the lock's
///     version, so that a claim which is still in flight fails. It may then limit a lock's tombstones to the newest.
/// 12. **Only the owner renews or releases.** Both affect the claim with the given id and no other, whatever
///     has happened to that claim.
/// 13. **Cooldowns** ([`ReleaseMode::Closed`]) keep all claims out for their duration, and end automatically.
/// 14. **The claims on a name may have different limits.** Each is granted once it and the claims ahead of it fit the
///     smallest of their limits, so the permits that are held never exceed the limit of any holder. A higher limit
///     applies as soon as no holder or earlier waiter has a lower one, and the waiters that then fit are woken.
/// 15. **Reads have no side effects.** [`inspect`](Store::inspect) and [`list`](Store::list) leave no trace.
/// 16. **A batch is all or nothing.** [`claim_all`](Store::claim_all) either grants every claim atomically or
///     leaves nothing of any claim, not even a queue entry. Repeating it returns the same grants. Two claims
///     for the same name are rejected.
/// 17. **Resending a held claim with another share converts it**, under the same id and without releasing the
///     lock. A smaller share is granted immediately, with the same token. A larger share waits, ahead of
///     every waiter and new claim, until the other holders leave room and the lock is not in cooldown; it
///     gets a new token but no extra time. Resending the held share cancels a pending upgrade, and a try
///     leaves no pending upgrade. Only a share that excludes its own kind may grow, so two upgrades never
///     wait for each other; any other upgrade is rejected, as is a change of the limit. A request whose
///     [`Claim::mode_sequence`](crate::Claim::mode_sequence) is older than one already executed changes nothing. A claim
///     that does not hold the lock keeps the share that it was submitted with.
/// 18. **A lease can pass to another owner without the lock becoming free.** A claim that
///     [succeeds](crate::Claim::succeeds) a held claim, and has the same share, replaces it with a new token
///     and the full TTL. The old id is then spent, and any queue entry of the successor is removed. If the
///     old claim holds nothing, the result is [`State::Spent`](crate::State::Spent), permanently.
/// 19. **An unclean end may start a cooldown** ([`LockDelay`](crate::LockDelay)). This applies to a lease
///     that expired or whose holder died, never to one that was released or passed to another owner.
///     Inspection shows the cooldown, and waits notice its end, even before any new claim for the name
///     arrives.
/// 20. **A store may skip the tombstone of a claim that is sent only once.** The id of a claim from
///     [`claim_fresh`](Store::claim_fresh) may be granted again once its lease has ended, unless it was passed to
///     [`persist`](Store::persist) or [`release`](Store::release). After either, clauses 1 and 11 apply to it in
///     full, even if the first request is still in flight. All other clauses apply throughout.
///
/// # How it is called
///
/// Methods run concurrently on the engine's own thread, on a tokio runtime with timers and I/O. The engine
/// gives each call a deadline. The outcome of a dropped call is unknown.
#[async_trait]
pub trait Store: fmt::Debug + fmt::Display + Send + Sync + 'static {
    /// Returns what this store supports. The call is cheap, and the result never changes.
    fn capabilities(&self) -> Capabilities;

    /// Returns the URL option that limits the [capabilities](Self::capabilities), such as `layout=redisson`, so
    /// that errors can name it. The default is `None`.
    fn limiting_option(&self) -> Option<&str> {
        None
    }

    /// Returns the least TTL with which a running command survives a failover of this store's servers, if they have their
    /// default settings. `doctor` warns of a shorter TTL, and none is advised. The call is cheap, and its result may change
    /// once the store has seen its servers.
    ///
    /// The default is `None`, for a store that does not fail over by itself.
    fn failover_ttl(&self) -> Option<Duration> {
        None
    }

    /// Submits or repeats a claim in one step and returns its status. Never waits for another claim.
    ///
    /// # Errors
    ///
    /// The error says whether the claim may have been executed anyway
    /// ([`StoreError::effect`](crate::StoreError)).
    ///
    /// # Cancel safety
    ///
    /// The claim may be queued or held; [`release`](Self::release) it by its id.
    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus>;

    /// Submits independent claims whose ids have never been sent to the store. Names may repeat. Calls `on_result`
    /// once for each claim, as soon as its result is known, so that a slow name delays no other.
    ///
    /// Each result is that of an ordinary [`claim`](Self::claim), except that a grant may be cheaper (clause 20), and its lease
    /// may outlast its TTL by up to a second until it is renewed or persisted. A claim that is not granted is an
    /// ordinary claim from then on. The default calls `claim` for all of them concurrently.
    ///
    /// # Cancel safety
    ///
    /// Each claim without a result may be queued or held. [`release`](Self::release) it, or
    /// [`persist`](Self::persist) it and repeat it with `claim`. The same applies after an error.
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        claim_each(self, claims, on_result).await;
    }

    /// Turns a claim from [`claim_fresh`](Self::claim_fresh) into an ordinary one. Call it before the id is sent
    /// again with `claim` or given to another process. A held lease stays held, with its token and at least its
    /// remaining TTL. Any other claim may become spent. It may be repeated, and does no harm to an ordinary claim.
    /// The default does nothing.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be reached. The id must not be sent again until a call succeeds.
    ///
    /// # Cancel safety
    ///
    /// As for an error.
    async fn persist(&self, claim: &Claim) -> Result<()> {
        let _ = claim;
        Ok(())
    }

    /// Submits claims for several different names atomically. Either all are granted, or none is and nothing
    /// is left in the store, whatever their [queue policy](Claim::queue_policy). The caller can wait on the cursor of the
    /// claim that was blocked. An empty batch succeeds.
    ///
    /// # Errors
    ///
    /// As [`claim`](Self::claim). Also fails if two claims have the same name. A store that cannot claim
    /// these names atomically returns an unsupported error.
    ///
    /// # Cancel safety
    ///
    /// Each claim may be held; [`release`](Self::release) them by their ids.
    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult>;

    /// Waits until the status or snapshot that came with `since` may be out of date. May return early, but
    /// never late.
    ///
    /// # Errors
    ///
    /// Fails if the store can no longer deliver notifications. Repeating the request is always safe.
    ///
    /// # Cancel safety
    ///
    /// No change is missed: a new call with the same cursor sees the same change.
    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()>;

    /// Renews held claims. Returns one result per claim, in the same order.
    ///
    /// Renewals should not queue behind a backlog of claims, and one that is blocked should not delay the others.
    ///
    /// # Errors
    ///
    /// An error means that the outcome for that claim is *unknown*, not that its lease is lost.
    ///
    /// # Cancel safety
    ///
    /// Each claim may or may not have been renewed.
    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>>;

    /// Releases a lease or removes a queue entry.
    ///
    /// # Errors
    ///
    /// Retry if the outcome is unknown: releasing is idempotent.
    ///
    /// # Cancel safety
    ///
    /// The claim may or may not have been released; call again.
    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release>;

    /// Releases leases without a cooldown. Each was granted by [`claim_fresh`](Self::claim_fresh), and its id has
    /// since been used only for renewals, so no copy of its claim is in flight and it needs no tombstone. Calls
    /// `on_result` once for each lease, as soon as its result is known. The default calls
    /// [`release`](Self::release) for all of them concurrently.
    ///
    /// # Cancel safety
    ///
    /// Each lease without a result may or may not have been released; call `release`. The same applies after an
    /// error.
    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        release_each(self, leases, on_result).await;
    }

    /// Returns the connections that callers may use from their own threads, if the store has any. The default is `None`.
    fn direct(&self) -> Option<&dyn Direct> {
        None
    }

    /// Ends the cooldown of a name early and wakes its waiters, if `by` started it (compared by
    /// [`Owner::id`]). Returns whether a cooldown ended. Holders and waiters are not touched.
    ///
    /// # Errors
    ///
    /// When the store cannot be reached. The default returns [`Error::Unsupported`](crate::Error::Unsupported).
    ///
    /// # Cancel safety
    ///
    /// The cooldown may or may not have ended; calling again is harmless.
    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let _ = (name, by);
        Err(Unsupported::new("ending a cooldown early").into())
    }

    /// Returns the holders, waiters and cooldown of one lock.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn inspect(&self, name: &LockName) -> Result<Snapshot>;

    /// Lists the names that start with `prefix` and have a holder, a waiter or a cooldown. Returns at most
    /// 1,000 names that follow `after`, in byte order. An empty page marks the end.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>>;

    /// Performs one step of a listing, short enough for one timeout. Returns some of the names that
    /// [`list`](Self::list) would, and the cursor for the next step, or `None` after the last. Names come in any order
    /// and may repeat, and a step may find none. The default returns a page of `list`.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried. The step can be repeated.
    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        let page = self.list(prefix, from.and_then(name_at).as_ref()).await?;
        let next = page.last().map(cursor_at);
        Ok((page, next))
    }

    /// Duplicates the liveness file descriptor, through which the kernel shows other clients that this one is
    /// alive. Returns `None` if the store has none.
    ///
    /// While any copy of it is open, in any process, leases claimed as [`anchored`](Claim::anchored) outlast
    /// their TTL. A child process does not inherit it unless the caller changes that. On Windows it is a handle.
    ///
    /// # Errors
    ///
    /// Fails if the descriptor cannot be duplicated.
    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>>;

    /// How much longer than the client's timeout a call may take because the link is slow; see
    /// [`RoundTrip`](crate::RoundTrip). The engine asks when the timeout has passed. The default is zero.
    fn extra_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Explains why the store is not responding, if it knows. The engine reports this in place of a plain timeout.
    ///
    /// The error may have a known outcome only if the call has had no effect and will have none once it is dropped, as
    /// before the first connection. The engine then withdraws nothing.
    fn timeout_error(&self, _op: Op, _name: Option<&LockName>) -> Option<Error> {
        None
    }

    /// Returns the store's ledger of markers and history records, if it supports one.
    fn ledger(&self) -> Option<&dyn Ledger>;

    /// Returns the requests that concern both a lock and its marker, if the store has any. The default is `None`, and
    /// the library then makes separate requests.
    fn combined(&self) -> Option<&dyn Combined> {
        None
    }

    /// Waits until the store suspects that it has lost unexpired leases. The engine then renews them
    /// immediately instead of on schedule, and after [`SuspectedLoss::Replaced`] also warns their holders.
    ///
    /// Never returns if the store cannot detect such a loss or cannot suffer one. The default never returns.
    ///
    /// # Cancel safety
    ///
    /// A suspicion that arises between calls is reported to the next call.
    async fn suspected_loss(&self) -> SuspectedLoss {
        std::future::pending().await
    }

    /// Returns the store's diagnostics. The default is `None`: locking does not need them.
    fn doctor(&self) -> Option<&dyn Doctor> {
        None
    }

    /// Closes connections and files, and waits until they are closed. Does not release leases.
    ///
    /// # Errors
    ///
    /// Fails if closing fails. The caller can only report this.
    async fn close(&self) -> Result<()>;
}
