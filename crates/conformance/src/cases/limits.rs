//! Clause 14: the claims on a name may have different limits, and the smallest of those ahead applies.

use futures_util::future::try_join_all;
use leasehold_core::{Claim, LockMode, LockName};

use super::waits::wakes;
use crate::context::{Context, name};
use crate::{Check, ensure};

super::cases! {
    c14_a_holder_keeps_its_limit_against_a_higher_one [LockModes],
    c14_a_lower_limit_waits_until_it_fits [LockModes],
    c14_a_higher_limit_applies_although_the_lock_is_never_free [LockModes],
    c14_several_permits_count_against_the_lowest_limit [LockModes],
    c14_a_waiter_with_a_lower_limit_is_not_overtaken [LockModes, Queue],
    c14_a_later_waiter_does_not_lower_the_limit_of_an_earlier_one [LockModes, Queue],
    c14_all_that_fit_are_woken_when_the_lower_limit_is_released [LockModes, Queue],
    c14_a_waiter_is_woken_when_the_lower_limit_withdraws [LockModes, Queue],
    c14_a_snapshot_has_the_limit_in_force [LockModes, Queue],
}

/// Returns a claim that does not wait.
fn attempt(ctx: &Context, name: &LockName, take: u32, of: u32) -> Check<Claim> {
    Ok(Claim { lock_mode: LockMode::permits(take, of)?, ..ctx.attempt(name) })
}

/// Returns a claim of one permit that waits in order.
fn fifo(ctx: &Context, name: &LockName, of: u32) -> Check<Claim> {
    Ok(Claim { lock_mode: LockMode::permits(1, of)?, ..ctx.fifo(name) })
}

/// Acquires one permit on the first client.
async fn hold(ctx: &Context, name: &LockName, of: u32) -> Check<Claim> {
    let claim = attempt(ctx, name, 1, of)?;
    ctx.one.granted(&claim).await?;
    Ok(claim)
}

async fn c14_a_holder_keeps_its_limit_against_a_higher_one(ctx: &Context) -> Check {
    let name = name("limit")?;
    let low = hold(ctx, &name, 2).await?;
    ctx.two.granted(&attempt(ctx, &name, 1, 8)?).await?;
    ctx.two.waits(&attempt(ctx, &name, 1, 8)?).await?;
    ctx.one.release_held(&low).await
}

async fn c14_a_lower_limit_waits_until_it_fits(ctx: &Context) -> Check {
    let name = name("limit")?;
    let first = hold(ctx, &name, 8).await?;
    let second = hold(ctx, &name, 8).await?;
    hold(ctx, &name, 8).await?;
    ctx.one.release_held(&first).await?;
    ctx.two.waits(&attempt(ctx, &name, 1, 2)?).await?;
    ctx.one.release_held(&second).await?;
    ctx.two.granted(&attempt(ctx, &name, 1, 2)?).await?;
    ctx.one.waits(&attempt(ctx, &name, 1, 8)?).await.map(drop)
}

async fn c14_a_higher_limit_applies_although_the_lock_is_never_free(ctx: &Context) -> Check {
    let name = name("limit")?;
    let low = hold(ctx, &name, 2).await?;
    hold(ctx, &name, 4).await?;
    ctx.one.release_held(&low).await?;
    for _ in 0..3 {
        ctx.two.granted(&attempt(ctx, &name, 1, 4)?).await?;
    }
    ctx.two.waits(&attempt(ctx, &name, 1, 4)?).await.map(drop)
}

async fn c14_several_permits_count_against_the_lowest_limit(ctx: &Context) -> Check {
    let name = name("limit")?;
    let low = hold(ctx, &name, 3).await?;
    ctx.two.waits(&attempt(ctx, &name, 3, 8)?).await?;
    ctx.two.granted(&attempt(ctx, &name, 2, 8)?).await?;
    ctx.one.release_held(&low).await?;
    ctx.one.waits(&attempt(ctx, &name, 2, 3)?).await?;
    ctx.two.granted(&attempt(ctx, &name, 6, 8)?).await.map(drop)
}

async fn c14_a_waiter_with_a_lower_limit_is_not_overtaken(ctx: &Context) -> Check {
    let name = name("limit")?;
    let first = hold(ctx, &name, 8).await?;
    hold(ctx, &name, 8).await?;
    let low = fifo(ctx, &name, 2)?;
    let high = fifo(ctx, &name, 8)?;
    ctx.two.waits(&low).await?;
    ctx.one.waits(&high).await?;
    ctx.one.release_held(&first).await?;
    ctx.one.waits(&high).await?;
    ctx.two.granted(&low).await?;
    ctx.one.waits(&high).await.map(drop)
}

async fn c14_a_later_waiter_does_not_lower_the_limit_of_an_earlier_one(ctx: &Context) -> Check {
    let name = name("limit")?;
    let first = hold(ctx, &name, 2).await?;
    hold(ctx, &name, 2).await?;
    let earlier = fifo(ctx, &name, 2)?;
    let later = fifo(ctx, &name, 1)?;
    ctx.two.waits(&earlier).await?;
    ctx.one.waits(&later).await?;
    ctx.one.release_held(&first).await?;
    ctx.two.granted(&earlier).await?;
    ctx.one.waits(&later).await.map(drop)
}

async fn c14_all_that_fit_are_woken_when_the_lower_limit_is_released(ctx: &Context) -> Check {
    // A limit of 1 excludes each waiter by itself. A limit of 2 does so only together with another holder.
    for limit in [1, 2] {
        let name = name(&format!("limit:{limit}"))?;
        let low = hold(ctx, &name, limit).await?;
        for _ in 1..limit {
            hold(ctx, &name, 8).await?;
        }
        let mut waiters = Vec::new();
        for _ in 0..3 {
            let waiter = fifo(ctx, &name, 8)?;
            let cursor = ctx.two.waits(&waiter).await?;
            waiters.push((waiter, cursor));
        }
        let waits = try_join_all(waiters.iter().map(|(_, cursor)| ctx.two.changed(&name, cursor)));
        let both = async { tokio::join!(biased; waits, ctx.one.release_held(&low)) };
        let (woken, released) = ctx.soon("the end of all waits", both).await?;
        woken?;
        released?;
        for (waiter, _) in &waiters {
            ctx.two.granted(waiter).await?;
        }
    }
    Ok(())
}

async fn c14_a_waiter_is_woken_when_the_lower_limit_withdraws(ctx: &Context) -> Check {
    let name = name("limit")?;
    hold(ctx, &name, 8).await?;
    hold(ctx, &name, 8).await?;
    let low = fifo(ctx, &name, 2)?;
    let high = fifo(ctx, &name, 8)?;
    ctx.one.waits(&low).await?;
    let cursor = ctx.two.waits(&high).await?;
    wakes(ctx, &high, &cursor, async { ctx.one.end(&low).await.map(drop) }).await?;
    ctx.two.granted(&high).await.map(drop)
}

async fn c14_a_snapshot_has_the_limit_in_force(ctx: &Context) -> Check {
    let name = name("limit")?;
    hold(ctx, &name, 8).await?;
    hold(ctx, &name, 4).await?;
    let snapshot = ctx.two.inspect(&name).await?;
    ensure!(snapshot.limit() == Some(4), "the lowest limit of a holder must apply: {snapshot:?}");
    ctx.two.waits(&fifo(ctx, &name, 2)?).await?;
    let snapshot = ctx.one.inspect(&name).await?;
    ensure!(snapshot.limit() == Some(2), "the lower limit of a waiter must apply: {snapshot:?}");
    Ok(())
}
