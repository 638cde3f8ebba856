//! Claims several locks atomically, in one transaction that writes all keys or none.

use std::collections::HashSet;
use std::time::Duration;

use leasehold_core::{
    BatchResult, Claim, Error, Grant, Op, Rejection, Result as StoreResult, State, StoreErrorKind, Verdict,
    Watch, admit, fault,
};

use crate::after::still_open;
use crate::claims::{Stating, remembered, stands};
use crate::client::{Leased, absent, counts, created_at, none_since, puts};
use crate::fail::{Fail, Result};
use crate::line::{View, looks, token};
use crate::proto::{Compare, TxnRequest};
use crate::store::{EtcdStore, Shared};
use crate::value::Value;
use crate::wake::Turn;

const ROUNDS: usize = 8;
/// The maximum number of locks. Each needs two reads, two conditions and two writes, and by default etcd
/// allows 128 of each.
const MOST: usize = 64;

/// The state of one claim before the write.
enum Stage {
    /// The claim already holds the lock.
    Holds { created: i64, left: Duration },
    /// The claim is queued and can be admitted.
    Stands { created: i64 },
    /// The claim is not queued and can be admitted.
    Free,
}

impl EtcdStore {
    pub(crate) async fn stand_all(&self, claims: &[Claim]) -> StoreResult<BatchResult> {
        let mut names = HashSet::new();
        if let Some(twice) = claims.iter().find(|claim| !names.insert(&claim.name)) {
            return Err(Rejection::NamedTwice.into_error(&self.0.settings.label, twice));
        }
        if claims.is_empty() {
            return Ok(BatchResult::All(Vec::new()));
        }
        if claims.len() > MOST {
            let what = format!("claiming more than {MOST} names in one step");
            return Err(leasehold_core::Unsupported::new(what).help("claim fewer names at once").into());
        }
        let fails = self.failed(Op::Claim, None);
        for _ in 0..ROUNDS {
            if let Some(together) = self.round(claims).await? {
                return Ok(together);
            }
        }
        Err(fails(Fail::new(StoreErrorKind::Unavailable, "the queues changed on every attempt")))
    }

    /// Makes one attempt. Returns `None` if a queue changed concurrently.
    async fn round(&self, claims: &[Claim]) -> StoreResult<Option<BatchResult>> {
        let fails = self.failed(Op::Claim, None);
        let ons: Vec<Stating<'_>> = claims.iter().map(|claim| Stating::new(self, claim)).collect();
        let success = ons.iter().flat_map(|on| looks(&on.keys, &on.own.spent)).collect();
        let read = self.0.link.txn(TxnRequest { success, ..TxnRequest::default() }).await;
        let mut done = read.map_err(&fails)?;
        let (mut stages, mut open) = (Vec::new(), Vec::new());
        for (index, on) in ons.iter().enumerate() {
            let view = View::parse(&on.keys, &mut done).map_err(&fails)?;
            match self.stage(on, &view).await.map_err(&fails)? {
                Ok(Ok(stage)) => {
                    open.push(still_open(&on.keys, &view));
                    stages.push((stage, view.revision));
                }
                Ok(Err(state)) => {
                    let (watch, claim) = (Watch::Turn(on.claim.id), on.claim);
                    let ahead = view.members.len();
                    self.0.wakes.expect(&on.keys.line, claim.id, Turn::new(&view, None, ahead, claim.share));
                    return Ok(Some(BatchResult::None { index, standing: stands(state, watch) }));
                }
                Err(overruled) => return Err(self.overrules(overruled, on.claim)),
            }
        }
        self.write(&ons, &stages, &open).await.map_err(&fails)
    }

    fn overrules(&self, overruled: Rejection, claim: &Claim) -> Error {
        overruled.into_error(&self.0.settings.label, claim)
    }

    /// Returns the state of one claim, or the reason why it cannot be granted now.
    async fn stage(&self, on: &Stating<'_>, view: &View) -> Result<Result<Result<Stage, State>, Rejection>> {
        let Stating { claim, own, .. } = on;
        let (ahead, stage) = match view.mine(own, claim.id)? {
            Some((_, member, value)) if value.holds() => {
                let known = self.0.holds.granted(claim.id).map(|granted| granted.until.since(on.asked));
                let left = match known.filter(|left| !left.is_zero()) {
                    None => self.remains(own, member.lease, member.created).await?,
                    left => left,
                };
                let Some(left) = left else { return Ok(Ok(Err(State::Spent))) };
                return Ok(Ok(Ok(Stage::Holds { created: member.created, left })));
            }
            Some((index, member, value)) => {
                if value.share != claim.share {
                    return Ok(Err(Rejection::OtherShare { stands: value.share }));
                }
                (index, Stage::Stands { created: member.created })
            }
            None if view.spent => return Ok(Ok(Err(State::Spent))),
            None => (view.members.len(), Stage::Free),
        };
        if let Some(overruled) = view.disagrees(ahead, claim.share) {
            return Ok(Err(overruled));
        }
        if let Some(closure) = self.closure(view).await? {
            return Ok(Ok(Err(State::Closed(closure))));
        }
        if admit(&view.shares(ahead), claim.share) != Verdict::Admit {
            let ahead = u32::try_from(ahead).ok();
            return Ok(Ok(Err(State::Waiting { ahead, retry_after: None })));
        }
        Ok(Ok(Ok(stage)))
    }

