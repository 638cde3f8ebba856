//! Claims: read the queue, apply the admission rule, and write on the condition that what was read is still
//! true.

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Cooldown, Grant, QueuePolicy as Patience, Rejection, SHORT_GRANT,
    State, StoreErrorKind, TOMBSTONE_TTL, Verdict, WAITER_TTL, Watch, admit, fault,
};

use crate::after::still_open;
use crate::client::{Leased, absent, counts, created_at, none_since, puts, takes};
use crate::fail::{Fail, Result, What};
use crate::holds::{Granted, Placed};
use crate::keys::{Keys, Own};
use crate::line::{View, looks, token};
use crate::proto::{Compare, RequestOp, TxnRequest};
use crate::store::{EtcdStore, Shared};
use crate::value::Value;
use crate::wake::Turn;

/// How many times a claim is evaluated again after concurrent changes to the queue. Queued claims cannot be
/// overtaken, so only a non-waiting claim under heavy contention can reach this limit.
const ROUNDS: usize = 16;
/// How many times to try confirming a lease when the leader changes in between.
pub(crate) const PROOFS: usize = 3;

/// The context of a claim request in progress.
pub(crate) struct Stating<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) keys: Keys,
    pub(crate) own: Own,
    /// The time just before the first request was sent.
    pub(crate) asked: BootTime,
    /// The highest revision seen at that time.
    pub(crate) seen: i64,
    /// The lifetime that a waiter on a slow link asks for its queue entry; zero on a fast link.
    pub(crate) allowance: Duration,
}

impl<'a> Stating<'a> {
    pub(crate) fn new(store: &EtcdStore, claim: &'a Claim) -> Self {
        let keys = store.keys(&claim.name);
        let own = keys.own(claim.id);
        let Shared { clock, link, .. } = &*store.0;
        Self { claim, keys, own, asked: clock.now(), seen: link.highest(), allowance: Duration::ZERO }
    }

    fn waits(&self) -> ClaimStatus {
        stands(State::Waiting { ahead: None, retry_after: None }, Watch::Turn(self.claim.id))
    }
}

pub(crate) fn stands(state: State, watch: Watch) -> ClaimStatus {
    ClaimStatus { state, cursor: watch.cursor(), server_time: None }
}

/// Returns how long the tombstone of a lease with this TTL must last, which is well beyond the lease's
/// expiry.
pub(crate) fn remembered(ttl: Duration) -> Duration {
    ttl.max(WAITER_TTL) + TOMBSTONE_TTL
}

