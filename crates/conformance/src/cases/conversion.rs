//! Clause 17, mode conversions in general: downgrades are immediate, some conversions are rejected, and the
//! latest request wins.

use leasehold_core::{Claim, Code, LockMode, Op, Renewal, State};

use super::cancellation::{at_every_poll, chaos, unknown};
use super::waits::wakes;
use crate::chaos::InjectedFault;
use crate::client::Client;
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    c17_a_downgrade_is_immediate_and_keeps_the_token [Conversion, LockModes],
    c17_a_downgrade_admits_readers_and_no_writer [Conversion, LockModes, Queue],
    c17_a_retried_downgrade_applies_once [Conversion, LockModes],
    c17_upgradeable_readers_exclude_each_other_and_no_plain_one [Conversion, LockModes],
    c17_a_plain_reader_cannot_upgrade [Conversion, LockModes],
    c17_only_a_self_excluding_mode_can_upgrade [Conversion, LockModes],
    c17_a_conversion_keeps_the_limit [Conversion, LockModes],
    c17_a_waiter_keeps_its_mode [Conversion, LockModes, Queue],
    c17_a_stale_request_does_not_downgrade [Conversion, LockModes],
    c17_a_stale_request_does_not_restore_an_upgrade [Conversion, LockModes],
    c17_a_conversion_with_a_lost_reply_can_be_retried [Conversion, LockModes],
    c17_a_conversion_dropped_at_any_poll_can_be_withdrawn [Conversion, LockModes],
}

/// Returns the claim's next conversion request, to `lock_mode`.
pub(super) fn converted(claim: &Claim, lock_mode: LockMode) -> Claim {
    Claim { lock_mode, mode_sequence: claim.mode_sequence + 1, ..claim.clone() }
}

/// Acquires a claim in the given mode.
pub(super) async fn acquire(client: &Client, ctx: &Context, text: &str, lock_mode: LockMode) -> Check<Claim> {
    let claim = Claim { lock_mode, ..ctx.claim(&name(text)?) };
    client.granted(&claim).await?;
    Ok(claim)
}

pub(super) fn reader(ctx: &Context, text: &str) -> Check<Claim> {
    Ok(Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name(text)?) })
}

async fn c17_a_downgrade_is_immediate_and_keeps_the_token(ctx: &Context) -> Check {
    let writer = ctx.claim(&name("rw")?);
    let grant = ctx.one.granted(&writer).await?;
    ctx.two.waits(&reader(ctx, "rw")?).await?;
    for (less, beside) in
        [(LockMode::UPGRADEABLE, LockMode::SHARED), (LockMode::SHARED, LockMode::UPGRADEABLE)]
    {
        let less = Claim {
            mode_sequence: 1 + u32::from(less == LockMode::SHARED),
            lock_mode: less,
            ..writer.clone()
        };
        let again = ctx.one.granted(&less).await?;
        ensure!(again.token == grant.token, "a downgrade must keep the token: {again:?} after {grant:?}");
        ensure!(again.ttl <= grant.ttl, "a conversion must not extend the lease: {again:?} after {grant:?}");
        ctx.one.renewed(&less, again.token).await?;
        ctx.two.granted(&Claim { lock_mode: beside, ..ctx.attempt(&writer.name) }).await?;
        ctx.two.waits(&ctx.attempt(&writer.name)).await?;
    }
    let holders = ctx.two.inspect(&writer.name).await?.holders;
    ensure!(holders.len() == 3 && holders[0].lock_mode == LockMode::SHARED, "{holders:?}");
    ctx.one.release_held(&writer).await
}

async fn c17_a_downgrade_admits_readers_and_no_writer(ctx: &Context) -> Check {
    let writer = acquire(&ctx.one, ctx, "rw", LockMode::EXCLUSIVE).await?;
    let waiter = Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&writer.name) };
    let cursor = ctx.two.waits(&waiter).await?;
    let next = ctx.fifo(&writer.name);
    ctx.two.waits(&next).await?;
    let less = converted(&writer, LockMode::SHARED);
    wakes(ctx, &waiter, &cursor, async { ctx.one.granted(&less).await.map(drop) }).await?;
    ctx.two.waits(&next).await?;
    ctx.two.granted(&waiter).await?;
    // Also test a downgrade that happens before the wait starts.
    let again = acquire(&ctx.one, ctx, "before", LockMode::EXCLUSIVE).await?;
    let waiter = Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&again.name) };
    let cursor = ctx.two.waits(&waiter).await?;
    ctx.one.granted(&converted(&again, LockMode::SHARED)).await?;
    ctx.soon("a wait on a stale cursor", ctx.two.changed(&again.name, &cursor)).await??;
    ctx.two.granted(&waiter).await.map(drop)
}

