//! Clause 19: a lease that ends without a release may leave a cooldown. A released lease does not.

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, Cooldown, Expiry, LockDelay, LockMode, Release, SHORT_GRANT, State, WAITER_TTL,
};

use super::waiter_ttl::short_grant;
use super::waits::ends_within;
use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, Failure, ensure};

super::cases! {
    c19_an_expired_lease_starts_the_lock_delay [LockDelay, Expiry],
    c19_a_released_lease_starts_no_lock_delay [LockDelay],
    c19_a_broken_lease_starts_no_lock_delay [LockDelay],
    c19_the_minimum_hold_counts_from_the_grant [LockDelay, Expiry],
    c19_the_delay_counts_from_the_end [LockDelay, Expiry],
    c19_the_longer_of_both_counts [LockDelay, Expiry],
    c19_without_a_lock_delay_the_lock_is_free_at_once [LockDelay, Expiry],
    c19_a_lock_delay_is_shown_before_any_new_claim [LockDelay, Expiry],
    c19_a_waiter_is_granted_when_the_delay_ends [LockDelay, Expiry, Queue],
    c19_a_watcher_is_woken_when_the_delay_ends [LockDelay, Expiry],
    c19_an_expired_short_grant_starts_the_lock_delay [LockDelay, PerClaim, Queue],
    c19_an_expired_waiter_starts_no_lock_delay [LockDelay, Expiry, Queue],
    c19_live_readers_keep_their_leases [LockDelay, Expiry, LockModes],
    c19_a_shorter_delay_does_not_end_a_cooldown [LockDelay, Expiry, Cooldown, LockModes],
    c19_a_transferred_lease_starts_no_lock_delay [LockDelay, Expiry, Transfer],
    c19_a_lock_delay_blocks_a_batch [LockDelay, Expiry, Batch],
    c19_an_upgrade_waits_for_the_lock_delay [LockDelay, Expiry, LockModes, Conversion],
}

fn delayed(delay: Duration) -> LockDelay {
    LockDelay { delay, at_least: Duration::ZERO }
}

/// Acquires a lease that is never renewed or released. Returns its claim and the time of the request.
async fn abandoned_lease(ctx: &Context, text: &str, lock_delay: LockDelay) -> Check<(Claim, BootTime)> {
    let claim = Claim { ttl: ctx.short(), lock_delay, ..ctx.claim(&name(text)?) };
    let asked = ctx.clock().now();
    ctx.one.granted(&claim).await?;
    Ok((claim, asked))
}

/// Waits until the lease has expired.
async fn await_expiry(ctx: &Context, claim: &Claim) -> Check {
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the expiry of an unrenewed lease", claim.ttl, gone).await
}

/// Waits until the lease has expired and its cooldown has begun.
async fn await_cooldown(ctx: &Context, claim: &Claim) -> Check {
    await_expiry(ctx, claim).await?;
    if !ctx.features.quorum {
        return Ok(());
    }
    // In a quorum store, the lease expires on each server at a slightly different time.
    let in_cooldown = || async { Ok(ctx.two.inspect(&claim.name).await?.closed.map(drop)) };
    ctx.eventually("the cooldown after an expired lease", ctx.cooldown(), in_cooldown).await
}

/// Waits for the cooldown to end, and returns how long after `since` a try was granted.
async fn await_cooldown_end(
    ctx: &Context,
    claim: &Claim,
    since: BootTime,
    expected: Duration,
) -> Check<Duration> {
    let retrying = RetryingClaim::new(ctx, &ctx.two, ctx.attempt(&claim.name));
    ctx.eventually("the end of the cooldown", expected, || retrying.granted()).await?;
    Ok(ctx.since(since))
}

async fn expect_cooldown(ctx: &Context, claim: &Claim) -> Check<Cooldown> {
    let retrying = RetryingClaim::new(ctx, &ctx.two, ctx.attempt(&claim.name));
    let observed = || async {
        match retrying.attempt().await? {
            State::Closed(cooldown) => Ok(Some(cooldown)),
            // If one server of a quorum is slow, the other responses may not reveal the cooldown.
            State::Waiting { .. } if ctx.features.quorum => Ok(None),
            other => Err(Failure::new(format!("a claim should find the lock in cooldown: {other:?}"))),
        }
    };
    let cooldown = ctx.eventually("the report of the cooldown", ctx.cooldown(), observed).await?;
    ensure!(cooldown.by == *claim.owner, "the cooldown must name the lease's owner: {cooldown:?}");
    Ok(cooldown)
}