    async fn write(
        &self,
        ons: &[Stating<'_>],
        stages: &[(Stage, i64)],
        open: &[Vec<Compare>],
    ) -> Result<Option<BatchResult>> {
        let Shared { link, holds, spent, clock, .. } = &*self.0;
        let fresh = |stage: &Stage| !matches!(stage, Stage::Holds { .. });
        let grants = ons.iter().zip(stages).map(|(on, (stage, _))| async move {
            if !fresh(stage) {
                return Ok(None);
            }
            holds.note(on.claim.id, |hold| hold.lease = true);
            link.grant(on.own.lease, on.claim.ttl).await.map(Some)
        });
        let grants = futures_util::future::join_all(grants).await.into_iter().collect::<Result<Vec<_>>>()?;
        let longest = ons.iter().map(|on| on.claim.ttl).max().unwrap_or_default();
        let mark = spent.lease(link, clock, remembered(longest)).await?;
        let (mut compare, mut success) = (Vec::new(), Vec::new());
        for (((on, (stage, revision)), granted), open) in ons.iter().zip(stages).zip(&grants).zip(open) {
            let Stating { claim, keys, own, .. } = on;
            match stage {
                Stage::Holds { created, .. } => {
                    compare.push(created_at(&own.key, *created));
                    continue;
                }
                Stage::Stands { created } => {
                    compare.extend([created_at(&own.key, *created), absent(&own.spent)]);
                    compare.extend(open.clone());
                }
                // The view had neither this claim's key nor a cooldown, and no key has been created since.
                Stage::Free => {
                    compare.extend([absent(&own.spent), none_since(&keys.line, &keys.end, *revision)]);
                    // The condition above already covers the first one in `open`.
                    compare.extend(open.iter().skip(1).cloned());
                }
            }
            let value = Value::waiting(claim).granted().to_bytes();
            success.extend([puts(&own.key, value, own.lease), puts(&own.spent, Vec::new(), mark)]);
            let ttl = granted.map_or(claim.ttl, |leased: Leased| leased.ttl);
            success.extend(self.leaves(claim, keys, own, own.lease, ttl).await?.puts);
        }
        let txn = TxnRequest { compare, success, ..TxnRequest::default() };
        let Some(done) = spent.txn(link, txn).await? else { return Ok(None) };
        if !done.succeeded {
            for (on, (stage, _)) in ons.iter().zip(stages) {
                if fresh(stage) && !fault!("etcd_lease_stays") {
                    link.revoke(on.own.lease).await?;
                    self.revoke_after(&on.own, on.claim.id).await?;
                }
            }
            return Ok(None);
        }
        let mut standings = Vec::new();
        for ((on, (stage, _)), granted) in ons.iter().zip(stages).zip(grants) {
            let claim = on.claim;
            let grant = match (stage, granted) {
                (Stage::Holds { created, left }, _) => {
                    let Some(token) = token(*created) else {
                        return Err(Fail::garbled("a revision is not a valid token"));
                    };
                    Grant { token, tokens: 1, ttl: *left }
                }
                (Stage::Stands { created }, Some(leased)) => {
                    let Some(ttl) = self.lasts(on, leased, *created, done.term).await? else {
                        return Ok(None);
                    };
                    link.revoke(on.own.place).await?;
                    let grant = self.granted(on, *created, ttl, true, Value::waiting(claim).granted())?;
                    // The grant already has a lease with the full TTL.
                    holds.note(claim.id, |hold| hold.granted.iter_mut().for_each(|got| got.short = false));
                    grant
                }
                (_, Some(leased)) => {
                    let lasts = self.lasts(on, leased, done.revision, done.term).await?;
                    let Some(ttl) = lasts else { return Ok(None) };
                    self.granted(on, done.revision, ttl, false, Value::waiting(claim).granted())?
                }
                (_, None) => return Err(Fail::garbled("a lease was not granted")),
            };
            standings.push(stands(State::Granted(grant), Watch::Hold(claim.id)));
        }
        Ok(Some(BatchResult::All(standings)))
    }

    /// Returns the TTL of a new grant, confirming its lease first if necessary.
    async fn lasts(
        &self,
        on: &Stating<'_>,
        leased: Leased,
        created: i64,
        term: u64,
    ) -> Result<Option<Duration>> {
        if counts(leased.term, term) {
            return Ok(Some(leased.ttl));
        }
        self.prove(&on.own, on.own.lease, created).await
    }
}
