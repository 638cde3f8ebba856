//! Clause 9: a dead or frozen waiter delays others by at most 2 s, whatever its TTL.

use std::time::Duration;

use leasehold_core::{Claim, ClaimKind, Grant, SHORT_GRANT, State, WAITER_TTL};

use crate::client::grant_of;
use crate::context::{Context, name};
use crate::{Check, ensure};

super::cases! {
    c09_an_unrefreshed_waiter_expires [Queue, Expiry],
    c09_a_refreshed_waiter_stays [Queue, Expiry],
    c09_a_dead_waiter_costs_two_seconds [Queue, Expiry],
    c09_many_dead_waiters_cost_no_more_than_one [Queue, Expiry],
    c09_a_grant_after_a_wait_is_short [Queue, PerClaim],
    c09_a_waiter_that_died_with_its_grant_costs_its_short_ttl [Queue, PerClaim],
    c09_a_short_grant_is_long_once_it_is_renewed [Queue, PerClaim],
    c09_a_short_ttl_is_not_lengthened_by_a_wait [Queue, PerClaim],
    c09_the_queue_keeps_its_order_when_waiters_expire [Queue, Expiry],
    c09_a_grant_without_a_wait_has_the_full_ttl [],
    c09_an_allowance_extends_an_entry_and_its_grant [Queue, Expiry, Allowance],
}

async fn c09_an_unrefreshed_waiter_expires(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let asked = ctx.clock().now();
    ctx.one.without_allowance().waits(&waiter).await?;
    let gone = || async {
        let gone = ctx.two.inspect(&name).await?.waiters.is_empty();
        Ok(gone.then(|| ctx.since(asked)))
    };
    let after = ctx.eventually("the expiry of a queue entry", WAITER_TTL, gone).await?;
    ensure!(after >= WAITER_TTL, "a queue entry must last {WAITER_TTL:?}, but expired after {after:?}");
    Ok(())
}

async fn c09_a_refreshed_waiter_stays(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let late = ctx.fifo(&name);
    let client = ctx.one.without_allowance();
    let round = || async {
        client.waits(&waiter).await?;
        client.waits(&late).await?;
        ctx.advance(WAITER_TTL / 4).await;
        let waiters = ctx.two.inspect(&name).await?.waiters;
        let order: Vec<_> = waiters.iter().map(|entry| entry.id).collect();
        ensure!(order == [waiter.id, late.id], "a refreshed waiter must keep its position: {waiters:?}");
        Ok(())
    };
    let mut refreshed = ctx.clock().now();
    for _ in 0..12 {
        let began = ctx.clock().now();
        let Some(()) = ctx.within_of(refreshed, WAITER_TTL, round()).await? else { return Ok(()) };
        refreshed = began;
    }
    let grant = async {
        ctx.one.release_held(&holder).await?;
        client.granted(&waiter).await
    };
    ctx.within_of(refreshed, WAITER_TTL, grant).await.map(drop)
}

/// Checks that `next` is granted although the claims ahead of it died, within `expected` rather than their
/// TTL.
async fn expect_granted_within(ctx: &Context, next: &Claim, expected: Duration) -> Check {
    let turn = || async {
        let state = ctx.two.claim(next).await?.state;
        Ok(matches!(state, State::Granted(_)).then_some(()))
    };
    ctx.eventually("the turn of the first waiter that is alive", expected, turn).await
}

async fn c09_a_dead_waiter_costs_two_seconds(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let dead = ctx.fifo(&name);
    let next = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    ctx.one.without_allowance().waits(&dead).await?;
    ctx.two.waits(&next).await?;
    ctx.one.release_held(&holder).await?;
    expect_granted_within(ctx, &next, WAITER_TTL).await
}

async fn c09_many_dead_waiters_cost_no_more_than_one(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let next = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    for _ in 0..10 {
        ctx.one.without_allowance().waits(&ctx.fifo(&name)).await?;
    }
    ctx.two.waits(&next).await?;
    ctx.one.release_held(&holder).await?;
    expect_granted_within(ctx, &next, WAITER_TTL).await
}

/// Makes a claim wait without an allowance, and returns its short grant. Returns `None` if its entry expired first.
pub(super) async fn short_grant(ctx: &Context, waiter: &Claim) -> Check<Option<Grant>> {
    let holder = ctx.claim(&waiter.name);
    ctx.one.granted(&holder).await?;
    let client = ctx.one.without_allowance();
    let served = async {
        client.waits(waiter).await?;
        client.release_held(&holder).await?;
        let grant = client.granted(waiter).await?;
        ensure!(grant.ttl <= SHORT_GRANT, "a grant after waiting must be short: {grant:?}");
        Ok(grant)
    };
    ctx.within(WAITER_TTL, served).await
}

