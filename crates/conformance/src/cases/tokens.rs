//! Clause 4: a lock's tokens strictly increase with each grant.

use leasehold_core::{Claim, LockMode, State, Token};

use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, Failure, ensure};

super::cases! {
    c04_tokens_rise_across_releases [],
    c04_tokens_rise_across_expiry [Expiry],
    c04_tokens_rise_across_an_emptied_queue [Queue],
    c04_tokens_rise_among_concurrent_holders [LockModes],
    c04_tokens_rise_although_the_wall_clock_steps_back [Counter, Stepping],
    c04_tokens_are_above_what_the_client_has_seen [Counter],
    c04_a_faulty_client_cannot_exhaust_the_tokens [Counter],
    c04_the_next_token_is_above_a_granted_range [],
    c04_a_proposal_is_granted_only_above_the_counter [Counter],
    c04_a_holder_may_raise_its_proposal [Counter],
    c04_a_proposal_far_ahead_of_the_clock_is_refused [Counter],
}

fn rises(last: Token, next: Token) -> Check<Token> {
    ensure!(next > last, "tokens must rise: {next:?} after {last:?}");
    Ok(next)
}

async fn c04_tokens_rise_across_releases(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let mut last = None;
    for round in 0..20 {
        let claim = ctx.attempt(&name);
        let client = if round % 2 == 0 { &ctx.one } else { &ctx.two };
        let token = client.granted(&claim).await?.token;
        last = Some(last.map_or(Ok(token), |last| rises(last, token))?);
        client.release_held(&claim).await?;
    }
    Ok(())
}

async fn c04_tokens_rise_across_expiry(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let ttl = ctx.short();
    let mut last = ctx.one.granted(&Claim { ttl, ..ctx.claim(&name) }).await?.token;
    for _ in 0..2 {
        let next = RetryingClaim::new(ctx, &ctx.two, Claim { ttl, ..ctx.attempt(&name) });
        let grant = ctx.eventually("a grant after an expiry", ttl, || next.granted()).await?;
        last = rises(last, grant.token)?;
    }
    Ok(())
}

async fn c04_tokens_rise_across_an_emptied_queue(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    let first = ctx.one.granted(&holder).await?.token;
    ctx.two.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    let second = rises(first, ctx.two.granted(&waiter).await?.token)?;
    ctx.two.release_held(&waiter).await?;
    ctx.one.is_free(&name).await?;
    // Long enough for a store that drops idle locks to drop this one.
    if ctx.movable() {
        ctx.advance(std::time::Duration::from_secs(3600)).await;
    }
    rises(second, ctx.one.granted(&ctx.claim(&name)).await?.token)?;
    Ok(())
}

async fn c04_tokens_rise_among_concurrent_holders(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let mut last = None;
    for round in 0..5 {
        let client = if round % 2 == 0 { &ctx.one } else { &ctx.two };
        let reader = Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name) };
        let token = client.granted(&reader).await?.token;
        last = Some(last.map_or(Ok(token), |last| rises(last, token))?);
    }
    Ok(())
}

async fn c04_tokens_rise_although_the_wall_clock_steps_back(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let mut last = None;
    for micros in [0, -1, -3_600_000_000, 7_200_000_000, -86_400_000_000] {
        ctx.clock().step_wall(micros);
        for _ in 0..3 {
            let claim = ctx.attempt(&name);
            let token = ctx.one.granted(&claim).await?.token;
            last = Some(last.map_or(Ok(token), |last| rises(last, token))?);
            ctx.one.release_held(&claim).await?;
        }
    }
    Ok(())
}

async fn c04_tokens_are_above_what_the_client_has_seen(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let claim = ctx.attempt(&name);
    let first = ctx.one.granted(&claim).await?.token;
    ctx.one.release_held(&claim).await?;
    // An hour ahead, as after a failover to a replica whose clock is behind.
    let seen = Token::new(first.get() + 3_600_000_000);
    let claim = Claim { seen, ..ctx.attempt(&name) };
    let second = ctx.one.granted(&claim).await?.token;
    ensure!(Some(second) > seen, "{second:?} is not above {seen:?}, which the client has seen");
    ctx.one.release_held(&claim).await?;
    rises(second, ctx.two.granted(&ctx.attempt(&name)).await?.token)?;
    Ok(())
}

async fn c04_a_faulty_client_cannot_exhaust_the_tokens(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let bogus = Token::new((1 << 53) - 2);
    let claim = Claim { seen: bogus, ..ctx.attempt(&name) };
    let first = ctx.one.granted(&claim).await?.token;
    ensure!(Some(first) < bogus, "{first:?} follows a bogus seen token");
    ctx.one.release_held(&claim).await?;
    rises(first, ctx.one.granted(&ctx.attempt(&name)).await?.token)?;
    Ok(())
}

