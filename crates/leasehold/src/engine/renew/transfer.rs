//! Adopts leases that were acquired elsewhere, and prepares leases for handover to another owner.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Claim, Error, Grant, Lost, LostReason, Op, Renew, Renewal, Result, Tenure, fault};

use super::Tenancy;
use crate::engine::Engine;
use crate::engine::options::{self, Limits};
use crate::engine::retry;
use crate::engine::state::Hold;

/// Adopts a lease that was acquired elsewhere: renews it immediately and registers it with the watchdog.
pub(crate) async fn adopt(engine: &Rc<Engine>, claim: Claim, tenure: Tenure) -> Result<Arc<Hold>> {
    let renew = Renew { claim: Arc::new(claim), tenure: tenure.clone(), renewals: 0 };
    let (name, timeout) = (Some(&renew.claim.name), engine.settings.timeout);
    let request = || async {
        let sent = engine.clock.now();
        let answer = engine.store.renew(std::slice::from_ref(&renew)).await.pop();
        Ok((sent, answer.unwrap_or_else(|| Err(engine.no_answer(Op::Renew, name, timeout)))?))
    };
    // After a process was stopped, its first request often fails on a dead connection or an expired session.
    let (sent, Renewal::Kept { ttl, server_time }) = retry::retry(engine, Op::Renew, name, request).await?
    else {
        return Err(Lost::new(LostReason::StoreForgot).into());
    };
    if engine.closing.is_cancelled() {
        return Err(engine.settings.lines.refusal(&engine.store_name));
    }
    engine.tick(server_time);
    engine.saw(tenure.token);
    let limits = Limits { grace: options::default_grace(ttl), max_hold: None };
    let grant = Grant { token: tenure.token, tokens: 1, ttl };
    let tenancy = Tenancy { tenure, ..Tenancy::begun(renew.claim, limits, grant, sent) };
    let hold = tenancy.hold(engine);
    hold.take();
    engine.watchdog.add(hold.clone(), tenancy);
    Ok(hold)
}

/// Ends a lease for its holder, but keeps renewing it under a new `Hold` until another owner takes it over.
pub(crate) fn give(engine: &Rc<Engine>, hold: &Hold) -> Result<(Arc<Hold>, Claim, Tenure)> {
    hold.check()?;
    let released = || Error::from(Lost::new(LostReason::Released));
    let tenancy = engine.watchdog.remove(hold).ok_or_else(released)?;
    // Another owner may hold it from now on, so disable local handoffs.
    let tenancy = Tenancy { run: tenancy.tenure.count, given: true, ..tenancy };
    let (claim, tenure) = (Claim::clone(&tenancy.claim), tenancy.tenure.clone());
    if !fault!("giver_believes_on") {
        hold.end(LostReason::Superseded);
    }
    let kept = tenancy.hold(engine);
    kept.take();
    engine.watchdog.add(kept.clone(), tenancy);
    Ok((kept, claim, tenure))
}
