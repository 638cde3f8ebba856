//! Clauses 7, 8 and 12: how long a grant lasts, what a renewal guarantees, and that only a claim's own id
//! affects it.

use leasehold_core::{Claim, Release, ReleaseMode, Renew, Renewal, Token};

use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, Failure, ensure};

super::cases! {
    c07_a_grant_counts_from_its_request [Expiry],
    c07_a_renewal_counts_from_its_request [Expiry],
    c07_a_retry_reports_the_remaining_ttl [Expiry],
    c08_a_renewal_keeps_a_lease [Expiry],
    c08_renewing_a_released_lease_reports_a_loss [],
    c08_renewing_an_expired_lease_reports_a_loss [Expiry],
    c08_renewing_a_replaced_lease_reports_a_loss [Expiry],
    c08_renewing_a_waiter_reports_a_loss_and_keeps_its_position [Queue],
    c08_a_renewal_never_creates [],
    c08_a_renewal_extends_no_other_lease [Expiry],
    c08_a_batch_is_answered_in_its_order [],
    c08_an_empty_batch_has_no_answers [],
    c12_another_id_cannot_release_a_lease [],
    c12_another_id_cannot_renew_a_lease [],
    c12_releasing_an_expired_lease_does_not_end_the_next [Expiry],
    c12_a_release_names_its_own_lock_only [],
}

/// Checks that no other claim is granted before `asked + ttl`, and that one is granted soon after.
async fn holds(
    ctx: &Context,
    holder: &Claim,
    asked: leasehold_core::BootTime,
    ttl: std::time::Duration,
) -> Check {
    let attempt = RetryingClaim::new(ctx, &ctx.two, ctx.attempt(&holder.name));
    let taken = || async { Ok(attempt.granted().await?.map(|_| ctx.since(asked))) };
    let after = ctx.eventually("the end of a lease", ttl, taken).await?;
    ensure!(after >= ttl, "a lease of {ttl:?} was granted to another claim after {after:?}");
    ctx.two.release_held(&attempt.claim()).await
}

async fn c07_a_grant_counts_from_its_request(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("ttl")?) };
    let asked = ctx.clock().now();
    let grant = ctx.one.granted(&claim).await?;
    ensure!(!grant.ttl.is_zero(), "the grant has a zero TTL: {grant:?}");
    holds(ctx, &claim, asked, grant.ttl).await
}

async fn c07_a_renewal_counts_from_its_request(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("ttl")?) };
    let token = ctx.one.granted(&claim).await?.token;
    ctx.advance(claim.ttl / 3).await;
    let asked = ctx.clock().now();
    let ttl = ctx.one.renewed(&claim, token).await?;
    holds(ctx, &claim, asked, ttl).await
}

async fn c07_a_retry_reports_the_remaining_ttl(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("ttl")?) };
    ctx.one.granted(&claim).await?;
    // In a store without a clock, the TTL counts from the other client's first look.
    ctx.two.waits(&ctx.attempt(&claim.name)).await?;
    ctx.advance(claim.ttl / 3).await;
    let asked = ctx.clock().now();
    let grant = ctx.one.granted(&claim).await?;
    ensure!(grant.ttl <= claim.ttl * 3 / 4, "a third of {:?} has passed: {grant:?}", claim.ttl);
    holds(ctx, &claim, asked, grant.ttl).await
}

async fn c08_a_renewal_keeps_a_lease(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("kept")?) };
    let token = ctx.one.granted(&claim).await?.token;
    let renewals = 6;
    for _ in 0..renewals {
        ctx.advance(claim.ttl / 3).await;
        ctx.one.renewed(&claim, token).await?;
        ctx.two.waits(&ctx.attempt(&claim.name)).await?;
    }
    let holders = ctx.two.inspect(&claim.name).await?.holders;
    let Some(entry) = holders.first() else { return Err(Failure::new("a renewed lease is not shown")) };
    // A store that renews without writing reports zero.
    let counted = [0, renewals].contains(&entry.renewals);
    ensure!(counted, "{renewals} renewals are shown as {}", entry.renewals);
    ensure!(entry.renewed.is_zero() || !ctx.movable(), "it was renewed just now: {entry:?}");
    ensure!(entry.token == Some(token), "a renewal must not change the token: {entry:?}");
    ctx.one.release_held(&claim).await
}

