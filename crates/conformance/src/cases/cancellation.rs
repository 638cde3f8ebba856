//! Clause 11: any future may be dropped at any await and any response may be lost. Whatever remains can be
//! released by id.

use std::time::Duration;

use leasehold_core::{
    Claim, Effect, Error, LockName, Note, Op, Release, ReleaseMode, Renew, Renewal, State, Store,
};

use crate::chaos::{Chaos, InjectedFault};
use crate::client::Client;
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    c11_a_claim_dropped_at_any_poll_leaves_nothing [],
    c11_a_waiter_dropped_at_any_poll_leaves_nothing [Queue],
    c11_a_wait_dropped_at_any_poll_keeps_its_position [Queue],
    c11_a_renewal_dropped_at_any_poll_loses_nothing [],
    c11_a_release_dropped_at_any_poll_can_be_repeated [],
    c11_a_release_with_cooldown_dropped_at_any_poll_can_be_repeated [Cooldown],
    c11_a_claim_with_a_lost_reply_can_be_retried [],
    c11_a_renewal_with_a_lost_reply_can_be_retried [],
    c11_a_release_with_a_lost_reply_can_be_retried [],
    c11_a_claim_overtaken_by_its_own_release_is_never_granted [],
    c11_a_late_claim_is_not_executed [],
    c11_a_claim_in_time_is_executed [],
}

/// More polls than any store call should need. Testing stops here for a call that needs more.
const MAX_POLLS: usize = 40;

/// Runs `round` with 0, 1, 2, ... polls until it reports that the call completed.
pub(super) async fn at_every_poll(mut round: impl AsyncFnMut(usize) -> Check<bool>) -> Check {
    for polls in 0..MAX_POLLS {
        let finished =
            round(polls).await.map_err(|failure| failure.during(format!("after {polls} polls")))?;
        if finished {
            return Ok(());
        }
    }
    Ok(())
}

/// Abandons a claim by releasing its id, as a client does, and checks that it can no longer be granted.
pub(super) async fn abandon(ctx: &Context, claim: &Claim) -> Check {
    let ended = ctx.one.end(claim).await?;
    let state = ctx.one.claim(claim).await?.state;
    ensure!(state == State::Spent, "an abandoned claim ({ended:?}) must not be granted: {state:?}");
    Ok(())
}

async fn c11_a_claim_dropped_at_any_poll_leaves_nothing(ctx: &Context) -> Check {
    let name = name("drop")?;
    at_every_poll(async |polls| {
        let claim = ctx.claim(&name);
        let finished = drop_after(polls, ctx.one.claim(&claim)).await.transpose()?.is_some();
        abandon(ctx, &claim).await?;
        ctx.two.is_free(&name).await?;
        let next = ctx.attempt(&name);
        ctx.two.granted(&next).await?;
        ctx.two.release_held(&next).await?;
        Ok(finished)
    })
    .await
}

async fn c11_a_waiter_dropped_at_any_poll_leaves_nothing(ctx: &Context) -> Check {
    let name = name("drop")?;
    let holder = ctx.claim(&name);
    ctx.two.granted(&holder).await?;
    at_every_poll(async |polls| {
        let waiter = ctx.fifo(&name);
        let finished = drop_after(polls, ctx.one.claim(&waiter)).await.transpose()?.is_some();
        abandon(ctx, &waiter).await?;
        let waiters = ctx.two.inspect(&name).await?.waiters;
        ensure!(waiters.is_empty(), "a queue entry was left behind: {waiters:?}");
        Ok(finished)
    })
    .await?;
    ctx.two.release_held(&holder).await?;
    ctx.two.granted(&ctx.attempt(&name)).await?;
    Ok(())
}

async fn c11_a_wait_dropped_at_any_poll_keeps_its_position(ctx: &Context) -> Check {
    let name = name("drop")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.two.granted(&holder).await?;
    for polls in 0..6 {
        let cursor = ctx.one.waits(&waiter).await?;
        drop_after(polls, ctx.one.changed(&name, &cursor)).await.transpose()?;
        let waiters = ctx.two.inspect(&name).await?.waiters;
        ensure!(waiters.len() == 1 && waiters[0].id == waiter.id, "after {polls} polls: {waiters:?}");
    }
    abandon(ctx, &waiter).await?;
    let waiters = ctx.two.inspect(&name).await?.waiters;
    ensure!(waiters.is_empty(), "a queue entry was left behind: {waiters:?}");
    Ok(())
}

async fn c11_a_renewal_dropped_at_any_poll_loses_nothing(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("drop")?);
    let token = ctx.one.granted(&claim).await?.token;
    at_every_poll(async |polls| {
        let finished = drop_after(polls, ctx.one.renew_one(&claim, token)).await.transpose()?.is_some();
        ctx.one.renewed(&claim, token).await?;
        ctx.two.waits(&ctx.attempt(&claim.name)).await?;
        Ok(finished)
    })
    .await?;
    ctx.one.release_held(&claim).await?;
    ctx.two.is_free(&claim.name).await?;
    Ok(())
}

async fn c11_a_release_dropped_at_any_poll_can_be_repeated(ctx: &Context) -> Check {
    let name = name("drop")?;
    at_every_poll(async |polls| {
        let claim = ctx.claim(&name);
        ctx.one.granted(&claim).await?;
        let finished = drop_after(polls, ctx.one.end(&claim)).await.transpose()?.is_some();
        abandon(ctx, &claim).await?;
        ctx.two.is_free(&name).await?;
        Ok(finished)
    })
    .await
}

