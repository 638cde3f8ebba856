//! Clauses 5 and 6: waits miss no change, and end on their own when a blocking entry may have expired.

use std::time::Duration;

use leasehold_core::{Claim, LockMode, ReleaseMode, State, WAITER_TTL};

use crate::context::{Context, name};
use crate::retry::RetryingClaim;
use crate::{Check, Failure, ensure};

super::cases! {
    c05_a_release_before_the_wait_ends_it [Queue],
    c05_a_release_during_the_wait_ends_it [Queue],
    c05_a_withdrawal_ahead_ends_the_wait [LockModes, Queue],
    c05_each_release_of_a_shared_lock_may_end_the_wait [LockModes, Queue],
    c05_a_try_may_wait_for_a_change [],
    c05_a_holder_is_woken_when_its_claim_is_gone [],
    c05_a_waiter_is_woken_when_its_claim_is_gone [Queue],
    c05_a_watcher_is_woken_by_a_change [],
    c05_the_cursor_of_a_forgotten_lock_is_stale [Movable],
    c05_a_dropped_wait_misses_nothing [Queue],
    c05_a_queue_advances_without_polling [Queue, Push],
    c05_no_waiter_is_woken_without_cause [Queue, Push],
    c06_a_wait_ends_when_the_lease_ahead_expires [Queue, Expiry],
    c06_a_try_is_woken_when_the_lease_expires [Expiry],
    c06_a_wait_ends_when_the_waiter_ahead_expires [LockModes, Queue, Expiry],
    c06_a_holder_is_woken_when_its_lease_expires [Expiry],
    c06_a_watcher_is_woken_by_an_expiry [Expiry],
    c06_a_wait_ends_when_its_own_entry_expires [Queue, PerClaim],
}

async fn c05_a_release_before_the_wait_ends_it(ctx: &Context) -> Check {
    let name = name("gap")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    ctx.soon("a wait on a stale cursor", ctx.two.changed(&name, &cursor)).await??;
    ctx.two.granted(&waiter).await?;
    Ok(())
}

async fn c05_a_release_during_the_wait_ends_it(ctx: &Context) -> Check {
    let name = name("wake")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&waiter).await?;
    wakes(ctx, &waiter, &cursor, async { ctx.one.release_held(&holder).await }).await?;
    ctx.two.granted(&waiter).await?;
    Ok(())
}

/// Starts a wait on the second client, runs `action` meanwhile, and checks that the wait ends.
pub(super) async fn wakes(
    ctx: &Context,
    waiter: &Claim,
    cursor: &leasehold_core::Cursor,
    action: impl Future<Output = Check>,
) -> Check {
    let waits = async { Ok::<_, Failure>(ctx.two.changed(&waiter.name, cursor).await?) };
    let action = async {
        // The wait is polled first. Yield so that the store's background tasks start too.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        action.await
    };
    let (woken, happened) =
        ctx.soon("the end of a wait", async { tokio::join!(biased; waits, action) }).await?;
    woken.and(happened)
}

async fn c05_a_withdrawal_ahead_ends_the_wait(ctx: &Context) -> Check {
    let name = name("wake")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&name) };
    let first = reader();
    let writer = ctx.fifo(&name);
    let second = reader();
    ctx.one.granted(&first).await?;
    ctx.one.waits(&writer).await?;
    let cursor = ctx.two.waits(&second).await?;
    let withdraws = async { ctx.one.end(&writer).await.map(drop) };
    wakes(ctx, &second, &cursor, withdraws).await?;
    ctx.two.granted(&second).await?;
    Ok(())
}

async fn c05_each_release_of_a_shared_lock_may_end_the_wait(ctx: &Context) -> Check {
    for leaves in 0..3 {
        let name = name(&format!("crowd:{leaves}"))?;
        let take =
            |take| Ok::<_, Failure>(Claim { lock_mode: LockMode::permits(take, 3)?, ..ctx.fifo(&name) });
        let holders = [take(1)?, take(1)?, take(1)?];
        for claim in &holders {
            ctx.one.granted(claim).await?;
        }
        let waiter = take(1)?;
        let cursor = ctx.two.waits(&waiter).await?;
        wakes(ctx, &waiter, &cursor, async { ctx.one.release_held(&holders[leaves]).await }).await?;
        ctx.two.granted(&waiter).await?;
    }
    Ok(())
}

async fn c05_a_try_may_wait_for_a_change(ctx: &Context) -> Check {
    let name = name("try")?;
    let holder = ctx.claim(&name);
    let attempt = ctx.attempt(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&attempt).await?;
    wakes(ctx, &attempt, &cursor, async { ctx.one.release_held(&holder).await }).await?;
    RetryingClaim::new(ctx, &ctx.two, attempt).expect_grant().await.map(drop)
}

async fn c05_a_holder_is_woken_when_its_claim_is_gone(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("hold")?);
    let cursor = ctx.two.claim(&claim).await?.cursor;
    wakes(ctx, &claim, &cursor, async { ctx.one.release_held(&claim).await }).await?;
    // A wait that starts after the claim is gone must end too.
    ctx.soon("a wait on a claim that is gone", ctx.two.changed(&claim.name, &cursor)).await??;
    Ok(())
}

