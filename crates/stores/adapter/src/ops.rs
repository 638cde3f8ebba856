//! The operations on locks. Each applies core's queue to one document.

pub(crate) mod list;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    Claim, ClaimId, ClaimKind, ClaimStatus, LockName, Op, Owner, QueuePolicy, Release, ReleaseMode, Renew,
    Renewal, Result, ServerTime, State,
};

use crate::backend::{Backend, Key, Kind, Timing, Write};
use crate::conn::Lane;
use crate::schema::lock::Lock;
use crate::schema::{self, micros};
use crate::state::conflicts::{Contender, Writer};
use crate::state::observed::Evidence;
use crate::state::view::View;
use crate::state::{Client, Source, Step};
use crate::watch;

/// The circumstances of a change, which complete its results.
#[derive(Debug, Clone, Copy)]
struct Receipt {
    server_time: Option<ServerTime>,
    /// How much shorter new leases are, because the store's clock was ahead of the client's estimate.
    shortfall: Duration,
}

/// How a change is stored. A batch takes the greatest of its requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// Only this waiter's entry has to last longer.
    Refresh(ClaimId),
    /// The write that adds a waiter.
    Join,
    /// A waiter's write, if the queue has changed.
    Wait,
    /// A waiter's write, in any case.
    Withdraw,
    /// A write, if the queue has changed.
    Update,
    /// The grant to the first waiter.
    Turn,
    /// A write, in any case.
    Force,
}

impl Effect {
    fn writer(self) -> Writer {
        match self {
            Self::Join => Writer::Joiner,
            Self::Refresh(_) | Self::Wait | Self::Withdraw => Writer::Waiter,
            Self::Turn => Writer::Next,
            Self::Update | Self::Force => Writer::Other,
        }
    }
}

/// Sweeps a lock's queue, runs `apply` on it and stores the result.
async fn change<B: Backend, T>(
    client: &Client<B>,
    name: &LockName,
    op: Op,
    mut apply: impl FnMut(&mut View) -> (T, Effect),
) -> Result<(T, Receipt)> {
    let key = Key::of(Kind::Lock, name);
    let is_observed = client.link.profile.timing.is_observed();
    let lane = if op == Op::Claim { Lane::Ordinary } else { Lane::Urgent };
    let updated = client.update(&key, lane, |loaded| {
        let mut view = View::load(client, &key.name, loaded)?;
        let version = view.queue.version;
        let renewal = view.renewal();
        view.queue.sweep(view.at.boot, |_| false);
        // An estimate of the time must end nothing.
        if loaded.source == Source::Guess && view.queue.version != version {
            return Ok(Step::Read);
        }
        let (result, effect) = apply(&mut view);
        let is_forced = matches!(effect, Effect::Withdraw | Effect::Force);
        // It errs late, which would lengthen a cooldown and understate the time left of a repeated grant.
        if loaded.source == Source::Guess && (view.queue.cooldown.is_some() || op == Op::Claim && is_forced) {
            return Ok(Step::Read);
        }
        let renewed = view.renewal().filter(|new| is_observed && Some(*new) != renewal);
        if let Effect::Refresh(waiter) = effect {
            return Ok(Step::Refresh(waiter, (result, view, None, loaded.source, loaded.sent)));
        }
        let write = view.to_write(is_forced, loaded.refreshed());
        let contender =
            Contender { writer: effect.writer(), written: view.written, is_crowded: view.is_crowded() };
        let result = (result, view, renewed, loaded.source, loaded.sent);
        Ok(match write {
            // A creation could arrive after any number of deletions, with a token that is too low.
            Some(_) if renewed.is_some() && loaded.document.is_none() => {
                Step::Prepare(Write::of(schema::encode(&Lock::default(), loaded.now)))
            }
            Some(write) => Step::Contend(contender, write, result),
            None => Step::Keep(result),
        })
    });
    let ((result, view, renewed, source, decided), written) =
        updated.await.map_err(client.error(op, Some(name)))?;
    let mut receipt = Receipt { server_time: view.server_time(), shortfall: Duration::ZERO };
    let Some(written) = written else { return Ok((result, receipt)) };
    if let Some(renewal) = renewed {
        client.observations.see(&key.name, renewal, written.sent, written.received, Evidence::OwnWrite);
    } else if view.queue.members.is_empty() {
        client.observations.forget(&key.name, written.sent);
    }
    if !is_observed {
        let ahead = Duration::from_micros(written.value.as_micros().saturating_sub(micros(view.at.boot)));
        let has_stepped = source == Source::Guess && ahead > written.received.since(decided);
        receipt = Receipt {
            server_time: Some(written.value),
            shortfall: if has_stepped { ahead } else { Duration::ZERO },
        };
    }
    Ok((result, receipt))
}

