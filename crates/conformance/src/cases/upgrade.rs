//! Clause 17, upgrades: an upgrade waits for the other holders, goes ahead of all waiters, and keeps its
//! lease meanwhile.

use leasehold_core::{Claim, LockMode, QueuePolicy, State};

use super::conversion::{acquire, converted, reader};
use super::waits::{ends_within, wakes};
use crate::context::{Context, name};
use crate::{Check, Failure, ensure};

super::cases! {
    c17_an_upgrade_gets_a_new_token_and_keeps_its_expiry [Conversion, LockModes],
    c17_a_renewal_with_the_old_token_succeeds [Conversion, LockModes],
    c17_a_retried_upgrade_repeats_its_grant [Conversion, LockModes],
    c17_an_upgrade_waits_for_the_other_holders [Conversion, LockModes],
    c17_a_pending_upgrade_keeps_its_lease [Conversion, LockModes],
    c17_the_wait_for_an_upgrade_ends_with_a_release [Conversion, LockModes],
    c17_the_wait_for_an_upgrade_ends_with_a_downgrade [Conversion, LockModes],
    c17_the_wait_for_an_upgrade_ends_with_an_expiry [Conversion, LockModes, Expiry],
    c17_a_new_claim_yields_to_a_pending_upgrade [Conversion, LockModes],
    c17_a_pending_upgrade_precedes_the_queue [Conversion, LockModes, Queue],
    c17_a_withdrawn_upgrade_admits_the_waiters [Conversion, LockModes, Queue],
    c17_a_pending_upgrade_ends_with_its_lease [Conversion, LockModes, Queue],
    c17_a_pending_upgrade_is_shown [Conversion, LockModes],
    c17_a_tried_upgrade_does_not_stay_pending [Conversion, LockModes],
    c17_an_upgrade_waits_for_a_cooldown [Conversion, LockModes, Cooldown],
}

/// An upgradeable reader on the second client that wants to write, and a plain reader on the first that
/// blocks it.
struct BlockedUpgrade {
    plain: Claim,
    upgradeable: Claim,
    writer: Claim,
}

async fn blocked_upgrade(ctx: &Context, text: &str) -> Check<BlockedUpgrade> {
    let plain = acquire(&ctx.one, ctx, text, LockMode::SHARED).await?;
    let upgradeable = acquire(&ctx.two, ctx, text, LockMode::UPGRADEABLE).await?;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    Ok(BlockedUpgrade { plain, upgradeable, writer })
}

async fn c17_an_upgrade_gets_a_new_token_and_keeps_its_expiry(ctx: &Context) -> Check {
    let upgradeable = Claim { lock_mode: LockMode::UPGRADEABLE, tokens: 3, ..ctx.claim(&name("rw")?) };
    let before = ctx.one.granted(&upgradeable).await?;
    ctx.advance(std::time::Duration::from_millis(20)).await;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    let grant = ctx.one.granted(&writer).await?;
    let run = before.token.get() + u64::from(before.tokens);
    ensure!(
        grant.token.get() >= run,
        "an upgrade's token must exceed the reserved range: {grant:?} after {before:?}"
    );
    ensure!(grant.ttl < before.ttl, "a conversion must not extend the lease: {grant:?} after {before:?}");
    ctx.two.waits(&reader(ctx, "rw")?).await?;
    ctx.one.renewed(&writer, grant.token).await?;
    ctx.one.release_held(&writer).await?;
    let next = ctx.two.granted(&ctx.attempt(&writer.name)).await?;
    ensure!(next.token > grant.token, "{next:?} after {grant:?}");
    Ok(())
}

async fn c17_a_renewal_with_the_old_token_succeeds(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    let old = ctx.one.granted(&upgradeable).await?.token;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    let token = ctx.one.granted(&writer).await?.token;
    ctx.one.renewed(&upgradeable, old).await?;
    let holders = ctx.two.inspect(&writer.name).await?.holders;
    let shown =
        holders.len() == 1 && holders[0].token == Some(token) && holders[0].lock_mode == LockMode::EXCLUSIVE;
    ensure!(shown, "a stale renewal must not undo the upgrade: {holders:?}");
    ensure!(ctx.one.granted(&writer).await?.token == token, "the upgrade must keep its token");
    Ok(())
}

async fn c17_a_retried_upgrade_repeats_its_grant(ctx: &Context) -> Check {
    let upgradeable = acquire(&ctx.one, ctx, "rw", LockMode::UPGRADEABLE).await?;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    let first = ctx.one.granted(&writer).await?;
    for client in [&ctx.one, &ctx.two] {
        let again = client.granted(&writer).await?;
        ensure!(again.token == first.token && again.ttl <= first.ttl, "{again:?} after {first:?}");
    }
    Ok(())
}