async fn c19_an_expired_lease_starts_the_lock_delay(ctx: &Context) -> Check {
    let (claim, asked) = abandoned_lease(ctx, "shut", delayed(ctx.cooldown())).await?;
    await_cooldown(ctx, &claim).await?;
    let cooldown = expect_cooldown(ctx, &claim).await?;
    ensure!(cooldown.left <= ctx.cooldown(), "the cooldown is longer than requested: {cooldown:?}");
    let waits = ctx.claim(&claim.name);
    ctx.two.in_cooldown(&waits).await?;
    ctx.two.end(&waits).await?;
    ctx.one.spent(&claim).await?;
    let after = await_cooldown_end(ctx, &claim, asked, ctx.cooldown()).await?;
    ensure!(after >= claim.ttl + ctx.cooldown(), "{after:?} after the grant is too early: {claim:?}");
    ctx.one.spent(&claim).await
}

async fn c19_a_released_lease_starts_no_lock_delay(ctx: &Context) -> Check {
    let lock_delay = LockDelay { delay: ctx.long(), at_least: ctx.long() };
    let (claim, _) = abandoned_lease(ctx, "clean", lock_delay).await?;
    ctx.one.release_held(&claim).await?;
    ctx.two.granted(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c19_a_broken_lease_starts_no_lock_delay(ctx: &Context) -> Check {
    let (claim, _) = abandoned_lease(ctx, "broken", delayed(ctx.long())).await?;
    let ended = ctx.two.end(&claim).await?;
    ensure!(ended == Release::Released, "any client may release by id: {ended:?}");
    ctx.two.granted(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c19_the_minimum_hold_counts_from_the_grant(ctx: &Context) -> Check {
    let at_least = ctx.short() + ctx.cooldown();
    let lock_delay = LockDelay { delay: Duration::ZERO, at_least };
    let (claim, asked) = abandoned_lease(ctx, "least", lock_delay).await?;
    let round_trip = ctx.since(asked);
    await_cooldown(ctx, &claim).await?;
    let cooldown = expect_cooldown(ctx, &claim).await?;
    ensure!(
        cooldown.left <= ctx.cooldown() + round_trip,
        "too much remains of {at_least:?} after {:?}: {cooldown:?}",
        claim.ttl
    );
    let after = await_cooldown_end(ctx, &claim, asked, ctx.cooldown()).await?;
    ensure!(
        after >= at_least,
        "in cooldown for {at_least:?} from the grant, the cooldown ended after {after:?}"
    );
    // Just above the TTL, where a session that carries the lease may outlive both.
    let at_least = claim.ttl * 4 / 3;
    let (claim, asked) =
        abandoned_lease(ctx, "a little longer", LockDelay { delay: Duration::ZERO, at_least }).await?;
    let after = await_cooldown_end(ctx, &claim, asked, at_least).await?;
    ensure!(
        after >= at_least,
        "in cooldown for {at_least:?} from the grant, the cooldown ended after {after:?}"
    );
    // A lease that outlasted `at_least` leaves no cooldown.
    let lock_delay = LockDelay { delay: Duration::ZERO, at_least: claim.ttl / 2 };
    let (claim, _) = abandoned_lease(ctx, "long enough", lock_delay).await?;
    await_expiry(ctx, &claim).await?;
    ctx.two.granted(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c19_the_delay_counts_from_the_end(ctx: &Context) -> Check {
    let (claim, _) = abandoned_lease(ctx, "renewed", delayed(ctx.cooldown())).await?;
    let token = ctx.one.granted(&claim).await?.token;
    ctx.advance(claim.ttl / 3).await;
    let renewed = ctx.clock().now();
    let ttl = ctx.one.renewed(&claim, token).await?.min(claim.ttl);
    await_cooldown(ctx, &claim).await?;
    expect_cooldown(ctx, &claim).await?;
    let after = await_cooldown_end(ctx, &claim, renewed, ctx.cooldown()).await?;
    ensure!(after >= ttl + ctx.cooldown(), "a renewed lease ends later: the cooldown ended after {after:?}");
    Ok(())
}

async fn c19_the_longer_of_both_counts(ctx: &Context) -> Check {
    let long = ctx.short() + 2 * ctx.cooldown();
    for (text, lock_delay) in [
        ("delay", LockDelay { delay: 2 * ctx.cooldown(), at_least: ctx.short() + ctx.cooldown() }),
        ("least", LockDelay { delay: ctx.cooldown(), at_least: long }),
    ] {
        let (claim, asked) = abandoned_lease(ctx, text, lock_delay).await?;
        await_expiry(ctx, &claim).await?;
        let after = await_cooldown_end(ctx, &claim, asked, 2 * ctx.cooldown()).await?;
        ensure!(
            after >= long,
            "{text}: in cooldown until {long:?} after the grant, the cooldown ended after {after:?}"
        );
    }
    Ok(())
}

async fn c19_without_a_lock_delay_the_lock_is_free_at_once(ctx: &Context) -> Check {
    let (claim, _) = abandoned_lease(ctx, "free", LockDelay::NONE).await?;
    await_expiry(ctx, &claim).await?;
    let seen = ctx.two.is_free(&claim.name).await?;
    ensure!(seen.closed.is_none(), "no cooldown must remain: {seen:?}");
    ctx.two.granted(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c19_a_lock_delay_is_shown_before_any_new_claim(ctx: &Context) -> Check {
    let (claim, _) = abandoned_lease(ctx, "shown", delayed(ctx.cooldown())).await?;
    await_cooldown(ctx, &claim).await?;
    // The end of a session is not recorded, so until a claim does, the delay counts from the latest possible end.
    let sessions = ctx.features.capabilities.expiry == Expiry::Session;
    let longest = ctx.cooldown() + if sessions { 3 * claim.ttl } else { Duration::ZERO };
    for client in [&ctx.one, &ctx.two] {
        let Some(closed) = client.is_free(&claim.name).await?.closed else {
            return Err(Failure::new("the snapshot omits the cooldown"));
        };
        ensure!(closed.by == *claim.owner && closed.left <= longest, "{closed:?}");
        ensure!(client.list("sho", None).await? == [claim.name.clone()], "a lock in cooldown must be listed");
    }
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.closed.is_none().then_some(())) };
    ctx.eventually("the end of a cooldown on an idle lock", longest, gone).await?;
    if ctx.features.quorum {
        let unlisted = || async { Ok(ctx.two.list("sho", None).await?.is_empty().then_some(())) };
        ctx.eventually("the end of the cooldown on every node", ctx.cooldown(), unlisted).await?;
    }
    ensure!(ctx.two.list("sho", None).await?.is_empty(), "a lock must not be listed after its cooldown");
    ctx.two.granted(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c19_a_waiter_is_granted_when_the_delay_ends(ctx: &Context) -> Check {
    let (claim, asked) = abandoned_lease(ctx, "line", delayed(ctx.cooldown())).await?;
    let first = ctx.fifo(&claim.name);
    let second = ctx.fifo(&claim.name);
    ctx.two.waits(&first).await?;
    ctx.two.waits(&second).await?;
    let all = claim.ttl + ctx.cooldown();
    let in_cooldown = || async {
        let state = ctx.two.claim(&first).await?.state;
        ctx.two.claim(&second).await?;
        Ok(if let State::Closed(cooldown) = state { Some(cooldown.left) } else { None })
    };
    let left = ctx.eventually("the start of the lock delay", claim.ttl, in_cooldown).await?;
    let ends = ctx.clock().now().after(left);
    // The second waiter always asks first. It must not ask once the first holds the lock, because nothing renews
    // that grant.
    let ask = || async {
        let state = ctx.two.claim(&second).await?.state;
        ensure!(!matches!(state, State::Granted(_)), "the second waiter overtook the first: {state:?}");
        Check::Ok(ctx.two.claim(&first).await?)
    };
    // The wait refreshes no queue entry, so it covers only the end of the delay.
    let last = WAITER_TTL / 4;
    let mut status = ask().await?;
    while matches!(status.state, State::Closed(_)) && ctx.clock().now().after(last) < ends {
        ctx.advance(ends.since(ctx.clock().now()).saturating_sub(last).min(WAITER_TTL / 8)).await;
        status = ask().await?;
    }
    if matches!(status.state, State::Closed(_)) {
        let wait = ctx.two.changed(&claim.name, &status.cursor);
        ends_within(ctx, "the end of a wait during a cooldown", last, wait).await?;
    } else {
        ensure!(!ctx.movable(), "the lock must still be in cooldown: {status:?}");
    }
    if !matches!(status.state, State::Granted(_)) {
        let goes = || async { Ok(matches!(ask().await?.state, State::Granted(_)).then_some(())) };
        ctx.eventually("the grant to the first waiter", ctx.cooldown(), goes).await?;
    }
    ensure!(ctx.since(asked) >= all, "the cooldown ended after {:?}", ctx.since(asked));
    Ok(())
}

/// No operation sweeps the queue, so the cooldown is never stored. An observer must still be woken at its
/// start and at its end.
async fn c19_a_watcher_is_woken_when_the_delay_ends(ctx: &Context) -> Check {
    // Longer than the steps by which a frozen clock is advanced to the end of the lease.
    let delay = ctx.cooldown().max(ctx.short() / 4);
    let (claim, _) = abandoned_lease(ctx, "look", delayed(delay)).await?;
    let held = ctx.two.inspect(&claim.name).await?.cursor;
    let wait = ctx.two.changed(&claim.name, &held);
    ends_within(ctx, "the end of a watcher's wait", claim.ttl, wait).await?;
    await_cooldown(ctx, &claim).await?;
    let in_cooldown = ctx.two.inspect(&claim.name).await?;
    ensure!(in_cooldown.closed.is_some(), "the lock must be in cooldown: {in_cooldown:?}");
    let wait = ctx.two.changed(&claim.name, &in_cooldown.cursor);
    ends_within(ctx, "the end of a wait for the cooldown to end", delay, wait).await?;
    let open = || async { Ok(ctx.two.inspect(&claim.name).await?.closed.is_none().then_some(())) };
    ctx.eventually("the end of the cooldown", delay, open).await?;
    // Old cursors stay stale, whatever happens to the queue later.
    for _ in 0..3 {
        let other = ctx.attempt(&claim.name);
        ctx.one.granted(&other).await?;
        ctx.soon("a wait on a stale cursor", ctx.two.changed(&claim.name, &in_cooldown.cursor)).await??;
        ctx.one.release_held(&other).await?;
        ctx.soon("a wait on a stale cursor", ctx.two.changed(&claim.name, &held)).await??;
    }
    Ok(())
}

/// The store cannot know whether the waiter ever saw its grant.
async fn c19_an_expired_short_grant_starts_the_lock_delay(ctx: &Context) -> Check {
    let name = name("waiter")?;
    let waiter = Claim { lock_delay: delayed(ctx.cooldown()), ..ctx.fifo(&name) };
    let asked = ctx.clock().now();
    let Some(_) = short_grant(ctx, &waiter).await? else { return Ok(()) };
    let gone = || async { Ok(ctx.two.inspect(&name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the end of a short grant", SHORT_GRANT, gone).await?;
    expect_cooldown(ctx, &waiter).await?;
    let after = await_cooldown_end(ctx, &waiter, asked, ctx.cooldown()).await?;
    ensure!(after >= SHORT_GRANT + ctx.cooldown(), "the cooldown ended after {after:?}");
    Ok(())
}

async fn c19_an_expired_waiter_starts_no_lock_delay(ctx: &Context) -> Check {
    let name = name("place")?;
    let holder = ctx.claim(&name);
    ctx.one.granted(&holder).await?;
    let waiter = Claim { lock_delay: delayed(ctx.long()), ..ctx.fifo(&name) };
    ctx.two.without_allowance().waits(&waiter).await?;
    let gone = || async { Ok(ctx.two.inspect(&name).await?.waiters.is_empty().then_some(())) };
    ctx.eventually("the expiry of a queue entry", WAITER_TTL, gone).await?;
    ctx.one.end(&holder).await?;
    ctx.two.granted(&ctx.attempt(&name)).await.map(drop)
}

async fn c19_live_readers_keep_their_leases(ctx: &Context) -> Check {
    let name = name("readers")?;
    let lives = Claim { lock_mode: LockMode::SHARED, ttl: 2 * ctx.short(), ..ctx.claim(&name) };
    let abandoned_lease =
        Claim { ttl: ctx.short(), lock_delay: delayed(ctx.long()), id: ctx.claim(&name).id, ..lives.clone() };
    let token = ctx.one.granted(&lives).await?.token;
    ctx.one.granted(&abandoned_lease).await?;
    let gone = || async {
        ctx.one.renewed(&lives, token).await?;
        Ok((ctx.two.inspect(&name).await?.holders.len() == 1).then_some(()))
    };
    ctx.eventually("the expiry of an unrenewed lease", abandoned_lease.ttl, gone).await?;
    ctx.one.renewed(&lives, token).await?;
    ctx.two.in_cooldown(&Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name) }).await?;
    ctx.one.release_held(&lives).await
}

async fn c19_a_shorter_delay_does_not_end_a_cooldown(ctx: &Context) -> Check {
    let name = name("longer")?;
    let lock_mode = LockMode::SHARED;
    let abandoned_lease =
        Claim { lock_mode, ttl: ctx.short(), lock_delay: delayed(ctx.cooldown() / 4), ..ctx.claim(&name) };
    let closes = Claim { lock_mode, ..ctx.claim(&name) };
    ctx.one.granted(&abandoned_lease).await?;
    ctx.one.granted(&closes).await?;
    ctx.one.release_with_cooldown(&closes, 5 * ctx.short(), "long").await?;
    ctx.advance(abandoned_lease.ttl + ctx.cooldown() / 2).await;
    let cooldown = ctx.two.in_cooldown(&ctx.attempt(&name)).await?;
    ensure!(cooldown.note.text() == Some("long"), "the longer cooldown must win: {cooldown:?}");
    Ok(())
}

async fn c19_a_transferred_lease_starts_no_lock_delay(ctx: &Context) -> Check {
    let (old, _) = abandoned_lease(ctx, "heir", delayed(ctx.long())).await?;
    let successor = Claim { succeeds: Some(old.id), ..ctx.attempt(&old.name) };
    ctx.two.granted(&successor).await?;
    ctx.two.release_held(&successor).await?;
    ctx.one.granted(&ctx.attempt(&old.name)).await?;
    // The successor's own lock delay applies.
    let (old, asked) = abandoned_lease(ctx, "own", LockDelay::NONE).await?;
    let lock_delay = delayed(ctx.cooldown());
    let successor = Claim { succeeds: Some(old.id), lock_delay, ttl: old.ttl, ..ctx.attempt(&old.name) };
    ctx.two.granted(&successor).await?;
    await_expiry(ctx, &successor).await?;
    expect_cooldown(ctx, &successor).await?;
    let after = await_cooldown_end(ctx, &successor, asked, ctx.cooldown()).await?;
    ensure!(after >= successor.ttl + ctx.cooldown(), "the cooldown ended after {after:?}");
    Ok(())
}

async fn c19_a_lock_delay_blocks_a_batch(ctx: &Context) -> Check {
    let (claim, _) = abandoned_lease(ctx, "several", delayed(ctx.long())).await?;
    await_expiry(ctx, &claim).await?;
    let step = [ctx.attempt(&name("free")?), ctx.attempt(&claim.name)];
    let (index, status) = ctx.one.none(&step).await?;
    ensure!(index == 1 && matches!(status.state, State::Closed(_)), "{index}: {status:?}");
    ctx.two.is_free(&step[0].name).await.map(drop)
}

/// The dead reader's work may still be running, which is the reason for the lock delay.
async fn c19_an_upgrade_waits_for_the_lock_delay(ctx: &Context) -> Check {
    let name = name("more")?;
    let abandoned_lease = Claim {
        lock_mode: LockMode::SHARED,
        ttl: ctx.short(),
        lock_delay: delayed(ctx.cooldown()),
        ..ctx.claim(&name)
    };
    let mine = Claim { lock_mode: LockMode::UPGRADEABLE, ttl: 5 * ctx.short(), ..ctx.claim(&name) };
    let asked = ctx.clock().now();
    ctx.one.granted(&abandoned_lease).await?;
    ctx.two.granted(&mine).await?;
    let writer = super::conversion::converted(&mine, LockMode::EXCLUSIVE);
    let granted = || async {
        let state = ctx.two.claim(&writer).await?.state;
        Ok(matches!(state, State::Granted(_)).then_some(()))
    };
    ctx.eventually("the grant of the upgrade", abandoned_lease.ttl + ctx.cooldown(), granted).await?;
    let after = ctx.since(asked);
    ensure!(
        after >= abandoned_lease.ttl + ctx.cooldown(),
        "an upgrade was granted only {after:?} after a dead reader's grant"
    );
    Ok(())
}