/// Makes one change for all the requests that have the same lock, and reports each result with its index.
async fn change_each<B: Backend, R: Sync, T: Send>(
    client: &Client<B>,
    op: Op,
    requests: &[(&LockName, R)],
    apply: impl Fn(&mut View, &R) -> (T, Effect) + Sync,
    on_result: impl Fn(usize, Result<(T, Receipt)>) + Sync,
) {
    let mut locks = BTreeMap::<&LockName, Vec<usize>>::new();
    requests.iter().enumerate().for_each(|(index, (name, _))| locks.entry(name).or_default().push(index));
    let apply = &apply;
    let on_result = &on_result;
    let mut changes = Vec::new();
    for (name, indexes) in locks {
        changes.push(async move {
            let apply_all = |view: &mut View| {
                let (results, effects): (Vec<_>, Vec<_>) =
                    indexes.iter().map(|index| apply(view, &requests[*index].1)).unzip();
                (results, effects.into_iter().max().unwrap_or(Effect::Update))
            };
            match change(client, name, op, apply_all).await {
                Ok((results, receipt)) => {
                    indexes
                        .iter()
                        .zip(results)
                        .for_each(|(index, result)| on_result(*index, Ok((result, receipt))));
                }
                Err(error) => indexes.iter().for_each(|index| on_result(*index, Err(error.clone()))),
            }
        });
    }
    join_all(changes).await;
}

pub(crate) async fn claim<B: Backend>(
    client: &Client<B>,
    claim: &Claim,
    kind: ClaimKind,
) -> Result<ClaimStatus> {
    let may_be_refresh =
        client.link.profile.has_refresh && claim.queue_policy != QueuePolicy::Now && kind != ClaimKind::Woken;
    if may_be_refresh && let Some(status) = refresh_out_of_turn(client, claim, kind).await? {
        return Ok(status);
    }
    let mut has_tried_write = false;
    let apply = |view: &mut View| apply_claim_or_refresh(client, view, claim, kind, &mut has_tried_write);
    finish_claim(change(client, &claim.name, Op::Claim, apply).await)
}

/// Answers a claim that only needs a refresh, if it would otherwise wait for another request of this client.
async fn refresh_out_of_turn<B: Backend>(
    client: &Client<B>,
    claim: &Claim,
    kind: ClaimKind,
) -> Result<Option<ClaimStatus>> {
    let key = Key::of(Kind::Lock, &claim.name);
    let refreshed = client.refresh_out_of_turn(&key, claim.id, |loaded| {
        let mut view = View::load(client, &key.name, loaded).ok()?;
        view.queue.sweep(view.at.boot, |_| false);
        let (result, effect) = apply_claim_or_refresh(client, &mut view, claim, kind, &mut false);
        if effect == Effect::Refresh(claim.id) { result.ok() } else { None }
    });
    refreshed.await.map_err(client.error(Op::Claim, Some(&claim.name)))
}

/// Like [`apply_claim`], but a waiter's write becomes a refresh where that is enough.
fn apply_claim_or_refresh<B: Backend>(
    client: &Client<B>,
    view: &mut View,
    claim: &Claim,
    kind: ClaimKind,
    has_tried_write: &mut bool,
) -> (Result<ClaimStatus>, Effect) {
    let lifetime = view.refreshable_for(claim.id);
    let (result, effect) = apply_claim(client, view, claim, kind);
    if effect != Effect::Wait || !client.link.profile.has_refresh {
        return (result, effect);
    }
    let Some(lifetime) = lifetime else { return (result, effect) };
    // A refresh keeps the entry's lifetime. Another allowance is worth one attempt at a write.
    let wanted = view.lifetime_of(claim.id);
    let is_enough = (wanted..=wanted * 2).contains(&lifetime)
        || !view.may_rewrite(claim.id)
        || std::mem::replace(has_tried_write, true);
    (result, if is_enough { Effect::Refresh(claim.id) } else { effect })
}

pub(crate) async fn claim_each<B: Backend>(
    client: &Client<B>,
    claims: &[Claim],
    on_result: impl Fn(usize, Result<ClaimStatus>) + Sync,
) {
    let requests: Vec<_> = claims.iter().map(|claim| (&claim.name, claim)).collect();
    let apply = |view: &mut View, claim: &&Claim| apply_claim(client, view, claim, ClaimKind::Ordinary);
    change_each(client, Op::Claim, &requests, apply, |index, result| on_result(index, finish_claim(result)))
        .await;
}

