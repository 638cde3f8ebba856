//! Clause 13: a cooldown blocks all claims until it expires.

use std::time::Duration;

use leasehold_core::{Claim, LockMode, Note, Release, ReleaseMode, State};

use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, Failure, ensure};

super::cases! {
    c13_a_cooldown_admits_no_claim [Cooldown],
    c13_a_cooldown_expires [Cooldown],
    c13_a_waiter_is_woken_when_a_cooldown_ends [Cooldown, Queue],
    c13_a_cooldown_keeps_the_queue_order [Cooldown, Queue],
    c13_a_try_during_a_cooldown_leaves_nothing [Cooldown],
    c13_a_cooldown_is_shown [Cooldown],
    c13_only_a_holder_starts_a_cooldown [Cooldown],
    c13_a_zero_cooldown_has_no_effect [Cooldown],
    c13_a_shorter_cooldown_does_not_end_a_longer_one [Cooldown, LockModes],
}

async fn start_cooldown(ctx: &Context, text: &str, lasting: Duration) -> Check<Claim> {
    let claim = ctx.claim(&name(text)?);
    ctx.one.granted(&claim).await?;
    ctx.one.release_with_cooldown(&claim, lasting, "cooling down").await?;
    Ok(claim)
}

async fn c13_a_cooldown_admits_no_claim(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", ctx.long()).await?;
    let mut claims = vec![ctx.attempt(&released.name), ctx.claim(&released.name)];
    let capabilities = &ctx.features.capabilities;
    if capabilities.queueing != leasehold_core::Queueing::Never {
        claims.push(ctx.fifo(&released.name));
    }
    if capabilities.lock_modes == leasehold_core::LockModeSupport::Any {
        claims.push(Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&released.name) });
    }
    for claim in &claims {
        for client in [&ctx.one, &ctx.two] {
            let cooldown = client.in_cooldown(claim).await?;
            ensure!(cooldown.left <= ctx.long(), "the cooldown is longer than requested: {cooldown:?}");
            ensure!(
                cooldown.note.text() == Some("cooling down"),
                "the cooldown must keep its note: {cooldown:?}"
            );
            ensure!(cooldown.by == *released.owner, "the cooldown must name its owner: {cooldown:?}");
        }
    }
    Ok(())
}

async fn await_cooldown_end(ctx: &Context, claim: &Claim) -> Check {
    let retrying = RetryingClaim::new(ctx, &ctx.two, claim.clone());
    ctx.eventually("the end of the cooldown", ctx.cooldown(), || retrying.granted()).await.map(drop)
}

async fn c13_a_cooldown_expires(ctx: &Context) -> Check {
    let closed = ctx.clock().now();
    let released = start_cooldown(ctx, "shut", ctx.cooldown()).await?;
    await_cooldown_end(ctx, &ctx.attempt(&released.name)).await?;
    let after = ctx.since(closed);
    ensure!(
        after >= ctx.cooldown(),
        "in cooldown for {:?}, the cooldown ended after {after:?}",
        ctx.cooldown()
    );
    Ok(())
}

async fn c13_a_waiter_is_woken_when_a_cooldown_ends(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", ctx.cooldown()).await?;
    let waiter = ctx.fifo(&released.name);
    let status = ctx.two.claim(&waiter).await?;
    ensure!(matches!(status.state, State::Closed(_)), "the lock must be in cooldown: {status:?}");
    let waits = ctx.two.changed(&released.name, &status.cursor);
    super::waits::ends_within(ctx, "the end of a wait during a cooldown", ctx.cooldown(), waits).await?;
    await_cooldown_end(ctx, &waiter).await
}

async fn c13_a_cooldown_keeps_the_queue_order(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", ctx.cooldown()).await?;
    let first = ctx.fifo(&released.name);
    let second = ctx.fifo(&released.name);
    ctx.one.in_cooldown(&first).await?;
    ctx.one.in_cooldown(&second).await?;
    let await_cooldown_end = || async {
        // The second waiter always asks first.
        let second = ctx.peer().claim(&second).await?.state;
        ensure!(!matches!(second, State::Granted(_)), "the second waiter overtook the first: {second:?}");
        let first = ctx.peer().claim(&first).await?.state;
        Ok(matches!(first, State::Granted(_)).then_some(()))
    };
    ctx.eventually("the end of the cooldown", ctx.cooldown(), await_cooldown_end).await
}

async fn c13_a_try_during_a_cooldown_leaves_nothing(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", ctx.long()).await?;
    ctx.one.in_cooldown(&ctx.attempt(&released.name)).await?;
    ctx.one.is_free(&released.name).await?;
    Ok(())
}

async fn c13_a_cooldown_is_shown(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", ctx.cooldown()).await?;
    let Some(cooldown) = ctx.two.is_free(&released.name).await?.closed else {
        return Err(Failure::new("the snapshot omits the cooldown"));
    };
    ensure!(cooldown.by == *released.owner && cooldown.left <= ctx.cooldown(), "{cooldown:?}");
    ensure!(ctx.two.list("sh", None).await? == [released.name.clone()], "a lock in cooldown must be listed");
    let gone = || async { Ok(ctx.two.inspect(&released.name).await?.closed.is_none().then_some(())) };
    ctx.eventually("the end of the cooldown", ctx.cooldown(), gone).await?;
    if ctx.features.quorum {
        let unlisted = || async { Ok(ctx.two.list("sh", None).await?.is_empty().then_some(())) };
        ctx.eventually("the end of the cooldown on every node", ctx.cooldown(), unlisted).await?;
    }
    ensure!(ctx.two.list("sh", None).await?.is_empty(), "a lock must not be listed after its cooldown");
    Ok(())
}

async fn c13_only_a_holder_starts_a_cooldown(ctx: &Context) -> Check {
    let name = name("shut")?;
    let mode = || ReleaseMode::Closed { lasting: ctx.long(), note: Note::NONE };
    let never = ctx.claim(&name);
    let ended = ctx.one.release(&name, never.id, mode()).await?;
    ensure!(ended == Release::NotHeld, "the claim never held the lock: {ended:?}");
    ctx.one.granted(&ctx.claim(&name)).await?;
    let other_claim = ctx.two.release(&name, ctx.claim(&name).id, mode()).await?;
    ensure!(other_claim == Release::NotHeld, "another id holds nothing: {other_claim:?}");
    let closed = ctx.one.inspect(&name).await?.closed;
    ensure!(closed.is_none(), "a non-holder started a cooldown: {closed:?}");
    Ok(())
}

async fn c13_a_zero_cooldown_has_no_effect(ctx: &Context) -> Check {
    let released = start_cooldown(ctx, "shut", Duration::ZERO).await?;
    ctx.two.granted(&ctx.attempt(&released.name)).await?;
    Ok(())
}

async fn c13_a_shorter_cooldown_does_not_end_a_longer_one(ctx: &Context) -> Check {
    let name = name("shut")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name) };
    let long = reader();
    let short = reader();
    ctx.one.granted(&long).await?;
    ctx.one.granted(&short).await?;
    ctx.one.release_with_cooldown(&long, ctx.long(), "long").await?;
    ctx.one.release_with_cooldown(&short, ctx.cooldown() / 10, "short").await?;
    ctx.advance(ctx.cooldown() / 5).await;
    let cooldown = ctx.two.in_cooldown(&ctx.attempt(&name)).await?;
    ensure!(cooldown.note.text() == Some("long"), "the longer cooldown must win: {cooldown:?}");
    Ok(())
}
