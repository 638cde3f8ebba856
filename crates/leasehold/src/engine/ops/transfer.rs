//! Adopts leases that were acquired elsewhere, and prepares leases for handover to another owner.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Claim, Error, Lost, LostReason, Renew, Result, Tenure, fault};

use crate::engine::claim::Record;
use crate::engine::context::Engine;
use crate::engine::ops::renew;
use crate::engine::options::{self, Limits};
use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::RenewalState;

/// Adopts a lease that was acquired elsewhere: renews it immediately and registers it with the watchdog.
pub(crate) async fn adopt(engine: &Rc<Engine>, claim: Claim, tenure: Tenure) -> Result<Arc<LeaseInner>> {
    let renew = Renew { claim: Arc::new(claim), tenure: tenure.clone(), renewals: 0 };
    // After a process was stopped, its first request often fails on a dead connection or an expired session.
    let validity = renew::now(engine, &renew).await?;
    let claim = &renew.claim;
    if engine.closing.is_cancelled() {
        return Err(engine.shared.queues.rejection());
    }
    engine.shared.claims.record_token(tenure.token);
    let limits = Limits { grace: options::default_grace(validity.ttl), max_hold: None };
    let terms = engine.shared.claims.terms(claim, limits, &tenure.note);
    let lease = LeaseInner::adopted(claim.name.clone(), terms, &tenure, validity.until());
    let renewal =
        RenewalState { record: Record::Missing, has_ticket: true, ..RenewalState::begun(claim, validity) };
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
    let claim = lease.to_claim(&renewal);
    let tenure = lease.tenure();
    let until = lease.until();
    if !fault!("transferred_lease_stays_valid") {
        lease.end(LostReason::Superseded);
    }
    let terms = engine.shared.claims.terms(&claim, lease.terms.limits, &tenure.note);
    let pending = LeaseInner::adopted(claim.name.clone(), terms, &tenure, until);
    engine.watchdog.add(pending.clone(), renewal);
    Ok((pending, claim, tenure))
}

/// Makes the store remember a lease's id, before that is sent again or given to another process.
///
/// Where the id is only given away, a failure can be ignored: its receiver never sends it in a claim that could create
/// a lease.
pub(crate) async fn persist(engine: &Engine, lease: &LeaseInner) -> Result<()> {
    let claim = engine.watchdog.update(lease, |renewal| {
        (renewal.record != Record::Kept).then(|| {
            renewal.record = Record::Missing;
            lease.to_claim(renewal)
        })
    });
    if let Some(claim) = claim.flatten() {
        engine.persist(&claim).await?;
        engine.watchdog.update(lease, |renewal| renewal.record = Record::Kept);
    }
    Ok(())
}
