//! Clause 16: a batch of claims is granted atomically, or not at all and without leaving anything behind.

use leasehold_core::{Claim, ClaimStatus, LockMode, LockName, Op, State};

use super::cancellation::{at_every_poll, chaos, unknown};
use super::waits::wakes;
use crate::chaos::InjectedFault;
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    c16_all_are_granted_in_one_step [Batch],
    c16_one_busy_lock_leaves_no_claim_on_the_others [Batch],
    c16_a_waiting_batch_joins_no_other_queue [Batch, Queue],
    c16_an_existing_queue_entry_is_kept [Batch, Queue],
    c16_a_batch_overtakes_no_waiter [Batch, Queue],
    c16_a_cooldown_blocks_the_batch [Batch, Cooldown],
    c16_a_spent_id_blocks_the_batch [Batch],
    c16_a_retry_repeats_the_grants [Batch],
    c16_two_claims_of_one_name_are_refused [Batch],
    c16_a_late_claim_fails_the_batch [Batch],
    c16_a_batch_keeps_to_the_lowest_limit [Batch, LockModes],
    c16_the_wait_for_the_blocking_lock_ends [Batch],
    c16_a_waiter_for_one_lock_is_woken [Batch, Queue],
    c16_readers_of_several_names_hold_together [Batch, LockModes],
    c16_opposite_orders_never_get_a_partial_grant [Batch],
    c16_sixty_four_names_are_one_step [Batch],
    c16_an_empty_batch_is_granted [Batch],
    c16_dropped_at_any_poll_it_is_released_by_its_ids [Batch],
    c16_a_lost_reply_can_be_retried [Batch],
}

/// Returns a non-waiting claim for each name.
fn batch(ctx: &Context, names: &[&str]) -> Check<Vec<Claim>> {
    names.iter().map(|text| Ok(ctx.attempt(&name(text)?))).collect()
}

async fn expect_all_free(ctx: &Context, claims: &[Claim]) -> Check {
    for claim in claims {
        ctx.two.is_free(&claim.name).await?;
    }
    Ok(())
}

async fn release_all(ctx: &Context, claims: &[Claim]) -> Check {
    for claim in claims {
        ctx.one.release_held(claim).await?;
    }
    Ok(())
}

async fn c16_all_are_granted_in_one_step(ctx: &Context) -> Check {
    let claims = batch(ctx, &["c", "a", "b"])?;
    let before = ctx.one.granted(&ctx.attempt(&name("other")?)).await?;
    let grants = ctx.one.all(&claims).await?;
    for (claim, grant) in claims.iter().zip(&grants) {
        let holders = ctx.two.inspect(&claim.name).await?.holders;
        let shown: Vec<_> = holders.iter().map(|entry| (entry.id, entry.token)).collect();
        ensure!(
            shown == [(claim.id, Some(grant.token))],
            "{} must be held as reported: {shown:?}",
            claim.name
        );
        ensure!(grant.ttl == claim.ttl, "expected the full TTL: {grant:?} after {before:?}");
        ctx.two.waits(&ctx.attempt(&claim.name)).await?;
        ctx.one.renewed(claim, grant.token).await?;
    }
    release_all(ctx, &claims).await?;
    let again = ctx.two.all(&batch(ctx, &["a", "b", "c"])?).await?;
    ensure!(again[1].token > grants[2].token, "tokens must rise across batches: {again:?} after {grants:?}");
    Ok(())
}

/// Checks that the batch is blocked by the claim at index `at` and leaves no entry behind.
async fn expect_blocked_at(ctx: &Context, claims: &[Claim], at: usize) -> Check<ClaimStatus> {
    let (index, status) = ctx.one.none(claims).await?;
    ensure!(index == at, "claim {index} is reported as blocked, not {at}: {status:?}");
    for (other, claim) in claims.iter().enumerate() {
        let seen = ctx.two.inspect(&claim.name).await?;
        let ids: Vec<_> = seen.holders.iter().chain(&seen.waiters).map(|entry| entry.id).collect();
        ensure!(!ids.contains(&claim.id), "claim {other} was left behind: {seen:?}");
    }
    Ok(status)
}