async fn is_lost(ctx: &Context, claim: &Claim, token: Token) -> Check {
    for client in [&ctx.one, &ctx.two] {
        let renewed = client.renew_one(claim, token).await?;
        ensure!(
            renewed == Renewal::Lost,
            "renewing a claim that is not held must report a loss: {renewed:?}"
        );
    }
    Ok(())
}

async fn c08_renewing_a_released_lease_reports_a_loss(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("released")?);
    let token = ctx.one.granted(&claim).await?.token;
    ctx.two.release_held(&claim).await?;
    is_lost(ctx, &claim, token).await?;
    ctx.one.is_free(&claim.name).await?;
    Ok(())
}

async fn expires(ctx: &Context, claim: &Claim) -> Check {
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the expiry of an unrenewed lease", claim.ttl, gone).await
}

async fn c08_renewing_an_expired_lease_reports_a_loss(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("expired")?) };
    let token = ctx.one.granted(&claim).await?.token;
    expires(ctx, &claim).await?;
    is_lost(ctx, &claim, token).await?;
    ctx.one.is_free(&claim.name).await?;
    ctx.two.granted(&ctx.attempt(&claim.name)).await?;
    Ok(())
}

async fn c08_renewing_a_replaced_lease_reports_a_loss(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("superseded")?) };
    let token = ctx.one.granted(&claim).await?.token;
    expires(ctx, &claim).await?;
    let next = ctx.claim(&claim.name);
    let theirs = ctx.two.granted(&next).await?.token;
    is_lost(ctx, &claim, token).await?;
    let holders = ctx.one.inspect(&claim.name).await?.holders;
    let held: Vec<_> = holders.iter().map(|entry| (entry.id, entry.token)).collect();
    ensure!(held == [(next.id, Some(theirs))], "the next lease must be unchanged: {holders:?}");
    Ok(())
}

async fn c08_renewing_a_waiter_reports_a_loss_and_keeps_its_position(ctx: &Context) -> Check {
    let name = name("waiter")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    let token = ctx.one.granted(&holder).await?.token;
    ctx.one.waits(&waiter).await?;
    let renewed = ctx.one.renew_one(&waiter, token).await?;
    ensure!(renewed == Renewal::Lost, "a waiter must not be renewed: {renewed:?}");
    ctx.one.release_held(&holder).await?;
    ctx.one.granted(&waiter).await?;
    Ok(())
}

async fn c08_a_renewal_never_creates(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("never")?);
    let Some(token) = Token::new(7) else { return Err(Failure::new("7 is a token")) };
    is_lost(ctx, &claim, token).await?;
    ctx.one.is_free(&claim.name).await?;
    let listed = ctx.one.list("", None).await?;
    ensure!(listed.is_empty(), "a renewal created a lock: {listed:?}");
    ctx.two.granted(&ctx.attempt(&claim.name)).await?;
    Ok(())
}

async fn c08_a_renewal_extends_no_other_lease(ctx: &Context) -> Check {
    // Same owner and same client, so a store that only renewed the session would keep both.
    let ttl = ctx.short();
    let renewed = Claim { ttl, ..ctx.claim(&name("one")?) };
    let left = Claim { ttl, owner: renewed.owner.clone(), ..ctx.claim(&name("other")?) };
    let token = ctx.one.granted(&renewed).await?.token;
    let lost = ctx.one.granted(&left).await?.token;
    let gone = || async {
        ctx.one.renewed(&renewed, token).await?;
        Ok(ctx.two.inspect(&left.name).await?.holders.is_empty().then_some(()))
    };
    ctx.eventually("the end of the lease that is not renewed", ttl, gone).await?;
    let response = ctx.one.renew_one(&left, lost).await?;
    ensure!(response == Renewal::Lost, "renewing one claim extended another");
    ctx.two.granted(&ctx.attempt(&left.name)).await?;
    ctx.one.release_held(&renewed).await
}