async fn c05_a_waiter_is_woken_when_its_claim_is_gone(ctx: &Context) -> Check {
    let name = name("wait")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&waiter).await?;
    let withdraws = async { ctx.one.end(&waiter).await.map(drop) };
    wakes(ctx, &waiter, &cursor, withdraws).await?;
    ctx.two.spent(&waiter).await
}

async fn c05_a_watcher_is_woken_by_a_change(ctx: &Context) -> Check {
    let name = name("look")?;
    let claim = ctx.claim(&name);
    let empty = ctx.two.is_free(&name).await?.cursor;
    wakes(ctx, &claim, &empty, async { ctx.one.granted(&claim).await.map(drop) }).await?;
    let held = ctx.two.inspect(&name).await?.cursor;
    wakes(ctx, &claim, &held, async { ctx.one.release_held(&claim).await }).await?;
    for old in [empty.clone(), held] {
        let wait = ctx.two.changed(&name, &old);
        // The queue is empty again, so a wait on the first cursor may block forever. In a quorum store,
        // different servers may respond each time, so two cursors for the same state can differ.
        let now = if ctx.features.quorum { empty.clone() } else { ctx.two.inspect(&name).await?.cursor };
        if old != now {
            ctx.soon("a wait on a stale cursor", wait).await??;
        }
    }
    Ok(())
}

/// A queue that is dropped when empty and later recreated must not reuse a version, or a wait on an old
/// cursor would never end.
async fn c05_the_cursor_of_a_forgotten_lock_is_stale(ctx: &Context) -> Check {
    let name = name("forgotten")?;
    for steps in 0..6 {
        let claim = ctx.claim(&name);
        ctx.one.granted(&claim).await?;
        let held = ctx.two.inspect(&name).await?.cursor;
        ctx.one.release_held(&claim).await?;
        ctx.advance(Duration::from_secs(3600)).await;
        for _ in 0..steps {
            ctx.one.end(&ctx.claim(&name)).await?;
            ctx.advance(Duration::from_secs(3600)).await;
        }
        ctx.soon("a wait on a stale cursor", ctx.two.changed(&name, &held)).await??;
    }
    Ok(())
}

async fn c05_a_dropped_wait_misses_nothing(ctx: &Context) -> Check {
    let name = name("dropped")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&waiter).await?;
    for polls in 0..4 {
        let cancelled = crate::cancel::drop_after(polls, ctx.two.changed(&name, &cursor)).await;
        if let Some(early) = cancelled {
            early?;
        }
    }
    ctx.one.release_held(&holder).await?;
    ctx.soon("a wait after cancelled waits", ctx.two.changed(&name, &cursor)).await??;
    ctx.two.granted(&waiter).await?;
    Ok(())
}

/// Claims and waits until granted. Returns the number of claim requests.
async fn acquires(ctx: &Context, claim: &Claim) -> Check<u32> {
    for asked in 1..1000 {
        let status = ctx.two.queue(claim).await?;
        match status.state {
            State::Granted(_) => return Ok(asked),
            State::Waiting { .. } => ctx.two.changed(&claim.name, &status.cursor).await?,
            other => return Err(Failure::new(format!("it should be granted or wait: {other:?}"))),
        }
    }
    Err(Failure::new("not granted after 1000 requests"))
}

async fn c05_a_queue_advances_without_polling(ctx: &Context) -> Check {
    let name = name("line")?;
    let tenure = async |claim: Claim| {
        acquires(ctx, &claim).await?;
        ctx.one.release_held(&claim).await
    };
    let queue = futures_util::future::join_all((0..12).map(|_| tenure(ctx.fifo(&name))));
    ctx.soon("the grant to every waiter", queue).await?.into_iter().collect()
}

/// A waiter must wake when it can be granted, not on every change. Otherwise each of n waiters is woken n
/// times, a thundering herd whose cost grows with the queue.
async fn c05_no_waiter_is_woken_without_cause(ctx: &Context) -> Check {
    const WAITERS: u32 = 16;
    let name = name("line")?;
    let holder = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let begun = ctx.clock().now();
    let queue: Vec<Claim> = (0..WAITERS).map(|_| ctx.fifo(&name)).collect();
    for claim in &queue {
        ctx.two.waits(claim).await?;
    }
    let tenure = async |claim: &Claim| {
        let asked = acquires(ctx, claim).await?;
        ctx.one.release_held(claim).await?;
        Ok::<_, Failure>(asked)
    };
    let queue = futures_util::future::join_all(queue.iter().map(tenure));
    let starts = async { ctx.one.release_held(&holder).await };
    let (asked, started) =
        ctx.soon("the grant to every waiter", async { tokio::join!(queue, starts) }).await?;
    started?;
    let asked: u32 = asked.into_iter().sum::<Check<u32>>()?;
    // Allow two requests per waiter, and two more for occasional spurious wake-ups. In real time, each waiter
    // also asks again whenever its queue entry is about to expire.
    let refreshes = u32::try_from(ctx.since(begun).as_millis() / WAITER_TTL.as_millis())?;
    ensure!(
        asked <= (4 + refreshes) * WAITERS,
        "{WAITERS} waiters made {asked} requests: too many spurious wake-ups"
    );
    Ok(())
}

