//! Clause 18: a lease passes to a successor without the lock ever being free.

use leasehold_core::{Claim, LockMode, Op, Owner, QueuePolicy, Release, Renewal, State};

use super::cancellation::{at_every_poll, chaos, unknown};
use super::conversion::{acquire, converted, reader};
use super::waits::wakes;
use crate::chaos::InjectedFault;
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    c18_the_successor_gets_a_new_token_and_the_full_ttl [Transfer],
    c18_the_name_is_never_free_in_between [Transfer, Queue],
    c18_the_old_owner_holds_no_longer [Transfer],
    c18_the_old_owner_is_woken [Transfer],
    c18_a_retry_is_the_same_claim [Transfer],
    c18_only_a_held_lease_can_be_transferred [Transfer],
    c18_a_spent_id_cannot_take_over_later [Transfer, Queue],
    c18_a_waiting_successor_leaves_the_queue [Transfer, Queue],
    c18_a_successor_can_transfer_again [Transfer],
    c18_a_late_transfer_is_not_executed [Transfer],
    c18_a_transfer_keeps_the_lock_mode [Transfer, LockModes],
    c18_a_pending_upgrade_is_not_transferred [Transfer, LockModes, Conversion],
    c18_a_lost_reply_can_be_retried [Transfer],
    c18_dropped_at_any_poll_one_of_the_two_holds [Transfer],
}

/// Returns another owner's claim that succeeds `old`.
fn successor(ctx: &Context, old: &Claim) -> Claim {
    let owner = Owner { host: "elsewhere".to_owned(), ..Owner::clone(&ctx.claim(&old.name).owner) }.into();
    Claim { succeeds: Some(old.id), lock_mode: old.lock_mode, owner, ..ctx.attempt(&old.name) }
}

async fn c18_the_successor_gets_a_new_token_and_the_full_ttl(ctx: &Context) -> Check {
    let old = Claim { tokens: 5, ..ctx.claim(&name("heir")?) };
    let before = ctx.one.granted(&old).await?;
    ctx.advance(ctx.long() / 50).await;
    let new = successor(ctx, &old);
    let grant = ctx.two.granted(&new).await?;
    let run = before.token.get() + u64::from(before.tokens);
    ensure!(grant.token.get() >= run, "a successor must get a new token: {grant:?} after {before:?}");
    ensure!(grant.ttl == new.ttl, "expected the full TTL: {grant:?}");
    let holders = ctx.one.inspect(&new.name).await?.holders;
    ensure!(
        holders.len() == 1 && holders[0].owner == *new.owner,
        "the snapshot must show the new owner: {holders:?}"
    );
    ensure!(holders[0].id == new.id && holders[0].token == Some(grant.token), "{holders:?}");
    ctx.two.renewed(&new, grant.token).await?;
    ctx.two.release_held(&new).await?;
    ctx.one.granted(&ctx.attempt(&old.name)).await.map(drop)
}

async fn c18_the_name_is_never_free_in_between(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    ctx.one.granted(&old).await?;
    let waiter = ctx.fifo(&old.name);
    ctx.one.waits(&waiter).await?;
    let new = successor(ctx, &old);
    // This overtakes no waiter, because the lock was never available.
    ctx.two.granted(&new).await?;
    ctx.one.waits(&waiter).await?;
    ctx.one.waits(&ctx.attempt(&old.name)).await?;
    ctx.two.release_held(&new).await?;
    ctx.one.granted(&waiter).await.map(drop)
}

async fn c18_the_old_owner_holds_no_longer(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    let token = ctx.one.granted(&old).await?.token;
    let new = successor(ctx, &old);
    ctx.two.granted(&new).await?;
    let renewed = ctx.one.renew_one(&old, token).await?;
    ensure!(renewed == Renewal::Lost, "the old owner must not hold the lease: {renewed:?}");
    ctx.one.spent(&old).await?;
    let ended = ctx.one.end(&old).await?;
    ensure!(ended == Release::NotHeld, "the old owner must have nothing to release: {ended:?}");
    ctx.one.waits(&ctx.attempt(&old.name)).await?;
    ctx.two.release_held(&new).await
}