async fn c11_a_release_with_cooldown_dropped_at_any_poll_can_be_repeated(ctx: &Context) -> Check {
    let mut round = 0;
    at_every_poll(async |polls| {
        round += 1;
        let claim = ctx.claim(&name(&format!("drop:{round}"))?);
        ctx.one.granted(&claim).await?;
        let mode = || ReleaseMode::Closed { lasting: ctx.long(), note: Note::NONE };
        let release = ctx.one.release(&claim.name, claim.id, mode());
        let finished = drop_after(polls, release).await.transpose()?.is_some();
        ctx.one.release(&claim.name, claim.id, mode()).await?;
        ctx.two.in_cooldown(&ctx.attempt(&claim.name)).await?;
        Ok(finished)
    })
    .await
}

/// Returns the first client wrapped for fault injection.
pub(super) fn chaos(ctx: &Context) -> (std::sync::Arc<Chaos>, Client) {
    let chaos = std::sync::Arc::new(Chaos::calm(ctx.one.store(), ctx.clock().clone()));
    let client = Client::new(std::sync::Arc::clone(&chaos) as std::sync::Arc<dyn Store>);
    (chaos, client)
}

pub(super) fn unknown<T: std::fmt::Debug>(response: Result<T, Error>) -> Check {
    match response {
        Err(error) if error.outcome_unknown() => Ok(()),
        other => Err(Failure::new(format!("expected an unknown outcome: {other:?}"))),
    }
}

async fn c11_a_claim_with_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    for fault in [InjectedFault::LosesReply, InjectedFault::LosesRequest] {
        let claim = ctx.claim(&name(&format!("lost:{fault:?}"))?);
        for _ in 0..3 {
            chaos.order(Op::Claim, fault);
            unknown(client.claim(&claim).await)?;
        }
        let grant = client.granted(&claim).await?;
        ensure!(grant.ttl > claim.ttl / 2, "a retry must be granted: {grant:?}");
        let holders = ctx.two.inspect(&claim.name).await?.holders;
        ensure!(
            holders.len() == 1 && holders[0].token == Some(grant.token),
            "expected one holder: {holders:?}"
        );
        client.release_held(&claim).await?;
    }
    Ok(())
}

async fn c11_a_renewal_with_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    let claim = ctx.claim(&name("lost")?);
    let token = client.granted(&claim).await?.token;
    for fault in [InjectedFault::LosesReply, InjectedFault::LosesRequest] {
        chaos.order(Op::Renew, fault);
        let responses = client.renew(&[Renew::first(&claim, token)]).await;
        ensure!(responses.len() == 1, "expected one result per claim, even if it is unknown: {responses:?}");
        for response in responses {
            unknown(response)?;
        }
        let renewed = client.renew_one(&claim, token).await?;
        ensure!(
            matches!(renewed, Renewal::Kept { .. }),
            "an unknown outcome must not lose the lease: {renewed:?}"
        );
    }
    client.release_held(&claim).await
}

async fn c11_a_release_with_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    let name = name("lost")?;
    for (fault, then) in
        [(InjectedFault::LosesReply, Release::NotHeld), (InjectedFault::LosesRequest, Release::Released)]
    {
        let claim = ctx.claim(&name);
        client.granted(&claim).await?;
        chaos.order(Op::Release, fault);
        unknown(client.release(&name, claim.id, ReleaseMode::Open).await)?;
        let ended = client.end(&claim).await?;
        ensure!(ended == then, "after {fault:?} the second release returned {ended:?}");
        ctx.two.is_free(&name).await?;
    }
    Ok(())
}

async fn c11_a_claim_overtaken_by_its_own_release_is_never_granted(ctx: &Context) -> Check {
    let name = name("overtaken")?;
    let claims = [ctx.attempt(&name), ctx.claim(&name)];
    for claim in claims {
        let ended = ctx.one.end(&claim).await?;
        ensure!(ended == Release::NotHeld, "the claim was never sent: {ended:?}");
        // The claim arrives later by another route, as it would over a slow connection.
        ctx.two.spent(&claim).await?;
        ctx.advance(Duration::from_millis(10)).await;
        ctx.two.spent(&claim).await?;
        ctx.one.is_free(&name).await?;
    }
    ctx.one.granted(&ctx.attempt(&name)).await?;
    Ok(())
}

async fn server_time(ctx: &Context, name: &LockName) -> Check<Option<leasehold_core::ServerTime>> {
    Ok(ctx.one.inspect(name).await?.server_time)
}

async fn c11_a_late_claim_is_not_executed(ctx: &Context) -> Check {
    let name = name("late")?;
    let not_after = server_time(ctx, &name).await?;
    if not_after.is_none() {
        // A store that does not report its time is never sent a deadline.
        return Ok(());
    }
    ctx.advance(Duration::from_millis(50)).await;
    let late = Claim { not_after, ..ctx.claim(&name) };
    let Err(error) = ctx.one.claim(&late).await else {
        return Err(Failure::new("a claim was executed after its deadline"));
    };
    let effect = if let Error::Store(error) = &error { error.effect } else { Effect::None };
    ensure!(effect == Effect::None, "the error must say that nothing was executed: {error}");
    ctx.two.is_free(&name).await?;
    Ok(())
}

async fn c11_a_claim_in_time_is_executed(ctx: &Context) -> Check {
    let name = name("timely")?;
    let not_after = server_time(ctx, &name).await?.map(|now| now.after(Duration::from_secs(60)));
    let claim = Claim { not_after, ..ctx.claim(&name) };
    ctx.one.granted(&claim).await?;
    ctx.two.granted(&claim).await?;
    ctx.one.release_held(&claim).await
}
