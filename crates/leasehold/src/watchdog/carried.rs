//! Leases that were claimed elsewhere, and those that are about to go to another owner.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Error, Grant, Lost, LostReason, Op, Renew, Renewal, Result, fault};

use super::Tenancy;
use crate::engine::Engine;
use crate::handover::LeaseTicket;
use crate::hold::Hold;
use crate::terms::{self, Limits};

/// Takes over a lease that was claimed elsewhere: renews it at once, and watches it from then on.
pub(crate) async fn adopt(engine: &Rc<Engine>, ticket: LeaseTicket) -> Result<Arc<Hold>> {
    let LeaseTicket { claim, tenure, given: _ } = ticket;
    let renew = Renew { claim: Arc::new(claim), tenure: tenure.clone(), renewals: 0 };
    let sent = engine.clock.now();
    let (name, deadline) = (renew.claim.name.clone(), engine.settings.timeout);
    let batch = [renew.clone()];
    let ask = async {
        let answer = engine.store.renew(&batch).await.pop();
        answer.unwrap_or_else(|| Err(engine.no_answer(Op::Renew, Some(&name), deadline)))
    };
    let Renewal::Kept { ttl, server_time } = engine.call(Op::Renew, Some(&name), deadline, ask).await? else {
        return Err(Lost::new(LostReason::StoreForgot).into());
    };
    engine.tick(server_time);
    engine.saw(tenure.token);
    let limits = Limits { grace: terms::default_grace(ttl), max_hold: None };
    let grant = Grant { token: tenure.token, tokens: 1, ttl };
    let tenancy = Tenancy { tenure, ..Tenancy::begun(renew.claim, limits, grant, sent) };
    let hold = tenancy.hold(engine);
    hold.take();
    engine.watchdog.add(hold.clone(), tenancy);
    Ok(hold)
}

/// Ends a lease for its holder, and goes on renewing it under another hold until another owner takes it over.
pub(crate) fn give(engine: &Rc<Engine>, hold: &Hold) -> Result<(Arc<Hold>, LeaseTicket)> {
    hold.check()?;
    let released = || Error::from(Lost::new(LostReason::Released));
    let tenancy = engine.watchdog.remove(hold).ok_or_else(released)?;
    // From here on somebody else may hold it: no task of this process gets it without asking the store.
    let tenancy = Tenancy { run: tenancy.tenure.count, given: true, ..tenancy };
    let ticket = LeaseTicket::new(&tenancy.claim, &tenancy.tenure, true);
    if !fault!("giver_believes_on") {
        hold.end(LostReason::Superseded);
    }
    let kept = tenancy.hold(engine);
    kept.take();
    engine.watchdog.add(kept.clone(), tenancy);
    Ok((kept, ticket))
}