async fn c18_the_old_owner_is_woken(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    let cursor = ctx.two.claim(&old).await?.cursor;
    let new = successor(ctx, &old);
    wakes(ctx, &old, &cursor, async { ctx.one.granted(&new).await.map(drop) }).await?;
    ctx.two.spent(&old).await
}

async fn c18_a_retry_is_the_same_claim(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    ctx.one.granted(&old).await?;
    let new = successor(ctx, &old);
    let first = ctx.two.granted(&new).await?;
    ctx.advance(std::time::Duration::from_millis(20)).await;
    for client in [&ctx.one, &ctx.two] {
        let again = client.granted(&new).await?;
        ensure!(again.token == first.token && again.ttl < first.ttl, "{again:?} after {first:?}");
    }
    ctx.two.release_held(&new).await?;
    ctx.two.spent(&new).await
}

async fn c18_only_a_held_lease_can_be_transferred(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    // Three predecessors that hold nothing: never claimed, released, and replaced by another holder.
    ctx.two.spent(&successor(ctx, &old)).await?;
    ctx.one.granted(&old).await?;
    ctx.one.release_held(&old).await?;
    ctx.two.spent(&successor(ctx, &old)).await?;
    ctx.two.is_free(&old.name).await?;
    let other = ctx.claim(&old.name);
    ctx.one.granted(&other).await?;
    for queue_policy in [QueuePolicy::Now, QueuePolicy::Any] {
        ctx.two.spent(&Claim { queue_policy, ..successor(ctx, &old) }).await?;
    }
    let seen = ctx.two.inspect(&old.name).await?;
    ensure!(
        seen.waiters.is_empty() && seen.holders.len() == 1,
        "a failed transfer must leave nothing: {seen:?}"
    );
    ctx.one.release_held(&other).await
}

/// Otherwise a delayed duplicate of the request would take over a lease that no client renews.
async fn c18_a_spent_id_cannot_take_over_later(ctx: &Context) -> Check {
    let name = name("heir")?;
    let holder = ctx.claim(&name);
    let old = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    ctx.one.waits(&old).await?;
    let new = successor(ctx, &old);
    ctx.two.spent(&new).await?;
    ctx.one.release_held(&holder).await?;
    ctx.one.granted(&old).await?;
    ctx.two.spent(&new).await?;
    ctx.one.release_held(&old).await
}

async fn c18_a_waiting_successor_leaves_the_queue(ctx: &Context) -> Check {
    let name = name("heir")?;
    let old = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    let last = ctx.fifo(&name);
    ctx.one.granted(&old).await?;
    ctx.two.waits(&waiter).await?;
    ctx.one.waits(&last).await?;
    let new = Claim { succeeds: Some(old.id), ..waiter };
    let grant = ctx.two.granted(&new).await?;
    let seen = ctx.one.inspect(&name).await?;
    let ids = |entries: &[leasehold_core::Entry]| entries.iter().map(|entry| entry.id).collect::<Vec<_>>();
    ensure!(ids(&seen.holders) == [new.id] && ids(&seen.waiters) == [last.id], "{seen:?}");
    ensure!(grant.ttl == new.ttl, "expected the full TTL: {grant:?}");
    ctx.two.release_held(&new).await?;
    ctx.one.granted(&last).await.map(drop)
}

async fn c18_a_successor_can_transfer_again(ctx: &Context) -> Check {
    let mut holder = ctx.claim(&name("heir")?);
    let mut token = ctx.one.granted(&holder).await?.token;
    for round in 0..5 {
        let client = if round % 2 == 0 { &ctx.two } else { &ctx.one };
        let new = successor(ctx, &holder);
        let grant = client.granted(&new).await?;
        ensure!(grant.token > token, "{grant:?} after {token:?}");
        holder = new;
        token = grant.token;
    }
    ctx.one.release_held(&holder).await?;
    ctx.one.is_free(&holder.name).await.map(drop)
}

