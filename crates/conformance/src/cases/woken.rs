//! Clause 9: the claim that a waiter sends after a wake-up may get the full TTL, and is otherwise an ordinary claim.

use leasehold_core::{Claim, ClaimKind, Grant, SHORT_GRANT, State, WAITER_TTL};

use crate::context::{Context, name};
use crate::{Check, Failure, ensure};

super::cases! {
    c09_a_woken_waiter_gets_the_full_ttl [Queue, FullGrantWhenWoken],
    c09_a_woken_waiter_keeps_its_position [Queue],
    c09_a_woken_waiter_that_is_refused_still_expires [Queue, Expiry],
    c09_a_woken_waiter_does_not_extend_its_grant [Queue, PerClaim, Movable],
}

/// Returns a holder and a waiter behind it.
async fn holder_and_waiter(ctx: &Context) -> Check<(Claim, Claim)> {
    let name = name("woken")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.peer().granted(&holder).await?;
    ctx.one.waits(&waiter).await?;
    Ok((holder, waiter))
}

async fn granted_when_woken(ctx: &Context, claim: &Claim) -> Check<Grant> {
    match ctx.one.store().claim(claim, ClaimKind::Woken).await?.state {
        State::Granted(grant) => Ok(grant),
        other => Err(Failure::new(format!("the first waiter should be granted: {other:?}"))),
    }
}

async fn refused_when_woken(ctx: &Context, claim: &Claim) -> Check {
    let state = ctx.one.store().claim(claim, ClaimKind::Woken).await?.state;
    ensure!(matches!(state, State::Waiting { .. }), "it is not this waiter's turn: {state:?}");
    Ok(())
}

async fn c09_a_woken_waiter_gets_the_full_ttl(ctx: &Context) -> Check {
    let (holder, waiter) = holder_and_waiter(ctx).await?;
    ctx.peer().release_held(&holder).await?;
    let grant = granted_when_woken(ctx, &waiter).await?;
    ensure!(grant.ttl > waiter.ttl / 2, "a woken waiter's grant must not be short: {grant:?}");
    // Without a renewal, the lease outlasts both a short grant and a queue entry.
    ctx.advance(WAITER_TTL + SHORT_GRANT).await;
    ctx.peer().waits(&ctx.attempt(&waiter.name)).await?;
    let holders = ctx.peer().inspect(&waiter.name).await?.holders;
    let is_confirmed = matches!(&holders[..], [holder] if holder.id == waiter.id && holder.tenure > 0);
    ensure!(is_confirmed, "the waiter must be shown as a confirmed holder: {holders:?}");
    ctx.one.renewed(&waiter, grant.token).await?;
    ctx.one.release_held(&waiter).await
}

async fn c09_a_woken_waiter_keeps_its_position(ctx: &Context) -> Check {
    // A refused claim leaves the entry its usual lifetime.
    ctx.within(WAITER_TTL, wake_out_of_turn(ctx)).await.map(drop)
}

async fn wake_out_of_turn(ctx: &Context) -> Check {
    let (holder, first) = holder_and_waiter(ctx).await?;
    let second = ctx.fifo(&first.name);
    ctx.one.waits(&second).await?;
    refused_when_woken(ctx, &first).await?;
    ctx.peer().release_held(&holder).await?;
    refused_when_woken(ctx, &second).await?;
    let earlier = granted_when_woken(ctx, &first).await?;
    ctx.one.release_held(&first).await?;
    let later = granted_when_woken(ctx, &second).await?;
    ensure!(later.token > earlier.token, "tokens must increase: {earlier:?}, then {later:?}");
    Ok(())
}

async fn c09_a_woken_waiter_that_is_refused_still_expires(ctx: &Context) -> Check {
    let name = name("woken")?;
    let waiter = ctx.fifo(&name);
    ctx.peer().granted(&ctx.claim(&name)).await?;
    ctx.one.without_allowance().waits(&waiter).await?;
    refused_when_woken(ctx, &waiter).await?;
    let is_gone = || async { Ok(ctx.peer().inspect(&waiter.name).await?.waiters.is_empty().then_some(())) };
    ctx.eventually("the expiry of the dead waiter's entry", WAITER_TTL, is_gone).await
}

async fn c09_a_woken_waiter_does_not_extend_its_grant(ctx: &Context) -> Check {
    let (holder, waiter) = holder_and_waiter(ctx).await?;
    ctx.peer().release_held(&holder).await?;
    let first = granted_when_woken(ctx, &waiter).await?;
    ctx.advance(SHORT_GRANT / 4).await;
    let repeat = granted_when_woken(ctx, &waiter).await?;
    let is_same = repeat.token == first.token && repeat.ttl < first.ttl;
    ensure!(is_same, "a repeat must return what is left of {first:?}: {repeat:?}");
    Ok(())
}
