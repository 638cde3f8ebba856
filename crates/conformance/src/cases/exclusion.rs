//! Clause 3: conflicting claims are never held together, and no waiter overtakes an earlier one.

use futures_util::future::{try_join, try_join_all};
use leasehold_core::{Claim, LONG_WAIT, LockMode};

use crate::context::{Context, name};
use crate::{Check, ensure};

super::cases! {
    c03_one_holder_at_a_time [],
    c03_names_do_not_exclude_each_other [],
    c03_readers_together_writers_alone [LockModes],
    c03_permits_up_to_their_number [LockModes],
    c03_permits_and_readers_exclude_a_writer [LockModes],
    c03_no_reader_passes_a_waiting_writer [LockModes, Queue],
    c03_a_waiter_for_many_permits_is_not_overtaken [LockModes, Queue],
    c03_the_queue_is_served_in_arrival_order [Queue],
    c03_no_new_claim_overtakes_a_fair_queue [Queue],
    c03_no_new_claim_overtakes_a_long_waiter [Queue],
    c03_a_reader_behind_a_writer_goes_when_the_writer_withdraws [LockModes, Queue],
}

async fn c03_one_holder_at_a_time(ctx: &Context) -> Check {
    let name = name("one")?;
    let holder = ctx.claim(&name);
    ctx.one.granted(&holder).await?;
    ctx.one.waits(&ctx.attempt(&name)).await?;
    ctx.two.waits(&ctx.attempt(&name)).await?;
    ctx.one.release_held(&holder).await?;
    ctx.two.granted(&ctx.attempt(&name)).await?;
    ctx.one.waits(&ctx.attempt(&name)).await?;
    Ok(())
}

async fn c03_names_do_not_exclude_each_other(ctx: &Context) -> Check {
    // Names that stores tend to confuse: case, prefixes, spaces, wildcards and Unicode equivalents.
    let names =
        ["a", "A", "a ", "ab", "a:b", "a/b", "a%", "a_", "a*", "{a}", "a}b", "\u{e9}", "e\u{301}", "ß", "ss"];
    for text in names {
        ctx.one.granted(&ctx.attempt(&name(text)?)).await.map_err(|f| f.during(text))?;
    }
    for text in names {
        ctx.two.waits(&ctx.attempt(&name(text)?)).await.map_err(|f| f.during(text))?;
    }
    let long = "x".repeat(512);
    ctx.one.granted(&ctx.attempt(&name(&long)?)).await?;
    ctx.one.granted(&ctx.attempt(&name(&long[..511])?)).await?;
    Ok(())
}

async fn c03_readers_together_writers_alone(ctx: &Context) -> Check {
    let name = name("rw")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name) };
    let first = reader();
    let second = reader();
    ctx.one.granted(&first).await?;
    ctx.two.granted(&second).await?;
    ctx.one.waits(&ctx.attempt(&name)).await?;
    ctx.one.release_held(&first).await?;
    ctx.one.waits(&ctx.attempt(&name)).await?;
    ctx.two.release_held(&second).await?;
    let writer = ctx.attempt(&name);
    ctx.one.granted(&writer).await?;
    ctx.two.waits(&reader()).await?;
    ctx.one.release_held(&writer).await?;
    ctx.two.granted(&reader()).await?;
    Ok(())
}

async fn c03_permits_up_to_their_number(ctx: &Context) -> Check {
    let name = name("permits")?;
    let take = |take| {
        Ok::<_, crate::Failure>(Claim { lock_mode: LockMode::permits(take, 5)?, ..ctx.attempt(&name) })
    };
    let two = take(2)?;
    let three = take(3)?;
    ctx.one.granted(&two).await?;
    ctx.two.waits(&take(4)?).await?;
    ctx.two.granted(&three).await?;
    ctx.one.waits(&take(1)?).await?;
    ctx.one.release_held(&two).await?;
    ctx.two.waits(&take(3)?).await?;
    ctx.two.granted(&take(1)?).await?;
    ctx.one.granted(&take(1)?).await?;
    ctx.one.waits(&take(1)?).await?;
    ctx.two.release_held(&three).await
}

async fn c03_permits_and_readers_exclude_a_writer(ctx: &Context) -> Check {
    let name = name("mixed")?;
    let permit = Claim { lock_mode: LockMode::permits(1, 3)?, ..ctx.attempt(&name) };
    ctx.one.granted(&permit).await?;
    ctx.two.waits(&ctx.attempt(&name)).await?;
    // While a permit is held, a reader counts as one of the three, because the tightest limit applies.
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&name) };
    ctx.two.granted(&reader()).await?;
    ctx.two.granted(&reader()).await?;
    ctx.one.waits(&reader()).await?;
    ctx.one.release_held(&permit).await?;
    ctx.one.waits(&ctx.attempt(&name)).await?;
    Ok(())
}