async fn c18_a_late_transfer_is_not_executed(ctx: &Context) -> Check {
    let old = ctx.claim(&name("heir")?);
    ctx.one.granted(&old).await?;
    let not_after = ctx.one.inspect(&old.name).await?.server_time;
    if not_after.is_none() {
        // A store that does not report its time is never sent a deadline.
        return Ok(());
    }
    ctx.advance(std::time::Duration::from_millis(50)).await;
    let late = Claim { not_after, ..successor(ctx, &old) };
    ensure!(ctx.two.claim(&late).await.is_err(), "a claim was executed after its deadline");
    ctx.one.release_held(&old).await
}

async fn c18_a_transfer_keeps_the_lock_mode(ctx: &Context) -> Check {
    let old = acquire(&ctx.one, ctx, "heir", LockMode::SHARED).await?;
    let other = reader(ctx, "heir")?;
    ctx.one.granted(&other).await?;
    // A successor cannot change the mode, because its retry after a lost response would look like a
    // conversion.
    ctx.two.refused(&Claim { lock_mode: LockMode::EXCLUSIVE, ..successor(ctx, &old) }).await?;
    let new = successor(ctx, &old);
    ctx.two.granted(&new).await?;
    ctx.one.waits(&ctx.attempt(&old.name)).await?;
    let holders = ctx.one.inspect(&old.name).await?.holders;
    ensure!(holders.len() == 2 && holders.iter().all(|e| e.lock_mode == LockMode::SHARED), "{holders:?}");
    ctx.two.release_held(&new).await?;
    ctx.one.release_held(&other).await
}

async fn c18_a_pending_upgrade_is_not_transferred(ctx: &Context) -> Check {
    let plain = acquire(&ctx.one, ctx, "heir", LockMode::SHARED).await?;
    let old = acquire(&ctx.one, ctx, "heir", LockMode::UPGRADEABLE).await?;
    let upgrade = converted(&old, LockMode::EXCLUSIVE);
    ctx.one.waits(&upgrade).await?;
    ctx.two.waits(&reader(ctx, "heir")?).await?;
    let new = successor(ctx, &old);
    ctx.one.granted(&new).await?;
    let held_back = reader(ctx, "heir")?;
    ctx.two.granted(&held_back).await?;
    ctx.one.spent(&upgrade).await?;
    // The successor can request its own upgrade.
    ctx.one.waits(&converted(&new, LockMode::EXCLUSIVE)).await?;
    ctx.two.release_held(&held_back).await?;
    ctx.one.release_held(&plain).await?;
    ctx.one.granted(&converted(&new, LockMode::EXCLUSIVE)).await.map(drop)
}

async fn c18_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    for fault in [InjectedFault::LosesReply, InjectedFault::LosesRequest] {
        let old = ctx.claim(&name("heir")?);
        ctx.two.granted(&old).await?;
        let new = successor(ctx, &old);
        for _ in 0..3 {
            chaos.order(Op::Claim, fault);
            unknown(client.claim(&new).await)?;
        }
        client.granted(&new).await?;
        let holders = ctx.two.inspect(&old.name).await?.holders;
        ensure!(holders.len() == 1 && holders[0].id == new.id, "expected one holder: {holders:?}");
        client.release_held(&new).await?;
    }
    Ok(())
}

async fn c18_dropped_at_any_poll_one_of_the_two_holds(ctx: &Context) -> Check {
    let name = name("heir")?;
    at_every_poll(async |polls| {
        let old = ctx.claim(&name);
        ctx.one.granted(&old).await?;
        let new = successor(ctx, &old);
        let finished = drop_after(polls, ctx.one.claim(&new)).await.transpose()?.is_some();
        ctx.two.waits(&ctx.attempt(&name)).await?;
        let ended = [ctx.one.end(&new).await?, ctx.one.end(&old).await?];
        let held = ended.iter().filter(|ended| **ended == Release::Released).count();
        ensure!(held == 1, "exactly one of the two must have held the lock: {ended:?}");
        // An abandoned claim must not be granted if it arrives late.
        match ctx.one.claim(&new).await?.state {
            State::Spent => {}
            other => return Err(Failure::new(format!("an abandoned claim must be spent: {other:?}"))),
        }
        ctx.two.is_free(&name).await?;
        Ok(finished)
    })
    .await
}