/// Advances time in small steps until the wait ends. Fails if it does not end within the limit for
/// `expected`.
pub(super) async fn ends_within(
    ctx: &Context,
    what: &str,
    expected: Duration,
    waits: impl Future<Output = leasehold_core::Result<()>>,
) -> Check {
    let mut waits = std::pin::pin!(waits);
    let limit = ctx.limit(expected);
    // Stay pending after the last step, so that the wait can still react to it.
    let passes = async {
        while ctx.clock().now() < limit {
            ctx.step(expected).await;
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
        }
        std::future::pending::<()>().await;
    };
    ctx.soon(what, async {
        tokio::select! { ended = &mut waits => ended, () = passes => Ok(()) }
    })
    .await??;
    Ok(())
}

async fn c06_a_wait_ends_when_the_lease_ahead_expires(ctx: &Context) -> Check {
    let name = name("expiry")?;
    let ttl = ctx.shorter_than_an_entry();
    let holder = Claim { ttl, ..ctx.claim(&name) };
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.waits(&waiter).await?;
    ends_within(ctx, "the end of a wait behind a dead holder", ttl, ctx.two.changed(&name, &cursor)).await?;
    acquires_within(ctx, &waiter, ttl).await
}

/// Checks that the waiter is granted in time. It retries, because its wait may have ended slightly early.
async fn acquires_within(ctx: &Context, waiter: &Claim, expected: Duration) -> Check {
    let retrying = RetryingClaim::new(ctx, &ctx.two, waiter.clone());
    ctx.eventually("the grant", expected, || retrying.granted()).await.map(drop)
}

async fn c06_a_try_is_woken_when_the_lease_expires(ctx: &Context) -> Check {
    let name = name("expiry")?;
    let ttl = ctx.short();
    let attempt = ctx.attempt(&name);
    ctx.one.granted(&Claim { ttl, ..ctx.claim(&name) }).await?;
    let cursor = ctx.two.waits(&attempt).await?;
    ends_within(ctx, "the end of a wait for an expiry", ttl, ctx.two.changed(&name, &cursor)).await?;
    acquires_within(ctx, &attempt, ttl).await
}

async fn c06_a_wait_ends_when_the_waiter_ahead_expires(ctx: &Context) -> Check {
    let name = name("places")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&name) };
    let first = reader();
    let writer = ctx.fifo(&name);
    let second = reader();
    ctx.one.granted(&first).await?;
    let queued = async {
        ctx.one.without_allowance().waits(&writer).await?;
        ctx.advance(WAITER_TTL / 4).await;
        ctx.two.waits(&second).await
    };
    let Some(cursor) = ctx.within(WAITER_TTL, queued).await? else { return Ok(()) };
    let wait = ctx.two.changed(&name, &cursor);
    ends_within(ctx, "the end of a wait behind a dead waiter", WAITER_TTL, wait).await?;
    acquires_within(ctx, &second, WAITER_TTL).await
}

async fn c06_a_holder_is_woken_when_its_lease_expires(ctx: &Context) -> Check {
    let ttl = ctx.short();
    let claim = Claim { ttl, ..ctx.claim(&name("expiry")?) };
    let cursor = ctx.two.claim(&claim).await?.cursor;
    let wait = ctx.two.changed(&claim.name, &cursor);
    ends_within(ctx, "the end of a holder's wait", ttl, wait).await
}

async fn c06_a_watcher_is_woken_by_an_expiry(ctx: &Context) -> Check {
    let ttl = ctx.short();
    let claim = Claim { ttl, ..ctx.claim(&name("expiry")?) };
    ctx.one.granted(&claim).await?;
    let cursor = ctx.two.inspect(&claim.name).await?.cursor;
    let wait = ctx.two.changed(&claim.name, &cursor);
    ends_within(ctx, "the end of a watcher's wait", ttl, wait).await?;
    // The lock is now idle, so a loop of inspect and wait must block instead of spinning.
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the end of a lease", ttl, gone).await?;
    let mut wakeups = 0;
    let wait_loop = async {
        while wakeups < 100 {
            let cursor = ctx.two.inspect(&claim.name).await?.cursor;
            ctx.two.changed(&claim.name, &cursor).await?;
            wakeups += 1;
        }
        Ok::<_, Failure>(())
    };
    let rests = tokio::time::timeout(Duration::from_millis(300), wait_loop).await;
    ensure!(rests.is_err(), "a wait on an idle lock is woken repeatedly");
    Ok(())
}

async fn c06_a_wait_ends_when_its_own_entry_expires(ctx: &Context) -> Check {
    let name = name("own")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let cursor = ctx.two.without_allowance().waits(&waiter).await?;
    let wait = ctx.two.changed(&name, &cursor);
    ends_within(ctx, "the end of a wait whose queue entry expired", WAITER_TTL, wait).await?;
    ctx.one.release(&name, holder.id, ReleaseMode::Open).await?;
    Ok(())
}