async fn c16_one_busy_lock_leaves_no_claim_on_the_others(ctx: &Context) -> Check {
    for taken in 0..3 {
        let names = ["a", "b", "c"].map(|text| format!("{text}:{taken}"));
        let claims = batch(ctx, &names.each_ref().map(String::as_str))?;
        let holder = ctx.attempt(&claims[taken].name);
        ctx.two.granted(&holder).await?;
        let status = expect_blocked_at(ctx, &claims, taken).await?;
        ensure!(matches!(status.state, State::Waiting { .. }), "the lock must be busy: {status:?}");
        ctx.two.release_held(&holder).await?;
        expect_all_free(ctx, &claims).await?;
        // Reuse the ids. None was granted, so none is spent.
        ctx.one.all(&claims).await?;
        release_all(ctx, &claims).await?;
    }
    Ok(())
}

/// Keeping an entry in one queue while waiting for another lock would leave part of the batch behind.
async fn c16_a_waiting_batch_joins_no_other_queue(ctx: &Context) -> Check {
    let names = [name("a")?, name("b")?];
    let claims = [ctx.fifo(&names[0]), ctx.claim(&names[1])];
    let holder = ctx.attempt(&names[1]);
    ctx.two.granted(&holder).await?;
    expect_blocked_at(ctx, &claims, 1).await?;
    ensure!(ctx.two.inspect(&names[1]).await?.waiters.is_empty(), "a failed batch must leave no queue entry");
    Ok(())
}

async fn c16_an_existing_queue_entry_is_kept(ctx: &Context) -> Check {
    let claims = [ctx.fifo(&name("a")?), ctx.fifo(&name("b")?)];
    let holder = ctx.attempt(&claims[1].name);
    ctx.two.granted(&holder).await?;
    ctx.one.waits(&claims[1]).await?;
    let (index, _) = ctx.one.none(&claims).await?;
    ensure!(index == 1, "the held lock must block the batch, not {index}");
    ctx.two.is_free(&claims[0].name).await?;
    let waiters = ctx.two.inspect(&claims[1].name).await?.waiters;
    ensure!(
        waiters.len() == 1 && waiters[0].id == claims[1].id,
        "the existing queue entry must remain: {waiters:?}"
    );
    ctx.two.release_held(&holder).await?;
    ctx.one.all(&claims).await.map(drop)
}

async fn c16_a_batch_overtakes_no_waiter(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    let holder = ctx.claim(&claims[1].name);
    let waiter = ctx.fifo(&claims[1].name);
    ctx.one.granted(&holder).await?;
    ctx.two.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    expect_blocked_at(ctx, &claims, 1).await?;
    ctx.two.granted(&waiter).await?;
    ctx.two.release_held(&waiter).await?;
    ctx.one.all(&claims).await.map(drop)
}

async fn c16_a_cooldown_blocks_the_batch(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    let closes = ctx.claim(&claims[1].name);
    ctx.two.granted(&closes).await?;
    ctx.two.release_with_cooldown(&closes, ctx.long(), "shut").await?;
    let status = expect_blocked_at(ctx, &claims, 1).await?;
    ensure!(matches!(status.state, State::Closed(_)), "the lock must be in cooldown: {status:?}");
    Ok(())
}

async fn c16_a_spent_id_blocks_the_batch(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    ctx.two.end(&claims[1]).await?;
    let status = expect_blocked_at(ctx, &claims, 1).await?;
    ensure!(status.state == State::Spent, "the id must be spent: {status:?}");
    // Repeating a batch does not restore a claim of it that was released.
    let claims = batch(ctx, &["c", "d"])?;
    ctx.one.all(&claims).await?;
    ctx.one.release_held(&claims[0]).await?;
    let (index, status) = ctx.one.none(&claims).await?;
    ensure!(
        (index, &status.state) == (0, &State::Spent),
        "the released id must be spent: {index}, {status:?}"
    );
    ctx.one.release_held(&claims[1]).await
}

async fn c16_a_retry_repeats_the_grants(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    let first = ctx.one.all(&claims).await?;
    ctx.advance(std::time::Duration::from_millis(20)).await;
    for client in [&ctx.one, &ctx.two] {
        let again = client.all(&claims).await?;
        for (again, first) in again.iter().zip(&first) {
            ensure!(again.token == first.token, "another token: {again:?} after {first:?}");
            ensure!(again.ttl < first.ttl, "a repeat must not extend the lease: {again:?} after {first:?}");
        }
    }
    release_all(ctx, &claims).await
}