fn apply_claim<B: Backend>(
    client: &Client<B>,
    view: &mut View,
    claim: &Claim,
    kind: ClaimKind,
) -> (Result<ClaimStatus>, Effect) {
    let is_held = view.queue.members.iter().any(|entry| entry.id == claim.id && entry.held.is_some());
    let position = view.position_of(claim.id);
    let state = match client.link.profile.timing {
        Timing::StoreClock => kind.submit(&mut view.queue, view.at, claim, &mut view.counter, None),
        Timing::Observed | Timing::CoarseClock => {
            let attempt = Claim {
                queue_policy: QueuePolicy::Now,
                tokens: 1,
                seen: None,
                not_after: None,
                ..claim.clone()
            };
            view.queue.claim(view.at, &attempt, &mut view.counter, None)
        }
    };
    let mut state = match state {
        Ok(state) => state,
        Err(rejection) => return (Err(rejection.into_error(&client.label, claim)), Effect::Update),
    };
    match (&mut state, view.stale_for) {
        (State::Waiting { .. }, Some(left)) => state = State::Stale { left },
        // There is no queue to have a position in.
        (State::Waiting { ahead, .. }, None) if view.server_time().is_none() => *ahead = None,
        (State::Granted(grant), _) if view.server_time().is_some() => grant.ttl = grant.ttl.min(claim.ttl),
        (State::Granted(grant), _) if is_held => {
            grant.ttl = view.certain_for.unwrap_or_else(|| restart_watch(view))
        }
        (State::Granted(_), _) => {
            view.stale_for = None;
            view.certain_for = None;
        }
        _ => {}
    }
    let effect = match state {
        State::Waiting { .. } | State::Closed(_) => match (position, view.position_of(claim.id)) {
            (None, Some(_)) => Effect::Join,
            _ => Effect::Wait,
        },
        State::Granted(_) if position == Some(0) => Effect::Turn,
        // A write shows that a repeated grant is durable.
        State::Granted(_) if is_held => Effect::Force,
        _ => Effect::Update,
    };
    let cursor = watch::cursor(&view.queue, view.queue.watch(claim.id, &state), view.at.boot);
    (Ok(ClaimStatus { state, cursor, server_time: view.server_time() }), effect)
}

/// Renews the holder's lease, because other clients may have watched it for an unknown time. Returns its TTL.
fn restart_watch(view: &mut View) -> Duration {
    let Some(holder) = view.queue.members.first_mut() else { return Duration::ZERO };
    holder.held.iter_mut().for_each(|held| held.renewals = held.renewals.saturating_add(1));
    holder.renewed = view.at.boot;
    holder.ttl
}

fn finish_claim(result: Result<(Result<ClaimStatus>, Receipt)>) -> Result<ClaimStatus> {
    let (status, Receipt { server_time, shortfall }) = result?;
    let mut status = ClaimStatus { server_time, ..status? };
    if let State::Granted(grant) = &mut status.state {
        grant.ttl = grant.ttl.saturating_sub(shortfall);
    }
    Ok(status)
}

pub(crate) async fn renew<B: Backend>(client: &Client<B>, batch: &[Renew]) -> Vec<Result<Renewal>> {
    let requests: Vec<_> = batch.iter().map(|renew| (&renew.claim.name, renew)).collect();
    let results = std::sync::Mutex::new(BTreeMap::new());
    let apply = |view: &mut View, renew: &&Renew| {
        (view.queue.renew(view.at, renew.claim.id, &renew.tenure), Effect::Update)
    };
    let finish = |(renewal, Receipt { server_time, shortfall })| match renewal {
        Renewal::Kept { ttl, .. } => Renewal::Kept { ttl: ttl.saturating_sub(shortfall), server_time },
        Renewal::Lost => Renewal::Lost,
    };
    let on_result =
        |index, result: Result<_>| drop(results.lock().ignore_poison().insert(index, result.map(finish)));
    change_each(client, Op::Renew, &requests, apply, on_result).await;
    std::mem::take(&mut *results.lock().ignore_poison()).into_values().collect()
}

pub(crate) async fn release<B: Backend>(
    client: &Client<B>,
    name: &LockName,
    id: ClaimId,
    mode: ReleaseMode,
) -> Result<Release> {
    // The write makes any claim fail that is still in flight.
    let apply = |view: &mut View| {
        let release = view.queue.release(view.at.boot, id, mode.clone());
        let effect = if release == Release::Released { Effect::Force } else { Effect::Withdraw };
        (release, effect)
    };
    Ok(change(client, name, Op::Release, apply).await?.0)
}

/// Releases leases without tombstones.
pub(crate) async fn release_settled<B: Backend>(
    client: &Client<B>,
    leases: &[(LockName, ClaimId)],
    on_result: impl Fn(usize, Result<Release>) + Sync,
) {
    let requests: Vec<_> = leases.iter().map(|(name, id)| (name, *id)).collect();
    let apply = |view: &mut View, id: &ClaimId| {
        let tombstones = std::mem::take(&mut view.queue.tombstones);
        let release = view.queue.release(view.at.boot, *id, ReleaseMode::Open);
        view.queue.tombstones = tombstones;
        (release, Effect::Update)
    };
    let on_result =
        |index, result: Result<(Release, Receipt)>| on_result(index, result.map(|(release, _)| release));
    change_each(client, Op::Release, &requests, apply, on_result).await;
}

pub(crate) async fn end_cooldown<B: Backend>(
    client: &Client<B>,
    name: &LockName,
    by: &Owner,
) -> Result<bool> {
    Ok(change(client, name, Op::Release, |view| (view.queue.end_cooldown(by), Effect::Update)).await?.0)
}
