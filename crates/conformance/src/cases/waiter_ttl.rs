//! Clause 9: a dead or frozen waiter delays others by at most 2 s, whatever its TTL.

use std::time::Duration;

use leasehold_core::{Claim, SHORT_GRANT, State, WAITER_TTL};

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
}

async fn c09_an_unrefreshed_waiter_expires(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let asked = ctx.clock().now();
    ctx.one.waits(&waiter).await?;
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
    ctx.one.waits(&waiter).await?;
    ctx.advance_refreshing(3 * WAITER_TTL, &ctx.one, &[&waiter, &late]).await?;
    let waiters = ctx.two.inspect(&name).await?.waiters;
    let order: Vec<_> = waiters.iter().map(|entry| entry.id).collect();
    ensure!(order == [waiter.id, late.id], "a refreshed waiter must keep its position: {waiters:?}");
    ctx.one.release_held(&holder).await?;
    ctx.one.granted(&waiter).await?;
    Ok(())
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
    ctx.one.waits(&dead).await?;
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
        ctx.one.waits(&ctx.fifo(&name)).await?;
    }
    ctx.two.waits(&next).await?;
    ctx.one.release_held(&holder).await?;
    expect_granted_within(ctx, &next, WAITER_TTL).await
}

/// Returns a waiter that has just been granted the lock.
async fn served(ctx: &Context, ttl: Duration) -> Check<(Claim, leasehold_core::Grant)> {
    let name = name("served")?;
    let holder = ctx.claim(&name);
    let waiter = Claim { ttl, ..ctx.fifo(&name) };
    ctx.one.granted(&holder).await?;
    ctx.one.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    let grant = ctx.one.granted(&waiter).await?;
    Ok((waiter, grant))
}

async fn c09_a_grant_after_a_wait_is_short(ctx: &Context) -> Check {
    let (waiter, grant) = served(ctx, ctx.long()).await?;
    ensure!(grant.ttl <= SHORT_GRANT, "a grant of {} after waiting must be short: {grant:?}", waiter.name);
    Ok(())
}

async fn c09_a_waiter_that_died_with_its_grant_costs_its_short_ttl(ctx: &Context) -> Check {
    let (waiter, _) = served(ctx, ctx.long()).await?;
    expect_granted_within(ctx, &ctx.fifo(&waiter.name), SHORT_GRANT).await
}

async fn c09_a_short_grant_is_long_once_it_is_renewed(ctx: &Context) -> Check {
    let (waiter, grant) = served(ctx, ctx.long()).await?;
    if ctx.movable() {
        ctx.advance(SHORT_GRANT / 3).await;
    }
    let ttl = ctx.one.renewed(&waiter, grant.token).await?;
    ensure!(ttl > SHORT_GRANT, "a renewal must give the full TTL: {ttl:?}");
    ctx.advance(2 * SHORT_GRANT).await;
    ctx.two.waits(&ctx.attempt(&waiter.name)).await?;
    ctx.one.release_held(&waiter).await
}

async fn c09_a_short_ttl_is_not_lengthened_by_a_wait(ctx: &Context) -> Check {
    let short = (SHORT_GRANT / 2).max(*ctx.features.capabilities.ttl.start());
    let (waiter, grant) = served(ctx, short).await?;
    ensure!(grant.ttl <= short, "{} asked for {short:?} and got {grant:?}", waiter.name);
    Ok(())
}

async fn c09_the_queue_keeps_its_order_when_waiters_expire(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    ctx.one.granted(&holder).await?;
    let queue: Vec<Claim> = (0..6).map(|_| ctx.fifo(&name)).collect();
    for claim in &queue {
        ctx.one.waits(claim).await?;
    }
    // Every other waiter dies.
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