async fn c16_two_claims_of_one_name_are_refused(ctx: &Context) -> Check {
    let mut names = vec!["a", "b", "a"];
    for _ in 0..2 {
        let mut claims = batch(ctx, &names)?;
        if ctx.features.capabilities.lock_modes == leasehold_core::LockModeSupport::Any {
            // Rejected even if the two modes are compatible, because a duplicate name is a caller's mistake.
            claims.iter_mut().for_each(|claim| claim.lock_mode = LockMode::SHARED);
        }
        let Err(error) = ctx.one.claim_all(&claims).await else {
            return Err(Failure::new("a batch with a duplicate name was accepted"));
        };
        ensure!(
            !error.outcome_unknown() && !error.is_retryable(),
            "the error must be definite and not retryable: {error}"
        );
        ensure!(
            error.to_string().contains("a:") && error.help().is_some(),
            "the error must name the lock: {error}"
        );
        expect_all_free(ctx, &claims).await?;
        names.reverse();
        names.push("c");
    }
    Ok(())
}

async fn c16_a_late_claim_fails_the_batch(ctx: &Context) -> Check {
    let mut claims = batch(ctx, &["a", "b", "c"])?;
    claims[1].not_after = ctx.one.inspect(&claims[0].name).await?.server_time;
    if claims[1].not_after.is_none() {
        // A store that does not report its time is never sent a deadline.
        return Ok(());
    }
    ctx.advance(std::time::Duration::from_millis(50)).await;
    let Err(error) = ctx.one.claim_all(&claims).await else {
        return Err(Failure::new("a claim was executed after its deadline"));
    };
    ensure!(!error.outcome_unknown(), "the error must say that nothing was executed: {error}");
    expect_all_free(ctx, &claims).await
}

async fn c16_a_batch_keeps_to_the_lowest_limit(ctx: &Context) -> Check {
    let mut claims = batch(ctx, &["a", "b"])?;
    claims[1].lock_mode = LockMode::permits(1, 5)?;
    let low = Claim { lock_mode: LockMode::permits(1, 2)?, ..ctx.attempt(&claims[1].name) };
    let high = Claim { lock_mode: LockMode::permits(1, 5)?, ..ctx.attempt(&claims[1].name) };
    ctx.two.granted(&low).await?;
    ctx.two.granted(&high).await?;
    let (index, _) = ctx.one.none(&claims).await?;
    ensure!(index == 1, "claim {index} was reported instead of the one for the semaphore");
    ctx.two.is_free(&claims[0].name).await?;
    ctx.two.release_held(&high).await?;
    ctx.one.all(&claims).await.map(drop)
}

async fn c16_the_wait_for_the_blocking_lock_ends(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    let holder = ctx.attempt(&claims[1].name);
    ctx.one.granted(&holder).await?;
    let (_, status) = ctx.two.none(&claims).await?;
    let frees = async { ctx.one.release_held(&holder).await };
    wakes(ctx, &claims[1], &status.cursor, frees).await?;
    ctx.two.all(&claims).await?;
    // Also test a release that happens before the wait starts.
    let more = batch(ctx, &["a", "b"])?;
    let (index, status) = ctx.one.none(&more).await?;
    for claim in &claims {
        ctx.two.release_held(claim).await?;
    }
    let wait = ctx.one.changed(&more[index].name, &status.cursor);
    ctx.soon("a wait on a stale cursor", wait).await??;
    ctx.one.all(&more).await.map(drop)
}

async fn c16_a_waiter_for_one_lock_is_woken(ctx: &Context) -> Check {
    let claims = batch(ctx, &["a", "b"])?;
    ctx.one.all(&claims).await?;
    for claim in &claims {
        let waiter = ctx.fifo(&claim.name);
        let cursor = ctx.two.waits(&waiter).await?;
        wakes(ctx, &waiter, &cursor, async { ctx.one.release_held(claim).await }).await?;
        ctx.two.granted(&waiter).await?;
    }
    Ok(())
}