async fn c17_an_upgrade_waits_for_the_other_holders(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    let second = reader(ctx, "rw")?;
    ctx.one.granted(&second).await?;
    for left in [&plain, &second] {
        for client in [&ctx.one, &ctx.two] {
            let (_, ahead) = client.waits_behind(&writer).await?;
            let counted = ahead.is_none_or(|ahead| ahead == 1 + u32::from(left.id == plain.id));
            ensure!(counted, "{ahead:?} claims are reported as ahead");
        }
        ctx.one.release_held(left).await?;
    }
    ctx.two.granted(&writer).await.map(drop)
}

async fn c17_a_pending_upgrade_keeps_its_lease(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, upgradeable, writer } = blocked_upgrade(ctx, "rw").await?;
    let token = ctx.two.granted(&upgradeable).await?.token;
    ctx.two.waits(&writer).await?;
    ctx.two.renewed(&upgradeable, token).await?;
    ctx.one.waits(&ctx.attempt(&plain.name)).await?;
    let holders = ctx.one.inspect(&plain.name).await?.holders;
    ensure!(holders.iter().any(|entry| entry.id == writer.id), "the lease must still be held: {holders:?}");
    ctx.two.waits(&writer).await?;
    ctx.one.release_held(&plain).await?;
    ctx.one.waits(&ctx.attempt(&plain.name)).await?;
    ctx.two.granted(&writer).await.map(drop)
}

async fn c17_the_wait_for_an_upgrade_ends_with_a_release(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "during").await?;
    let cursor = ctx.two.waits(&writer).await?;
    wakes(ctx, &writer, &cursor, async { ctx.one.release_held(&plain).await }).await?;
    ctx.two.granted(&writer).await?;
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "before").await?;
    let cursor = ctx.two.waits(&writer).await?;
    ctx.one.release_held(&plain).await?;
    ctx.soon("a wait on a stale cursor", ctx.two.changed(&writer.name, &cursor)).await??;
    ctx.two.granted(&writer).await.map(drop)
}

async fn c17_the_wait_for_an_upgrade_ends_with_a_downgrade(ctx: &Context) -> Check {
    let permits = |take| LockMode::permits(take, 5);
    let other = acquire(&ctx.one, ctx, "permits", permits(2)?).await?;
    let mine = acquire(&ctx.two, ctx, "permits", permits(3)?).await?;
    let four = converted(&mine, permits(4)?);
    let cursor = ctx.two.waits(&four).await?;
    let less = converted(&other, permits(1)?);
    wakes(ctx, &four, &cursor, async { ctx.one.granted(&less).await.map(drop) }).await?;
    ctx.two.granted(&four).await.map(drop)
}

async fn c17_the_wait_for_an_upgrade_ends_with_an_expiry(ctx: &Context) -> Check {
    let ttl = ctx.shorter_than_an_entry();
    let name = name("expiry")?;
    ctx.one.granted(&Claim { lock_mode: LockMode::SHARED, ttl, ..ctx.claim(&name) }).await?;
    let upgradeable = acquire(&ctx.two, ctx, "expiry", LockMode::UPGRADEABLE).await?;
    let writer = converted(&upgradeable, LockMode::EXCLUSIVE);
    let cursor = ctx.two.waits(&writer).await?;
    let wait = ctx.two.changed(&name, &cursor);
    ends_within(ctx, "the end of an upgrade's wait behind a dead reader", ttl, wait).await?;
    let granted = || async {
        let state = ctx.two.claim(&writer).await?.state;
        Ok(matches!(state, State::Granted(_)).then_some(()))
    };
    ctx.eventually("the grant of the upgrade", ttl, granted).await
}

async fn c17_a_new_claim_yields_to_a_pending_upgrade(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    ctx.two.waits(&writer).await?;
    ctx.one.waits(&reader(ctx, "rw")?).await?;
    ctx.one.waits(&ctx.attempt(&plain.name)).await?;
    ctx.one.release_held(&plain).await?;
    ctx.one.waits(&reader(ctx, "rw")?).await?;
    ctx.two.granted(&writer).await.map(drop)
}

/// Queued waiters may be waiting for this very lease, so the upgrade must not wait for them.
async fn c17_a_pending_upgrade_precedes_the_queue(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    let first = ctx.fifo(&plain.name);
    let second = Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&plain.name) };
    ctx.one.waits(&first).await?;
    ctx.one.waits(&second).await?;
    ctx.two.waits(&writer).await?;
    ctx.one.release_held(&plain).await?;
    ctx.one.waits(&first).await?;
    ctx.one.waits(&second).await?;
    ctx.two.granted(&writer).await?;
    ctx.two.release_held(&writer).await?;
    ctx.one.waits(&second).await?;
    ctx.one.granted(&first).await.map(drop)
}