async fn c03_no_reader_passes_a_waiting_writer(ctx: &Context) -> Check {
    let name = name("rw")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&name) };
    let first = reader();
    let writer = ctx.fifo(&name);
    let second = reader();
    ctx.one.granted(&first).await?;
    ctx.one.waits(&writer).await?;
    ctx.two.waits(&second).await?;
    // Repeating the claim once it is queued does not overtake either.
    ctx.two.waits(&second).await?;
    ctx.one.release_held(&first).await?;
    ctx.two.waits(&second).await?;
    ctx.one.granted(&writer).await?;
    ctx.two.waits(&second).await?;
    ctx.one.release_held(&writer).await?;
    ctx.two.granted(&second).await?;
    Ok(())
}

async fn c03_a_waiter_for_many_permits_is_not_overtaken(ctx: &Context) -> Check {
    let name = name("permits")?;
    let take =
        |take| Ok::<_, crate::Failure>(Claim { lock_mode: LockMode::permits(take, 3)?, ..ctx.fifo(&name) });
    let small = take(1)?;
    let all = take(3)?;
    let late = take(1)?;
    ctx.one.granted(&small).await?;
    ctx.one.waits(&all).await?;
    ctx.two.waits(&late).await?;
    ctx.two.waits(&late).await?;
    ctx.one.release_held(&small).await?;
    ctx.two.waits(&late).await?;
    ctx.one.granted(&all).await?;
    Ok(())
}

async fn c03_the_queue_is_served_in_arrival_order(ctx: &Context) -> Check {
    let name = name("line")?;
    let holder = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    let queue: Vec<Claim> = (0..6).map(|_| ctx.fifo(&name)).collect();
    for (at, claim) in queue.iter().enumerate() {
        let (_, ahead) = ctx.one.waits_behind(claim).await?;
        ensure!(ahead.is_none_or(|n| n as usize == at + 1), "{ahead:?} ahead instead of {}", at + 1);
    }
    let mut before = &holder;
    for at in 0..queue.len() {
        ctx.one.release_held(before).await?;
        // Later waiters ask first, and must not be granted. They ask together, so that no entry expires on a store
        // with slow refreshes.
        let later = || queue[at + 1..].iter().rev();
        try_join_all(later().map(|claim| ctx.two.waits(claim))).await?;
        // On ZooKeeper only its own client refreshes an entry, which would otherwise expire 2 s into the case.
        try_join(try_join_all(later().map(|claim| ctx.one.waits(claim))), ctx.one.granted(&queue[at]))
            .await?;
        before = &queue[at];
    }
    Ok(())
}

async fn c03_no_new_claim_overtakes_a_fair_queue(ctx: &Context) -> Check {
    let name = name("line")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    ctx.one.waits(&waiter).await?;
    ctx.one.release_held(&holder).await?;
    ctx.two.waits(&ctx.attempt(&name)).await?;
    let any = ctx.claim(&name);
    let fifo = ctx.fifo(&name);
    ctx.two.waits(&any).await?;
    ctx.two.waits(&fifo).await?;
    ctx.one.granted(&waiter).await?;
    Ok(())
}

async fn c03_no_new_claim_overtakes_a_long_waiter(ctx: &Context) -> Check {
    let name = name("line")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.claim(&name);
    let began = ctx.clock().now();
    ctx.one.granted(&holder).await?;
    ctx.one.waits(&waiter).await?;
    // A client may date the entry by an estimate of the store's time, which is late by up to the duration of a request.
    let lateness = ctx.clock().now().since(began);
    ctx.advance_refreshing(2 * LONG_WAIT + lateness, &ctx.one, &[&waiter]).await?;
    ctx.one.release_held(&holder).await?;
    ctx.two.waits(&ctx.attempt(&name)).await?;
    ctx.two.waits(&ctx.claim(&name)).await?;
    ctx.one.granted(&waiter).await?;
    Ok(())
}

async fn c03_a_reader_behind_a_writer_goes_when_the_writer_withdraws(ctx: &Context) -> Check {
    let name = name("rw")?;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..ctx.fifo(&name) };
    let first = reader();
    let writer = ctx.fifo(&name);
    let second = reader();
    ctx.one.granted(&first).await?;
    ctx.one.waits(&writer).await?;
    ctx.two.waits(&second).await?;
    ctx.one.end(&writer).await?;
    ctx.two.granted(&second).await?;
    Ok(())
}