async fn c16_readers_of_several_names_hold_together(ctx: &Context) -> Check {
    let readers = || -> Check<Vec<Claim>> {
        let claims = batch(ctx, &["a", "b"])?.into_iter();
        Ok(claims.map(|claim| Claim { lock_mode: LockMode::SHARED, ..claim }).collect())
    };
    let first = readers()?;
    let second = readers()?;
    let writers = batch(ctx, &["b", "a"])?;
    ctx.one.all(&first).await?;
    ctx.two.all(&second).await?;
    expect_blocked_at(ctx, &writers, 0).await?;
    release_all(ctx, &first).await?;
    release_all(ctx, &second).await?;
    ctx.one.all(&writers).await.map(drop)
}

/// If locks were taken one at a time, each batch would sometimes get one, and both would have to back out.
async fn c16_opposite_orders_never_get_a_partial_grant(ctx: &Context) -> Check {
    for round in 0..50 * crate::seed::scale() {
        let first = batch(ctx, &["a", "m", "b"])?;
        let second = batch(ctx, &["b", "m", "a"])?;
        let (one, two) = tokio::join!(ctx.one.claim_all(&first), ctx.two.claim_all(&second));
        let all = |response| matches!(response, leasehold_core::BatchResult::All(_));
        let (winner, loser) = match (all(one?), all(two?)) {
            (true, false) => (first, second),
            (false, true) => (second, first),
            both => {
                return Err(Failure::new(format!("in round {round} one of them should hold all: {both:?}")));
            }
        };
        for (claim, lost) in winner.iter().zip(loser.iter().rev()) {
            let seen = ctx.one.inspect(&claim.name).await?;
            let ids: Vec<_> = seen.holders.iter().chain(&seen.waiters).map(|entry| entry.id).collect();
            ensure!(ids == [claim.id], "{:?} holds, {:?} left nothing: {seen:?}", claim.id, lost.id);
        }
        release_all(ctx, &winner).await?;
    }
    Ok(())
}

async fn c16_sixty_four_names_are_one_step(ctx: &Context) -> Check {
    let claims = (0..64).map(|n| Ok(ctx.attempt(&name(&format!("n:{n:02}"))?)));
    let claims: Vec<Claim> = claims.collect::<Check<_>>()?;
    let holder = ctx.attempt(&claims[63].name);
    ctx.two.granted(&holder).await?;
    expect_blocked_at(ctx, &claims, 63).await?;
    ensure!(
        ctx.two.list("n:", None).await? == [holder.name.clone()],
        "no lock of the failed batch must be listed"
    );
    ctx.two.release_held(&holder).await?;
    ctx.one.all(&claims).await?;
    let names: Vec<LockName> = claims.iter().map(|claim| claim.name.clone()).collect();
    ensure!(ctx.two.list("n:", None).await? == names, "all locks of the batch must be listed");
    release_all(ctx, &claims).await
}

async fn c16_an_empty_batch_is_granted(ctx: &Context) -> Check {
    let grants = ctx.one.all(&[]).await?;
    ensure!(grants.is_empty(), "{grants:?}");
    Ok(())
}

async fn c16_dropped_at_any_poll_it_is_released_by_its_ids(ctx: &Context) -> Check {
    at_every_poll(async |polls| {
        let claims = batch(ctx, &["a", "b"])?;
        let finished = drop_after(polls, ctx.one.claim_all(&claims)).await.transpose()?.is_some();
        for claim in &claims {
            ctx.one.end(claim).await?;
            ctx.one.spent(claim).await?;
        }
        expect_all_free(ctx, &claims).await?;
        Ok(finished)
    })
    .await
}

async fn c16_a_lost_reply_can_be_retried(ctx: &Context) -> Check {
    let (chaos, client) = chaos(ctx);
    for fault in [InjectedFault::LosesReply, InjectedFault::LosesRequest] {
        let claims = batch(ctx, &["a", "b"])?;
        for _ in 0..3 {
            chaos.order(Op::Claim, fault);
            unknown(client.claim_all(&claims).await)?;
        }
        client.all(&claims).await?;
        for claim in &claims {
            let holders = ctx.two.inspect(&claim.name).await?.holders;
            ensure!(holders.len() == 1, "expected one holder: {holders:?}");
        }
        release_all(ctx, &claims).await?;
    }
    Ok(())
}