async fn c04_the_next_token_is_above_a_granted_range(ctx: &Context) -> Check {
    let name = name("tokens")?;
    let mut last: Option<Token> = None;
    for _ in 0..4 {
        // A store grants a token range only while its counter is not ahead of its clock.
        ctx.advance(std::time::Duration::from_millis(1)).await;
        let claim = Claim { tokens: 50, ..ctx.attempt(&name) };
        let grant = ctx.one.granted(&claim).await?;
        ensure!((1..=50).contains(&grant.tokens), "50 tokens were asked for: {grant:?}");
        if let Some(last) = last {
            rises(last, grant.token)?;
        }
        last = grant.token.after(grant.tokens - 1);
        ctx.one.release_held(&claim).await?;
    }
    Ok(())
}

/// Proposes a token close to the store's clock, and returns it once granted.
async fn near(ctx: &Context, name: &leasehold_core::LockName) -> Check<Token> {
    // Some stores share one counter among all locks.
    ctx.advance(std::time::Duration::from_millis(1)).await;
    let other = ctx.attempt(&crate::context::name("clock")?);
    let clock = ctx.one.granted(&other).await?.token;
    ctx.one.release_held(&other).await?;
    let claim = Claim { proposed: after(clock, 1)?, ..ctx.attempt(name) };
    let token = ctx.one.granted(&claim).await?.token;
    ctx.one.release_held(&claim).await?;
    Ok(token)
}

fn after(token: Token, steps: u32) -> Check<Option<Token>> {
    token.after(steps).map(Some).ok_or_else(|| Failure::new("the token range is exhausted"))
}

async fn c04_a_proposal_is_granted_only_above_the_counter(ctx: &Context) -> Check {
    let name = name("proposals")?;
    let last = near(ctx, &name).await?;
    for proposed in [Some(last), Token::new(last.get() - 1), Token::new(1)] {
        let claim = Claim { proposed, ..ctx.attempt(&name) };
        match ctx.one.claim(&claim).await?.state {
            State::Refused { counter } => {
                ensure!(counter >= last, "a refusal names the counter, {last:?} at least: {counter:?}");
            }
            other => return Err(Failure::new(format!("{proposed:?} is not above {last:?}: {other:?}"))),
        }
        ctx.one.is_free(&name).await?;
    }
    let claim = Claim { proposed: after(last, 10)?, ..ctx.attempt(&name) };
    let grant = ctx.one.granted(&claim).await?;
    ensure!(Some(grant.token) == claim.proposed, "it must get the token it proposed: {grant:?}");
    ensure!(grant.tokens == 1, "a proposal is one token: {grant:?}");
    ctx.one.release_held(&claim).await?;
    rises(grant.token, near(ctx, &name).await?)?;
    Ok(())
}

async fn c04_a_holder_may_raise_its_proposal(ctx: &Context) -> Check {
    let name = name("proposals")?;
    let last = near(ctx, &name).await?;
    let first = Claim { proposed: after(last, 5)?, ..ctx.attempt(&name) };
    ctx.one.granted(&first).await?;
    let equal = ctx.one.granted(&first).await?;
    ensure!(Some(equal.token) == first.proposed, "an equal repeat is accepted: {equal:?}");
    let raised = Claim { proposed: after(last, 9)?, ..first.clone() };
    let grant = ctx.one.granted(&raised).await?;
    ensure!(Some(grant.token) == raised.proposed, "a raise is accepted: {grant:?}");
    let state = ctx.one.claim(&first).await?.state;
    ensure!(matches!(state, State::Refused { .. }), "a lower one is refused, not accepted: {state:?}");
    ctx.one.release_held(&first).await?;
    rises(grant.token, near(ctx, &name).await?)?;
    Ok(())
}

async fn c04_a_proposal_far_ahead_of_the_clock_is_refused(ctx: &Context) -> Check {
    let name = name("proposals")?;
    let last = near(ctx, &name).await?;
    let day = 24 * 3600 * 1_000_000;
    let claim = Claim { proposed: Token::new(last.get() + day), ..ctx.attempt(&name) };
    let state = ctx.one.claim(&claim).await?.state;
    ensure!(matches!(state, State::Refused { .. }), "a proposal a day ahead is refused: {state:?}");
    rises(last, near(ctx, &name).await?)?;
    Ok(())
}