async fn c09_a_grant_after_a_wait_is_short(ctx: &Context) -> Check {
    short_grant(ctx, &ctx.fifo(&name("served")?)).await.map(drop)
}

async fn c09_a_waiter_that_died_with_its_grant_costs_its_short_ttl(ctx: &Context) -> Check {
    let waiter = ctx.fifo(&name("served")?);
    let Some(_) = short_grant(ctx, &waiter).await? else { return Ok(()) };
    expect_granted_within(ctx, &ctx.fifo(&waiter.name), SHORT_GRANT).await
}

async fn c09_a_short_grant_is_long_once_it_is_renewed(ctx: &Context) -> Check {
    let waiter = ctx.fifo(&name("served")?);
    let asked = ctx.clock().now();
    let Some(grant) = short_grant(ctx, &waiter).await? else { return Ok(()) };
    if ctx.movable() {
        ctx.advance(SHORT_GRANT / 3).await;
    }
    let renewal = ctx.one.renewed(&waiter, grant.token);
    let Some(ttl) = ctx.within_of(asked, grant.ttl, renewal).await? else { return Ok(()) };
    ensure!(ttl > SHORT_GRANT, "a renewal must give the full TTL: {ttl:?}");
    ctx.advance(2 * SHORT_GRANT).await;
    ctx.two.waits(&ctx.attempt(&waiter.name)).await?;
    ctx.one.release_held(&waiter).await
}

async fn c09_a_short_ttl_is_not_lengthened_by_a_wait(ctx: &Context) -> Check {
    let short = (SHORT_GRANT / 2).max(*ctx.features.capabilities.ttl.start());
    let waiter = Claim { ttl: short, ..ctx.fifo(&name("served")?) };
    let Some(grant) = short_grant(ctx, &waiter).await? else { return Ok(()) };
    ensure!(grant.ttl <= short, "{} asked for {short:?} and got {grant:?}", waiter.name);
    Ok(())
}

async fn c09_the_queue_keeps_its_order_when_waiters_expire(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    ctx.one.granted(&holder).await?;
    let queue: Vec<Claim> = (0..6).map(|_| ctx.fifo(&name)).collect();
    // Every other waiter dies.
    for pair in queue.chunks(2) {
        ctx.one.without_allowance().waits(&pair[0]).await?;
        ctx.one.waits(&pair[1]).await?;
    }
    let alive = [&queue[1], &queue[3], &queue[5]];
    let expired = || async {
        for claim in alive {
            ctx.peer().waits(claim).await?;
        }
        Ok((ctx.one.inspect(&name).await?.waiters.len() <= alive.len()).then_some(()))
    };
    ctx.eventually("the expiry of the dead waiters' entries", WAITER_TTL, expired).await?;
    let waiters = ctx.one.inspect(&name).await?.waiters;
    let order: Vec<_> = waiters.iter().map(|entry| entry.id).collect();
    ensure!(order == alive.map(|claim| claim.id), "the others keep their order: {waiters:?}");
    let mut before = &holder;
    for claim in alive {
        ctx.one.release_held(before).await?;
        ctx.peer().granted(claim).await?;
        before = claim;
    }
    Ok(())
}

async fn c09_a_grant_without_a_wait_has_the_full_ttl(ctx: &Context) -> Check {
    for claim in [ctx.attempt(&name("now")?), ctx.claim(&name("any")?)] {
        let grant = ctx.one.granted(&claim).await?;
        ensure!(grant.ttl > claim.ttl / 2, "a grant without waiting must not be short: {grant:?}");
    }
    Ok(())
}

async fn c09_an_allowance_extends_an_entry_and_its_grant(ctx: &Context) -> Check {
    let name = name("slow")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    let allowance = ctx.long() / 2;
    ctx.one.granted(&holder).await?;
    ctx.one.store().claim(&waiter, ClaimKind::SlowLink(allowance)).await?;
    ctx.advance(2 * WAITER_TTL).await;
    ctx.one.release_held(&holder).await?;
    ctx.two.waits(&ctx.attempt(&name)).await?;
    let grant = grant_of(&waiter, &ctx.one.store().claim(&waiter, ClaimKind::SlowLink(allowance)).await?)?;
    ensure!(grant.ttl > allowance / 2, "a grant must last for the allowance of {allowance:?}: {grant:?}");
    ctx.advance(2 * SHORT_GRANT).await;
    ctx.one.release_held(&waiter).await
}
