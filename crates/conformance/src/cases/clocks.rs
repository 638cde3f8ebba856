//! Clause 10: only the store's clock decides expiry.

use leasehold_core::{Claim, State};

use crate::context::{Context, name};
use crate::{Check, ensure};

super::cases! {
    c10_a_step_of_the_wall_clock_ends_no_lease [Stepping, Expiry],
    c10_a_step_of_the_wall_clock_extends_no_lease [Stepping, Expiry, Unwatched],
    c10_two_clients_see_the_same_time_left [PerClaim],
    c10_the_store_clock_advances [],
}

const YEAR_MICROS: i64 = 366 * 24 * 3600 * 1_000_000;

async fn c10_a_step_of_the_wall_clock_ends_no_lease(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("wall")?);
    let token = ctx.one.granted(&claim).await?.token;
    ctx.clock().step_wall(YEAR_MICROS);
    ctx.two.waits(&ctx.attempt(&claim.name)).await?;
    ctx.one.renewed(&claim, token).await?;
    ctx.clock().step_wall(-2 * YEAR_MICROS);
    ctx.two.waits(&ctx.attempt(&claim.name)).await?;
    ctx.one.release_held(&claim).await
}

async fn c10_a_step_of_the_wall_clock_extends_no_lease(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("wall")?);
    ctx.one.granted(&claim).await?;
    ctx.clock().step_wall(-YEAR_MICROS);
    ctx.advance(claim.ttl + claim.ttl / 10).await;
    ctx.two.granted(&ctx.attempt(&claim.name)).await?;
    Ok(())
}

async fn c10_two_clients_see_the_same_time_left(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("left")?);
    let begun = ctx.clock().now();
    ctx.one.granted(&claim).await?;
    for _ in 0..3 {
        let asked = ctx.clock().now();
        let one = ctx.one.inspect(&claim.name).await?;
        let two = ctx.two.inspect(&claim.name).await?;
        let took = ctx.since(asked);
        let (Some(one), Some(two)) = (one.holders.first(), two.holders.first()) else {
            return Err(crate::Failure::new("both clients must see the lease"));
        };
        // Allow for millisecond rounding and the time between the two reads.
        let apart = one.left.abs_diff(two.left);
        // etcd reports whole seconds, and one may end between the reads.
        let is_coarse = one.left.subsec_nanos() == 0 && two.left.subsec_nanos() == 0;
        let most = took + std::time::Duration::from_millis(if is_coarse { 1000 } else { 2 });
        let same = apart <= most || ctx.features.quorum;
        ensure!(same, "one sees {:?} left, the other {:?}", one.left, two.left);
        for seen in [one, two] {
            ensure!(seen.left <= claim.ttl, "the remaining time exceeds the TTL: {seen:?}");
            let least = claim.ttl.saturating_sub(ctx.since(begun) + std::time::Duration::from_millis(2));
            ensure!(seen.left >= least, "the remaining time is below {least:?}: {seen:?}");
        }
        ctx.advance(std::time::Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn c10_the_store_clock_advances(ctx: &Context) -> Check {
    let name = name("clock")?;
    let mut last = None;
    for round in 0..6 {
        let client = if round % 2 == 0 { &ctx.one } else { &ctx.two };
        let attempt = Claim { ttl: ctx.long(), ..ctx.attempt(&name) };
        let status = client.claim(&attempt).await?;
        ensure!(status.server_time >= last, "{:?} after {last:?}", status.server_time);
        last = status.server_time;
        if matches!(status.state, State::Granted(_)) {
            client.release_held(&attempt).await?;
        }
        ctx.advance(std::time::Duration::from_millis(5)).await;
    }
    Ok(())
}