async fn c17_a_withdrawn_upgrade_admits_the_waiters(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    ctx.one.waits(&writer).await?;
    let waiter = Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&plain.name) };
    let cursor = ctx.two.waits(&waiter).await?;
    let token =
        ctx.one.inspect(&plain.name).await?.holders.iter().find(|e| e.id == writer.id).and_then(|e| e.token);
    let cancelled = converted(&writer, LockMode::UPGRADEABLE);
    let cancels = async {
        let grant = ctx.one.granted(&cancelled).await?;
        ensure!(Some(grant.token) == token, "cancelling an upgrade must keep the token: {grant:?}");
        Ok(())
    };
    wakes(ctx, &waiter, &cursor, cancels).await?;
    ctx.two.granted(&waiter).await?;
    // Requesting the upgrade again makes it pending again.
    ctx.one.waits(&converted(&cancelled, LockMode::EXCLUSIVE)).await?;
    ctx.two.waits(&reader(ctx, "rw")?).await.map(drop)
}

async fn c17_a_pending_upgrade_ends_with_its_lease(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    ctx.one.waits(&writer).await?;
    let waiter = Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&plain.name) };
    let cursor = ctx.two.waits(&waiter).await?;
    wakes(ctx, &waiter, &cursor, async { ctx.one.release_held(&writer).await }).await?;
    ctx.two.granted(&waiter).await?;
    ctx.one.spent(&writer).await
}

async fn c17_a_pending_upgrade_is_shown(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, upgradeable, writer } = blocked_upgrade(ctx, "rw").await?;
    let cursor = ctx.one.inspect(&plain.name).await?.cursor;
    let upgrades = async { ctx.two.waits(&writer).await.map(drop) };
    wakes(ctx, &plain, &cursor, upgrades).await?;
    let shown = async || -> Check<Vec<(LockMode, Option<LockMode>)>> {
        let snapshot = ctx.one.inspect(&plain.name).await?;
        ensure!(
            snapshot.waiters.is_empty(),
            "a pending upgrade must not be listed as a waiter: {snapshot:?}"
        );
        Ok(snapshot.holders.iter().map(|entry| (entry.lock_mode, entry.upgrade_to)).collect())
    };
    let wants = [(LockMode::SHARED, None), (LockMode::UPGRADEABLE, Some(LockMode::EXCLUSIVE))];
    ensure!(shown().await? == wants, "the snapshot must show the pending upgrade: {:?}", shown().await?);
    ctx.two.granted(&converted(&writer, LockMode::UPGRADEABLE)).await?;
    let rests = [(LockMode::SHARED, None), (upgradeable.lock_mode, None)];
    ensure!(shown().await? == rests, "the snapshot must not show a cancelled upgrade: {:?}", shown().await?);
    Ok(())
}

async fn c17_a_tried_upgrade_does_not_stay_pending(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, writer, .. } = blocked_upgrade(ctx, "rw").await?;
    let attempt = Claim { queue_policy: QueuePolicy::Now, ..writer.clone() };
    let cursor = ctx.two.waits(&attempt).await?;
    let other = reader(ctx, "rw")?;
    ctx.one.granted(&other).await?;
    ctx.one.release_held(&other).await?;
    // The cursor of a failed try can still be waited on.
    ctx.soon("a wait on a stale cursor", ctx.two.changed(&plain.name, &cursor)).await??;
    // The latest request wins, so a try cancels a pending upgrade.
    let upgrade = converted(&writer, LockMode::EXCLUSIVE);
    ctx.two.waits(&upgrade).await?;
    let last = Claim { queue_policy: QueuePolicy::Now, ..converted(&upgrade, LockMode::EXCLUSIVE) };
    ctx.two.waits(&last).await?;
    ctx.one.granted(&reader(ctx, "rw")?).await?;
    Ok(())
}

/// A reader that left a cooldown, or died, may still be working. An upgrade starts new work, so it must wait.
async fn c17_an_upgrade_waits_for_a_cooldown(ctx: &Context) -> Check {
    let BlockedUpgrade { plain, upgradeable, writer } = blocked_upgrade(ctx, "rw").await?;
    ctx.one.release_with_cooldown(&plain, ctx.cooldown(), "cooling down").await?;
    let token = ctx.two.granted(&upgradeable).await?.token;
    let status = ctx.two.claim(&writer).await?;
    ensure!(matches!(status.state, State::Closed(_)), "the lock must be in cooldown: {status:?}");
    ctx.two.renewed(&upgradeable, token).await?;
    let wait = ctx.two.changed(&plain.name, &status.cursor);
    ends_within(ctx, "the end of an upgrade's wait during a cooldown", ctx.cooldown(), wait).await?;
    let granted = || async {
        match ctx.two.claim(&writer).await?.state {
            State::Granted(_) => Ok(Some(())),
            State::Closed(_) => Ok(None),
            other => Err(Failure::new(format!("{other:?}"))),
        }
    };
    ctx.eventually("the end of the cooldown", ctx.cooldown(), granted).await
}