async fn c08_a_batch_is_answered_in_its_order(ctx: &Context) -> Check {
    let held = [ctx.claim(&name("a")?), ctx.claim(&name("b")?), ctx.claim(&name("c")?)];
    let mut tokens = Vec::new();
    for claim in &held {
        tokens.push(ctx.one.granted(claim).await?.token);
    }
    let never = ctx.claim(&name("d")?);
    ctx.one.release_held(&held[1]).await?;
    let batch = [
        Renew::first(&never, tokens[0]),
        Renew::first(&held[0], tokens[0]),
        Renew::first(&held[1], tokens[1]),
        Renew::first(&held[2], tokens[2]),
        Renew::first(&held[0], tokens[0]),
    ];
    let mut kept = Vec::new();
    for response in ctx.two.renew(&batch).await {
        kept.push(matches!(response?, Renewal::Kept { .. }));
    }
    ensure!(kept == [false, true, false, true, true], "expected one result per claim, in order: {kept:?}");
    Ok(())
}

async fn c08_an_empty_batch_has_no_answers(ctx: &Context) -> Check {
    let responses = ctx.one.renew(&[]).await;
    ensure!(responses.is_empty(), "an empty batch must have no results: {responses:?}");
    Ok(())
}

async fn c12_another_id_cannot_release_a_lease(ctx: &Context) -> Check {
    let holder = ctx.claim(&name("mine")?);
    let token = ctx.one.granted(&holder).await?.token;
    // Use the same owner, because only the id may count.
    let other_claim = Claim { owner: holder.owner.clone(), ..ctx.claim(&holder.name) };
    for client in [&ctx.one, &ctx.two] {
        let ended = client.release(&holder.name, other_claim.id, ReleaseMode::Open).await?;
        ensure!(ended == Release::NotHeld, "a release with another id should find nothing: {ended:?}");
    }
    ctx.two.waits(&ctx.attempt(&holder.name)).await?;
    ctx.one.renewed(&holder, token).await?;
    ctx.one.release_held(&holder).await
}

async fn c12_another_id_cannot_renew_a_lease(ctx: &Context) -> Check {
    let holder = ctx.claim(&name("mine")?);
    let token = ctx.one.granted(&holder).await?.token;
    let other_claim = Claim { owner: holder.owner.clone(), ..ctx.claim(&holder.name) };
    let renewed = ctx.one.renew_one(&other_claim, token).await?;
    ensure!(renewed == Renewal::Lost, "a renewal with another id should find nothing: {renewed:?}");
    let holders = ctx.one.inspect(&holder.name).await?.holders;
    ensure!(holders.len() == 1 && holders[0].renewals == 0, "another id renewed the lease: {holders:?}");
    Ok(())
}

async fn c12_releasing_an_expired_lease_does_not_end_the_next(ctx: &Context) -> Check {
    let first = Claim { ttl: ctx.short(), ..ctx.claim(&name("late")?) };
    ctx.one.granted(&first).await?;
    expires(ctx, &first).await?;
    let next = ctx.claim(&first.name);
    let token = ctx.two.granted(&next).await?.token;
    let ended = ctx.one.end(&first).await?;
    ensure!(ended == Release::NotHeld, "an expired claim must not be held: {ended:?}");
    ctx.two.renewed(&next, token).await?;
    ctx.one.waits(&ctx.attempt(&first.name)).await?;
    Ok(())
}

async fn c12_a_release_names_its_own_lock_only(ctx: &Context) -> Check {
    let one = ctx.claim(&name("one")?);
    let other = ctx.claim(&name("other")?);
    ctx.one.granted(&one).await?;
    ctx.one.granted(&other).await?;
    ctx.one.release_held(&one).await?;
    ctx.two.waits(&ctx.attempt(&other.name)).await?;
    ctx.one.release_held(&other).await
}
