//! Adopts leases that were acquired elsewhere, and prepares leases for handover to another owner.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{BootTime, Claim, Error, Lost, LostReason, Op, Renew, Renewal, Result, Tenure, fault};

use super::{Record, RenewalState};
use crate::engine::Engine;
use crate::engine::options::{self, Limits};
use crate::engine::retry;
use crate::engine::state::LeaseInner;

/// Sends one renewal for a claim that the watchdog does not track.
pub(crate) async fn once(engine: &Engine, renew: &Renew) -> Result<Renewal> {
    engine.call(Op::Renew, Some(&renew.claim.name), engine.settings.timeout, send(engine, renew)).await
}

async fn send(engine: &Engine, renew: &Renew) -> Result<Renewal> {
    let response = engine.store.renew(std::slice::from_ref(renew)).await.pop();
    response.unwrap_or_else(|| {
        Err(engine.no_response(Op::Renew, Some(&renew.claim.name), engine.settings.timeout))
    })
}

/// Like [`once`], with retries. Also returns when the successful request was sent.
pub(crate) async fn with_retries(engine: &Engine, renew: &Renew) -> Result<(BootTime, Renewal)> {
    let request = || async { Ok((engine.clock.now(), send(engine, renew).await?)) };
    retry::request(engine, Op::Renew, Some(&renew.claim.name), request).await
}

/// Adopts a lease that was acquired elsewhere: renews it immediately and registers it with the watchdog.
pub(crate) async fn adopt(engine: &Rc<Engine>, claim: Claim, tenure: Tenure) -> Result<Arc<LeaseInner>> {
    let renew = Renew { claim: Arc::new(claim), tenure: tenure.clone(), renewals: 0 };
    // After a process was stopped, its first request often fails on a dead connection or an expired session.
    let (sent, Renewal::Kept { ttl, server_time }) = with_retries(engine, &renew).await? else {
        return Err(Lost::new(LostReason::StoreForgot).into());
    };
    if engine.closing.is_cancelled() {
        return Err(engine.settings.queues.rejection(&engine.store_name));
    }
    engine.claims.record_server_time(server_time);
    engine.claims.record_token(tenure.token);
    let limits = Limits { grace: options::default_grace(ttl), max_hold: None };
    let (claim, until) = (&renew.claim, options::valid_until(sent, ttl));
    let terms = engine.claims.terms(claim, limits, &tenure.note);
    let lease = LeaseInner::first(claim.name.clone(), terms, (tenure.count, tenure.token), until);
    let renewal = RenewalState { record: Record::Missing, ..RenewalState::begun(claim, ttl, sent) };
    lease.mark_received();
    engine.watchdog.add(lease.clone(), renewal);
    Ok(lease)
}

/// Ends a lease for its holder, but keeps renewing it under a new `LeaseInner` until another owner takes it
/// over.
pub(crate) fn begin_transfer(
    engine: &Rc<Engine>,
    lease: &LeaseInner,
) -> Result<(Arc<LeaseInner>, Claim, Tenure)> {
    lease.check()?;
    let released = || Error::from(Lost::new(LostReason::Released));
    let renewal = engine.watchdog.remove(lease).ok_or_else(released)?;
    let renewal = RenewalState { transferring: true, ..renewal };
    let (claim, tenure, until) = (renewal.to_claim(lease), lease.tenure(), lease.until());
    if !fault!("giver_believes_on") {
        lease.end(LostReason::Superseded);
    }
    // Another owner may hold it from now on, so these terms allow no local handoffs.
    let terms = engine.claims.terms(&claim, lease.terms.limits, &tenure.note);
    let pending = LeaseInner::first(claim.name.clone(), terms, (tenure.count, tenure.token), until);
    pending.mark_received();
    engine.watchdog.add(pending.clone(), renewal);
    Ok((pending, claim, tenure))
}

/// Makes the store remember a lease's id, before that is sent again or given to another process.
///
/// Where the id is only given away, a failure can be ignored: its receiver never sends it in a claim that could create
/// a lease.
pub(crate) async fn persist(engine: &Engine, lease: &LeaseInner) -> Result<()> {
    let claim = engine.watchdog.update(lease, |renewal| {
        // A store may keep a short grant in a cheaper form too.
        (renewal.record != Record::Kept || renewal.is_short_grant(lease)).then(|| {
            renewal.record = Record::Missing;
            renewal.to_claim(lease)
        })
    });
    if let Some(claim) = claim.flatten() {
        engine.persist(&claim).await?;
        engine.watchdog.update(lease, |renewal| renewal.record = Record::Kept);
    }
    Ok(())
}