impl EtcdStore {
    /// Submits or resubmits a claim and returns its status.
    pub(crate) async fn stand(
        &self,
        claim: &Claim,
        allowance: Duration,
    ) -> Result<Result<ClaimStatus, Rejection>> {
        let on = Stating { allowance, ..Stating::new(self, claim) };
        let Shared { link, holds, .. } = &*self.0;
        let known = holds.get(claim.id);
        // Resubmitting a claim refreshes its queue entry.
        let mut fresh: Option<Leased> = None;
        let mut view = match self.shortcut(&on, known.as_ref()).await? {
            Some(Next::Stands(standing)) => return Ok(Ok(standing)),
            Some(Next::Again(Some(view))) => view,
            _ if known.as_ref().is_some_and(|hold| hold.place && hold.granted.is_none()) => {
                let (kept, view) = tokio::join!(link.keep_alive(on.own.place), self.view(&on.keys, &on.own));
                fresh = kept?;
                view?
            }
            _ => self.view(&on.keys, &on.own).await?,
        };
        if known.is_none() {
            self.found(&view);
        }
        for _ in 0..ROUNDS {
            let mine = view.mine(&on.own, claim.id)?;
            let (ahead, stood) = match mine {
                Some((_, member, value)) if value.holds() && value.share == claim.share => {
                    return Ok(Ok(self.repeat(&on, member.lease, member.created).await?));
                }
                Some((index, member, value)) => {
                    if value.share != claim.share {
                        return Ok(Err(Rejection::OtherShare { stands: value.share }));
                    }
                    if fresh.is_none() {
                        fresh = link.keep_alive(on.own.place).await?;
                        if fresh.is_none() {
                            view = self.view(&on.keys, &on.own).await?;
                            continue;
                        }
                    }
                    (index, Some(member.created))
                }
                None if view.spent => return Ok(Ok(stands(State::Spent, Watch::Turn(claim.id)))),
                None => (view.members.len(), None),
            };
            if let Some(overruled) = view.disagrees(ahead, claim.share) {
                if stood.is_some() {
                    // The conflicting claim arrived just before this one. A rejected claim must not stay in
                    // the queue.
                    self.withdraw(&on).await?;
                }
                return Ok(Err(overruled));
            }
            let admitted = admit(&view.shares(ahead), claim.share) == Verdict::Admit;
            let next = match stood {
                Some(created) if admitted && view.is_open() => {
                    self.confirm(&on, &view, None, created, fresh.and_then(|leased| leased.term)).await?
                }
                None if admitted && view.is_open() => self.take(&on, &view).await?,
                None if claim.turn != Patience::Now => self.join(&on, &mut fresh).await?,
                _ => {
                    if let Some((created, Leased { term, .. })) = stood.zip(fresh) {
                        holds.place(
                            claim.id,
                            Placed { share: claim.share, created, refreshed: on.asked, term },
                        );
                    }
                    return Ok(Ok(self.wait(&on, &view, stood.is_some(), ahead).await?));
                }
            };
            match next {
                Next::Stands(standing) => return Ok(Ok(standing)),
                Next::Again(Some(next)) => view = next,
                Next::Again(None) => {
                    fresh = None;
                    view = self.view(&on.keys, &on.own).await?;
                }
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
    }

    /// Registers a waiter and returns its status: waiting or in cooldown.
    async fn wait(
        &self,
        on: &Stating<'_>,
        view: &View,
        stands_there: bool,
        ahead: usize,
    ) -> Result<ClaimStatus> {
        let Stating { claim, keys, own, .. } = on;
        let key = stands_there.then(|| own.key.clone());
        self.0.wakes.expect(&keys.line, claim.id, Turn::new(view, key, ahead, claim.share));
        let state = match self.closure(view).await? {
            Some(closure) => State::Closed(closure),
            None => State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after: None },
        };
        Ok(ClaimStatus { state, ..on.waits() })
    }

    /// Adds the claim to the queue and returns the resulting view.
    async fn join(&self, on: &Stating<'_>, fresh: &mut Option<Leased>) -> Result<Next> {
        let Stating { claim, keys, own, .. } = on;
        let Shared { link, holds, .. } = &*self.0;
        // Record the lease before creating it, so that it is revoked even if the caller is cancelled.
        holds.note(claim.id, |hold| hold.place = true);
        let leased = link.grant(own.place, WAITER_TTL.max(on.allowance)).await?;
        let looks = looks(keys, &own.spent);
        let put = puts(&own.key, Value::waiting(claim).to_bytes(), leased.id);
        let txn = TxnRequest {
            compare: vec![absent(&own.key), absent(&own.spent)],
            success: std::iter::once(put).chain(looks.clone()).collect(),
            failure: looks,
        };
        let mut done = match link.txn(txn).await {
            Ok(done) => done,
            Err(fail) if fail.what() == What::NoLease => return Ok(Next::Again(None)),
            Err(fail) => return Err(fail),
        };
        if done.succeeded {
            done.skip();
        }
        *fresh = Some(leased);
        View::parse(keys, &mut done).map(|view| Next::Again(Some(view)))
    }

    /// Acquires a free lock, on the condition that no key has been added since `view` was read. Removed keys
    /// do not matter, because they cannot make the lock unavailable.
    async fn take(&self, on: &Stating<'_>, view: &View) -> Result<Next> {
        let Stating { claim, own, .. } = on;
        let Shared { link, holds, spent, clock, .. } = &*self.0;
        holds.note(claim.id, |hold| hold.lease = true);
        // The tombstone lease is cached for later claims. A client's first claim requests both leases
        // concurrently.
        let (leased, spent) =
            tokio::join!(link.grant(own.lease, claim.ttl), spent.lease(link, clock, remembered(claim.ttl)));
        let (leased, _) = (leased?, spent?);
        self.take_under(on, view, leased).await
    }

    /// Like `take`, with the etcd lease already granted.
    pub(crate) async fn take_under(&self, on: &Stating<'_>, view: &View, leased: Leased) -> Result<Next> {
        let Stating { claim, keys, own, .. } = on;
        let Shared { link, holds, spent, clock, .. } = &*self.0;
        let Leased { id: lease, mut ttl, term, .. } = leased;
        let spent = spent.lease(link, clock, remembered(claim.ttl)).await?;
        let after = self.leaves(claim, keys, own, lease, ttl).await?;
        let value = Value::waiting(claim).granted();
        let txn = TxnRequest {
            compare: [
                // The view had neither this claim's key nor a cooldown, and no key has been created since.
                none_since(&keys.line, &keys.end, view.revision),
                absent(&own.spent),
            ]
            .into_iter()
            .chain(view.lives())
            .collect(),
            success: [puts(&own.key, value.to_bytes(), lease), puts(&own.spent, Vec::new(), spent)]
                .into_iter()
                .chain(after.puts)
                .collect(),
            failure: looks(keys, &own.spent),
        };
        let Some(mut done) = self.0.spent.txn(link, txn).await? else { return Ok(Next::Again(None)) };
        if done.succeeded {
            if !counts(term, done.term) {
                let Some(proved) = self.prove(own, own.lease, done.revision).await? else {
                    return Ok(Next::Again(None));
                };
                ttl = proved;
            }
            let granted = self.granted(on, done.revision, ttl, false, value)?;
            return Ok(Next::Stands(stands(State::Granted(granted), Watch::Hold(claim.id))));
        }
        let view = View::parse(keys, &mut done)?;
        if view.mine(own, claim.id)?.is_none() {
            // The lease is unused: a non-waiting claim ends here, and a queue entry uses a different lease.
            link.revoke(own.lease).await?;
            self.revoke_after(own, claim.id).await?;
            holds.note(claim.id, |hold| hold.lease = false);
        }
        Ok(Next::Again(Some(view)))
    }

    /// Acquires the lock for a waiter whose turn has come, on the condition that its queue entry still
    /// exists. Having no claim ahead is not enough, because its own key may have expired. `unseen` is an
    /// extra condition for state that was assumed instead of read.
    pub(crate) async fn confirm(
        &self,
        on: &Stating<'_>,
        view: &View,
        unseen: Option<Compare>,
        created: i64,
        term: Option<u64>,
    ) -> Result<Next> {
        let Stating { claim, keys, own, .. } = on;
        let Shared { link, holds, spent, clock, .. } = &*self.0;
        let value = Value::waiting(claim).granted();
        if fault!("etcd_turn_not_confirmed") {
            let granted = self.granted(on, created, SHORT_GRANT, true, value)?;
            return Ok(Next::Stands(stands(State::Granted(granted), Watch::Hold(claim.id))));
        }
        // The waiter may die right after its grant, so it keeps the short lease until its first renewal. On a
        // slow link that lease would expire before the renewal, so the grant gets the full TTL at once.
        let short = on.allowance.is_zero();
        let full = async {
            if short {
                return Ok(None);
            }
            holds.note(claim.id, |hold| hold.lease = true);
            link.grant(own.lease, claim.ttl).await.map(Some)
        };
        let (spent, full) = tokio::join!(spent.lease(link, clock, remembered(claim.ttl)), full);
        let spent = spent?;
        let (lease, ttl, term) =
            full?.map_or((own.place, WAITER_TTL, term), |full| (full.id, full.ttl, full.term));
        let after = self.leaves(claim, keys, own, lease, ttl).await?;
        let mut compare = vec![created_at(&own.key, created), absent(&own.spent)];
        compare.extend(still_open(keys, view).into_iter().chain(unseen));
        let mut success = vec![puts(&own.key, value.to_bytes(), lease), puts(&own.spent, Vec::new(), spent)];
        success.extend(after.puts);
        let txn = TxnRequest { compare, success, failure: looks(keys, &own.spent) };
        let Some(mut done) = self.0.spent.txn(link, txn).await? else { return Ok(Next::Again(None)) };
        if done.succeeded {
            // The lease was refreshed after the request started, so the TTL can count from that start.
            if !counts(term, done.term) && self.prove(own, lease, created).await?.is_none() {
                return Ok(Next::Again(None));
            }
            let ttl = if short { SHORT_GRANT.min(claim.ttl.max(Duration::from_millis(1))) } else { ttl };
            let granted = self.granted(on, created, ttl, true, value)?;
            holds.note(claim.id, |hold| hold.granted.iter_mut().for_each(|granted| granted.short = short));
            return Ok(Next::Stands(stands(State::Granted(granted), Watch::Hold(claim.id))));
        }
        View::parse(keys, &mut done).map(|view| Next::Again(Some(view)))
    }

    /// Refreshes an etcd lease and confirms it with a transaction in the same Raft term. Returns its TTL, or
    /// `None` if the key is gone.
    pub(crate) async fn prove(&self, own: &Own, lease: i64, created: i64) -> Result<Option<Duration>> {
        for _ in 0..PROOFS {
            let Some(kept) = self.0.link.keep_alive(lease).await? else { return Ok(None) };
            let compare = vec![created_at(&own.key, created)];
            let txn = TxnRequest { compare, success: writes_nothing(own), ..TxnRequest::default() };
            let done = self.0.link.txn(txn).await?;
            if !done.succeeded {
                return Ok(None);
            }
            if counts(kept.term, done.term) {
                return Ok(Some(kept.ttl));
            }
        }
        Err(unproved())
    }

    /// Records a grant. Fails if the cluster's revision has gone backwards.
    pub(crate) fn granted(
        &self,
        on: &Stating<'_>,
        created: i64,
        ttl: Duration,
        short: bool,
        value: Value,
    ) -> Result<Grant> {
        let Stating { claim, keys, own, asked, seen, .. } = on;
        let Shared { link, holds, wakes, .. } = &*self.0;
        // A waiter's token can legitimately be older than revisions seen since, so check the cluster's
        // revision instead.
        let back = if short { link.revision() < link.highest() } else { created <= *seen };
        let Some(token) = token(created).filter(|_| !back) else {
            return Err(Fail::new(
                StoreErrorKind::Protocol,
                format!(
                    "the cluster revision went back from {seen} to {created}: it was restored from a snapshot"
                ),
            )
            .help("tokens would decrease: stop the clients that use them, or restore with --bump-revision")
            .unknown());
        };
        let until = asked.after(ttl);
        let granted = Granted { created, since: *asked, until, short, value };
        holds.note(claim.id, |hold| hold.granted = Some(granted));
        wakes.forget(&keys.line, &own.key, claim.id);
        wakes.holds(&own.key);
        wakes.start(link);
        Ok(Grant { token, tokens: 1, ttl })
    }

    /// Repeats an existing grant with its remaining TTL.
    async fn repeat(&self, on: &Stating<'_>, lease: i64, created: i64) -> Result<ClaimStatus> {
        let Stating { claim, own, asked, .. } = on;
        let Shared { holds, .. } = &*self.0;
        let known = holds.granted(claim.id).map(|granted| (granted.created, granted.until.since(*asked)));
        let (created, ttl) = match known {
            // If the locally known deadline has passed, only another process can have renewed the lease, so
            // ask the cluster.
            Some((created, left)) if !left.is_zero() => (created, left),
            _ => match self.remains(own, lease, created).await? {
                Some(left) => (created, if lease == own.place { left.min(SHORT_GRANT) } else { left }),
                None => return Ok(stands(State::Spent, Watch::Turn(claim.id))),
            },
        };
        let Some(token) = token(created) else {
            return Err(Fail::garbled("a revision is not a valid token"));
        };
        let grant = Grant { token, tokens: 1, ttl };
        Ok(stands(State::Granted(grant), Watch::Hold(claim.id)))
    }

    /// Returns the confirmed remaining TTL, rounded down, of a lease that another process created or renewed.
    /// Returns `None` if no time remains.
    pub(crate) async fn remains(&self, own: &Own, lease: i64, created: i64) -> Result<Option<Duration>> {
        for _ in 0..PROOFS {
            let Some(left) = self.0.link.left(lease).await? else { return Ok(None) };
            let compare = vec![created_at(&own.key, created)];
            let txn = TxnRequest { compare, success: writes_nothing(own), ..TxnRequest::default() };
            let done = self.0.link.txn(txn).await?;
            if !done.succeeded || left.left == 0 {
                return Ok(None);
            }
            if counts(Some(left.term), done.term) {
                return Ok(Some(Duration::from_secs(left.left)));
            }
        }
        Err(unproved())
    }

    /// Removes the queue entry of a rejected claim.
    async fn withdraw(&self, on: &Stating<'_>) -> Result<()> {
        self.0.link.revoke(on.own.place).await?;
        self.0.holds.forget(on.claim.id);
        Ok(())
    }

    /// Returns the longest active cooldown.
    pub(crate) async fn closure(&self, view: &View) -> Result<Option<Cooldown>> {
        let lefts = self.lefts(view.shut.iter().map(|shut| shut.lease).collect()).await?;
        Ok(view.closure(|lease| lefts.get(&lease).copied()))
    }

    /// Revokes the deferred cooldown leases of a claim that was not granted.
    pub(crate) async fn revoke_after(&self, own: &Own, id: ClaimId) -> Result<()> {
        let Shared { link, holds, .. } = &*self.0;
        if holds.get(id).is_some_and(|hold| hold.after) {
            for lease in [own.after_place, own.after, own.least] {
                link.revoke(lease).await?;
            }
            holds.note(id, |hold| hold.after = false);
        }
        Ok(())
    }

    /// Revokes the holding and waiting leases that a claim may have created.
    pub(crate) async fn revoke(&self, own: &Own, id: ClaimId) {
        let Shared { link, holds, .. } = &*self.0;
        let (lease, place) = holds.get(id).map_or((true, true), |hold| (hold.lease, hold.place));
        holds.forget(id);
        if fault!("etcd_lease_stays") {
            return;
        }
        let lease = async { if lease { link.revoke(own.lease).await } else { Ok(()) } };
        let place = async { if place { link.revoke(own.place).await } else { Ok(()) } };
        // Errors can be ignored: the leases have no keys that could block a waiter, and they expire anyway.
        let _ = tokio::join!(lease, place);
    }
}

/// Returns a no-op write, which makes a transaction go through Raft. It deletes a key that never exists.
pub(crate) fn writes_nothing(own: &Own) -> Vec<RequestOp> {
    vec![takes(&[&own.spent[..], b"/"].concat())]
}

/// Returns the error for a lease that could not be confirmed because the leader kept changing.
pub(crate) fn unproved() -> Fail {
    Fail::new(StoreErrorKind::Unavailable, "the leader changed on every attempt").unknown()
}

/// The result of one step of a claim.
pub(crate) enum Next {
    /// The claim's status is known.
    Stands(ClaimStatus),
    /// Evaluate the claim again, with this view or a newly read one.
    Again(Option<View>),
}