async fn c17_a_retried_downgrade_applies_once(ctx: &Context) -> Check {
    let writer = acquire(&ctx.one, ctx, "rw", LockMode::EXCLUSIVE).await?;
    let less = converted(&writer, LockMode::UPGRADEABLE);
    let first = ctx.one.granted(&less).await?;
    for client in [&ctx.one, &ctx.two] {
        let again = client.granted(&less).await?;
        ensure!(again.token == first.token, "{again:?} after {first:?}");
    }
    let holders = ctx.two.inspect(&writer.name).await?.holders;
    ensure!(holders.len() == 1 && holders[0].lock_mode == LockMode::UPGRADEABLE, "{holders:?}");
    Ok(())
}

async fn c17_upgradeable_readers_exclude_each_other_and_no_plain_one(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    for _ in 0..3 {
        ctx.two.granted(&reader(ctx, "rw")?).await?;
    }
    let second = Claim { lock_mode: LockMode::UPGRADEABLE, ..ctx.attempt(&upgradeable.name) };
    ctx.two.waits(&second).await?;
    ctx.two.waits(&ctx.attempt(&upgradeable.name)).await?;
    ctx.one.release_held(&upgradeable).await?;
    ctx.two.granted(&second).await.map(drop)
}

async fn c17_a_plain_reader_cannot_upgrade(ctx: &Context) -> Check {
    let plain = acquire(&ctx.one, ctx, "rw", LockMode::SHARED).await?;
    // Rejected even for a sole reader, or code that was tested without contention would rely on it.
    for more in [LockMode::EXCLUSIVE, LockMode::UPGRADEABLE] {
        let error = ctx.one.refused(&converted(&plain, more)).await?;
        ensure!(error.to_string().contains("shared"), "the error must name the held mode: {error}");
    }
    let holders = ctx.two.inspect(&plain.name).await?.holders;
    let as_before =
        holders.len() == 1 && holders[0].lock_mode == LockMode::SHARED && holders[0].upgrade_to.is_none();
    ensure!(as_before, "a rejected claim must change nothing: {holders:?}");
    ctx.two.granted(&reader(ctx, "rw")?).await?;
    ctx.one.release_held(&plain).await
}

async fn c17_only_a_self_excluding_mode_can_upgrade(ctx: &Context) -> Check {
    let permits = |take| LockMode::permits(take, 3);
    let one = acquire(&ctx.one, ctx, "permits", permits(1)?).await?;
    ctx.one.refused(&converted(&one, permits(2)?)).await?;
    let two = acquire(&ctx.two, ctx, "permits", permits(2)?).await?;
    let three = converted(&two, permits(3)?);
    ctx.two.waits(&three).await?;
    ctx.one.release_held(&one).await?;
    ctx.two.granted(&three).await?;
    ctx.one.waits(&Claim { lock_mode: permits(1)?, ..ctx.attempt(&two.name) }).await?;
    ctx.two.granted(&converted(&three, permits(1)?)).await?;
    ctx.one.granted(&Claim { lock_mode: permits(2)?, ..ctx.attempt(&two.name) }).await.map(drop)
}

async fn c17_a_conversion_keeps_the_limit(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    for _ in 0..5 {
        ctx.two.granted(&reader(ctx, "rw")?).await?;
    }
    // Two of three permits is a smaller take than an upgradeable read, but does not fit beside five readers.
    ctx.one.refused(&converted(&upgradeable, LockMode::permits(2, 3)?)).await?;
    let three = acquire(&ctx.one, ctx, "permits", LockMode::permits(3, 3)?).await?;
    let error = ctx.one.refused(&converted(&three, LockMode::permits(1, 5)?)).await?;
    ensure!(error.code() == Code::DISAGREES, "{error}");
    ctx.one.refused(&converted(&three, LockMode::SHARED)).await.map(drop)
}

