//! Clause 2: a non-waiting claim leaves nothing behind if it is not granted.

use leasehold_core::{Claim, State};

use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, ensure};

super::cases! {
    c02_a_try_takes_a_free_name [],
    c02_a_failed_try_leaves_no_queue_entry [],
    c02_a_failed_try_blocks_no_other_claim [Queue],
    c02_a_try_may_be_tried_again [],
}

async fn c02_a_try_takes_a_free_name(ctx: &Context) -> Check {
    let attempt = ctx.attempt(&name("free")?);
    let grant = ctx.one.granted(&attempt).await?;
    ensure!(grant.ttl > attempt.ttl / 2, "a grant without waiting must have the full TTL: {grant:?}");
    ctx.one.release_held(&attempt).await
}

async fn c02_a_failed_try_leaves_no_queue_entry(ctx: &Context) -> Check {
    let name = name("taken")?;
    let holder = ctx.claim(&name);
    ctx.one.granted(&holder).await?;
    for _ in 0..3 {
        ctx.two.waits(&ctx.attempt(&name)).await?;
    }
    let snapshot = ctx.one.inspect(&name).await?;
    ensure!(snapshot.waiters.is_empty(), "a try left a queue entry behind: {snapshot:?}");
    ctx.one.release_held(&holder).await?;
    ctx.one.is_free(&name).await?;
    let listed = ctx.one.list("", None).await?;
    ensure!(listed.is_empty(), "a try left a lock behind: {listed:?}");
    Ok(())
}

async fn c02_a_failed_try_blocks_no_other_claim(ctx: &Context) -> Check {
    let name = name("taken")?;
    let holder = ctx.claim(&name);
    let attempt = ctx.attempt(&name);
    let next = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    ctx.two.waits(&attempt).await?;
    let (_, ahead) = ctx.one.waits_behind(&next).await?;
    ensure!(ahead.is_none_or(|ahead| ahead == 1), "only the holder is ahead, not a failed try: {ahead:?}");
    ctx.one.release_held(&holder).await?;
    ctx.one.granted(&next).await?;
    Ok(())
}

async fn c02_a_try_may_be_tried_again(ctx: &Context) -> Check {
    let name = name("taken")?;
    let holder = ctx.claim(&name);
    let attempt = ctx.attempt(&name);
    ctx.one.granted(&holder).await?;
    ctx.two.waits(&attempt).await?;
    ctx.one.release_held(&holder).await?;
    // Reuse the id. It was never granted, so it is not spent.
    let grant = RetryingClaim::new(ctx, &ctx.two, attempt).expect_grant().await?;
    let other = Claim { queue_policy: leasehold_core::QueuePolicy::Now, ..ctx.claim(&name) };
    let state = ctx.one.claim(&other).await?.state;
    ensure!(matches!(state, State::Waiting { .. }), "two tries hold one name: {grant:?} and {state:?}");
    Ok(())
}