async fn c17_a_waiter_keeps_its_mode(ctx: &Context) -> Check {
    let holder = acquire(&ctx.one, ctx, "rw", LockMode::SHARED).await?;
    let waiter = ctx.fifo(&holder.name);
    ctx.two.waits(&waiter).await?;
    // Otherwise it would be granted as a reader but stored as a writer.
    ctx.two.refused(&converted(&waiter, LockMode::SHARED)).await?;
    ctx.two.refused(&Claim { lock_mode: LockMode::SHARED, ..waiter.clone() }).await?;
    ctx.two.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    ctx.two.granted(&waiter).await?;
    ctx.one.waits(&reader(ctx, "rw")?).await.map(drop)
}

/// Checks that a request is rejected because a later one has already been executed.
async fn outdated(client: &Client, claim: &Claim) -> Check {
    match client.claim(claim).await {
        Err(error) if !error.outcome_unknown() => Ok(()),
        other => Err(Failure::new(format!("a stale request must be rejected: {other:?}"))),
    }
}

/// A retry of the first request, sent because its response was late, arrives after the conversion.
async fn c17_a_stale_request_does_not_downgrade(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    let token = ctx.one.granted(&writer).await?.token;
    outdated(&ctx.two, &upgradeable).await?;
    ctx.two.waits(&reader(ctx, "rw")?).await?;
    let less = converted(&writer, LockMode::UPGRADEABLE);
    ctx.one.granted(&less).await?;
    outdated(&ctx.two, &writer).await?;
    ctx.two.granted(&reader(ctx, "rw")?).await?;
    ensure!(ctx.one.granted(&less).await?.token == token, "a downgrade must keep the token");
    ctx.one.release_held(&less).await
}

async fn c17_a_stale_request_does_not_restore_an_upgrade(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    let other = reader(ctx, "rw")?;
    ctx.two.granted(&other).await?;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    // The upgrade is cancelled before its request arrives.
    let cancelled = converted(&writer, LockMode::UPGRADEABLE);
    ctx.one.granted(&cancelled).await?;
    outdated(&ctx.one, &writer).await?;
    ctx.two.release_held(&other).await?;
    outdated(&ctx.one, &writer).await?;
    ctx.two.granted(&reader(ctx, "rw")?).await.map(drop)
}

async fn c17_a_conversion_with_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    for fault in [InjectedFault::LosesReply, InjectedFault::LosesRequest] {
        let mut claim = acquire(&client, ctx, &format!("lost:{fault:?}"), LockMode::UPGRADEABLE).await?;
        let mut last = client.granted(&claim).await?;
        for lock_mode in [LockMode::EXCLUSIVE, LockMode::UPGRADEABLE, LockMode::EXCLUSIVE, LockMode::SHARED] {
            let grows = lock_mode == LockMode::EXCLUSIVE;
            claim = converted(&claim, lock_mode);
            for _ in 0..2 {
                chaos.order(Op::Claim, fault);
                unknown(client.claim(&claim).await)?;
            }
            let grant = client.granted(&claim).await?;
            ensure!((grant.token > last.token) == grows, "{lock_mode}: {grant:?} after {last:?}");
            let holders = ctx.two.inspect(&claim.name).await?.holders;
            ensure!(holders.len() == 1 && holders[0].lock_mode == lock_mode, "{lock_mode}: {holders:?}");
            last = grant;
        }
        client.release_held(&claim).await?;
    }
    Ok(())
}

async fn c17_a_conversion_dropped_at_any_poll_can_be_withdrawn(ctx: &Context) -> Check {
    for alone in [true, false] {
        let text = format!("drop:{alone}");
        let mut claim = acquire(&ctx.one, ctx, &text, LockMode::UPGRADEABLE).await?;
        if !alone {
            ctx.two.granted(&reader(ctx, &text)?).await?;
        }
        at_every_poll(async |polls| {
            let more = converted(&claim, LockMode::EXCLUSIVE);
            let finished = drop_after(polls, ctx.one.claim(&more)).await.transpose()?.is_some();
            claim = converted(&more, LockMode::UPGRADEABLE);
            let State::Granted(grant) = ctx.one.claim(&claim).await?.state else {
                return Err(Failure::new("a downgrade must be granted immediately"));
            };
            let renewed = ctx.one.renew_one(&claim, grant.token).await?;
            ensure!(
                matches!(renewed, Renewal::Kept { .. }),
                "the lease must have been held throughout: {renewed:?}"
            );
            let newcomer = reader(ctx, &text)?;
            ctx.two.granted(&newcomer).await?;
            ctx.two.release_held(&newcomer).await?;
            Ok(finished)
        })
        .await?;
    }
    Ok(())
}
