//! Clause 19: a lease that ends without a release may leave a cooldown. A released lease does not.

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, Cooldown, Expiry, LockDelay, LockMode, Release, SHORT_GRANT, State, WAITER_TTL,
};

use super::waits::ends_within;
use crate::context::{Bench, name};
use crate::retry::Asking;
use crate::{Check, Failure, ensure};

super::cases! {
    c19_a_lease_that_ran_out_leaves_the_name_shut [Aftermath, Expiry],
    c19_a_lease_that_was_given_back_leaves_it_open [Aftermath],
    c19_a_lease_that_somebody_else_ended_leaves_it_open [Aftermath],
    c19_the_least_counts_from_the_grant [Aftermath, Expiry],
    c19_the_delay_counts_from_the_end [Aftermath, Expiry],
    c19_the_longer_of_both_counts [Aftermath, Expiry],
    c19_without_one_the_name_is_free_at_once [Aftermath, Expiry],
    c19_it_is_shown_before_anybody_has_asked_for_the_name [Aftermath, Expiry],
    c19_who_waits_goes_when_it_opens [Aftermath, Expiry, Line],
    c19_who_looks_hears_that_it_opens [Aftermath, Expiry],
    c19_a_waiter_that_died_with_its_grant_leaves_it_shut [Aftermath, PerClaim, Line],
    c19_a_place_that_lapses_leaves_nothing [Aftermath, Expiry, Line],
    c19_readers_who_live_go_on [Aftermath, Expiry, Shares],
    c19_a_shorter_one_opens_nothing_early [Aftermath, Expiry, Closing, Shares],
    c19_a_lease_that_went_to_another_owner_leaves_nothing [Aftermath, Expiry, Succession],
    c19_the_name_is_shut_for_several_at_once_too [Aftermath, Expiry, Together],
    c19_more_waits_for_it [Aftermath, Expiry, Shares, Reshaping],
}

fn delayed(delay: Duration) -> LockDelay {
    LockDelay { delay, at_least: Duration::ZERO }
}

/// Acquires a lease that is never renewed or released. Returns its claim and the time of the request.
async fn dies(bench: &Bench, text: &str, aftermath: LockDelay) -> Check<(Claim, BootTime)> {
    let claim = Claim { ttl: bench.short(), aftermath, ..bench.claim(&name(text)?) };
    let asked = bench.clock().now();
    bench.one.granted(&claim).await?;
    Ok((claim, asked))
}

/// Waits until the lease has expired.
async fn ran_out(bench: &Bench, claim: &Claim) -> Check {
    let gone = || async { Ok(bench.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    bench.in_time("the end of a lease that nobody renews", claim.ttl, gone).await
}

/// Waits until the lease has expired and its cooldown has begun.
async fn left_shut(bench: &Bench, claim: &Claim) -> Check {
    ran_out(bench, claim).await?;
    if !bench.offer.of_several {
        return Ok(());
    }
    // In a quorum store, the lease expires on each server at a slightly different time.
    let shut = || async { Ok(bench.two.inspect(&claim.name).await?.closed.map(drop)) };
    bench.in_time("the closure after a lease that nobody renews", bench.cooldown(), shut).await
}

/// Waits for the cooldown to end, and returns how long after `since` a try was granted.
async fn opens(bench: &Bench, claim: &Claim, since: BootTime, expected: Duration) -> Check<Duration> {
    let asking = Asking::new(bench, &bench.two, bench.attempt(&claim.name));
    bench.in_time("the opening of a name", expected, || asking.granted()).await?;
    Ok(bench.since(since))
}

async fn closure(bench: &Bench, claim: &Claim) -> Check<Cooldown> {
    let asking = Asking::new(bench, &bench.two, bench.attempt(&claim.name));
    let heard = || async {
        match asking.ask().await? {
            State::Closed(closure) => Ok(Some(closure)),
            // If one server of a quorum is slow, the other responses may not reveal the cooldown.
            State::Waiting { .. } if bench.offer.of_several => Ok(None),
            other => Err(Failure::new(format!("a claim should find the name shut: {other:?}"))),
        }
    };
    let closure = bench.in_time("hearing that the name is shut", bench.cooldown(), heard).await?;
    ensure!(closure.by == *claim.owner, "it says whose lease it was: {closure:?}");
    Ok(closure)
}

async fn c19_a_lease_that_ran_out_leaves_the_name_shut(bench: &Bench) -> Check {
    let (claim, asked) = dies(bench, "shut", delayed(bench.cooldown())).await?;
    left_shut(bench, &claim).await?;
    let closure = closure(bench, &claim).await?;
    ensure!(closure.left <= bench.cooldown(), "for longer than was asked for: {closure:?}");
    let waits = bench.claim(&claim.name);
    bench.two.shut(&waits).await?;
    bench.two.end(&waits).await?;
    bench.one.spent(&claim).await?;
    let after = opens(bench, &claim, asked, bench.cooldown()).await?;
    ensure!(after >= claim.ttl + bench.cooldown(), "{after:?} after the grant is too early: {claim:?}");
    bench.one.spent(&claim).await
}

async fn c19_a_lease_that_was_given_back_leaves_it_open(bench: &Bench) -> Check {
    let aftermath = LockDelay { delay: bench.long(), at_least: bench.long() };
    let (claim, _) = dies(bench, "clean", aftermath).await?;
    bench.one.give_back(&claim).await?;
    bench.two.granted(&bench.attempt(&claim.name)).await.map(drop)
}

async fn c19_a_lease_that_somebody_else_ended_leaves_it_open(bench: &Bench) -> Check {
    let (claim, _) = dies(bench, "broken", delayed(bench.long())).await?;
    let ended = bench.two.end(&claim).await?;
    ensure!(ended == Release::Released, "by its id anybody may: {ended:?}");
    bench.two.granted(&bench.attempt(&claim.name)).await.map(drop)
}

async fn c19_the_least_counts_from_the_grant(bench: &Bench) -> Check {
    let at_least = bench.short() + bench.cooldown();
    let aftermath = LockDelay { delay: Duration::ZERO, at_least };
    let (claim, asked) = dies(bench, "least", aftermath).await?;
    let round_trip = bench.since(asked);
    left_shut(bench, &claim).await?;
    let closure = closure(bench, &claim).await?;
    ensure!(
        closure.left <= bench.cooldown() + round_trip,
        "what is left of {at_least:?} after {:?}: {closure:?}",
        claim.ttl
    );
    let after = opens(bench, &claim, asked, bench.cooldown()).await?;
    ensure!(after >= at_least, "shut for {at_least:?} from the grant, it opened after {after:?}");
    // Just above the TTL, where a session that carries the lease may outlive both.
    let at_least = claim.ttl * 4 / 3;
    let (claim, asked) =
        dies(bench, "a little longer", LockDelay { delay: Duration::ZERO, at_least }).await?;
    let after = opens(bench, &claim, asked, at_least).await?;
    ensure!(after >= at_least, "shut for {at_least:?} from the grant, it opened after {after:?}");
    // A lease that outlasted `at_least` leaves no cooldown.
    let aftermath = LockDelay { delay: Duration::ZERO, at_least: claim.ttl / 2 };
    let (claim, _) = dies(bench, "long enough", aftermath).await?;
    ran_out(bench, &claim).await?;
    bench.two.granted(&bench.attempt(&claim.name)).await.map(drop)
}

async fn c19_the_delay_counts_from_the_end(bench: &Bench) -> Check {
    let (claim, _) = dies(bench, "renewed", delayed(bench.cooldown())).await?;
    let token = bench.one.granted(&claim).await?.token;
    bench.pass(claim.ttl / 3).await;
    let renewed = bench.clock().now();
    let ttl = bench.one.kept(&claim, token).await?.min(claim.ttl);
    left_shut(bench, &claim).await?;
    closure(bench, &claim).await?;
    let after = opens(bench, &claim, renewed, bench.cooldown()).await?;
    ensure!(after >= ttl + bench.cooldown(), "a renewed lease ends later: it opened after {after:?}");
    Ok(())
}

async fn c19_the_longer_of_both_counts(bench: &Bench) -> Check {
    let long = bench.short() + 2 * bench.cooldown();
    for (text, aftermath) in [
        ("delay", LockDelay { delay: 2 * bench.cooldown(), at_least: bench.short() + bench.cooldown() }),
        ("least", LockDelay { delay: bench.cooldown(), at_least: long }),
    ] {
        let (claim, asked) = dies(bench, text, aftermath).await?;
        ran_out(bench, &claim).await?;
        let after = opens(bench, &claim, asked, 2 * bench.cooldown()).await?;
        ensure!(after >= long, "{text}: shut until {long:?} after the grant, it opened after {after:?}");
    }
    Ok(())
}

async fn c19_without_one_the_name_is_free_at_once(bench: &Bench) -> Check {
    let (claim, _) = dies(bench, "free", LockDelay::NONE).await?;
    ran_out(bench, &claim).await?;
    let seen = bench.two.is_deserted(&claim.name).await?;
    ensure!(seen.closed.is_none(), "it leaves nothing: {seen:?}");
    bench.two.granted(&bench.attempt(&claim.name)).await.map(drop)
}

async fn c19_it_is_shown_before_anybody_has_asked_for_the_name(bench: &Bench) -> Check {
    let (claim, _) = dies(bench, "shown", delayed(bench.cooldown())).await?;
    left_shut(bench, &claim).await?;
    // The end of a session is not recorded, so until a claim does, the delay counts from the latest possible end.
    let sessions = bench.offer.capabilities.expiry == Expiry::Session;
    let longest = bench.cooldown() + if sessions { 3 * claim.ttl } else { Duration::ZERO };
    for client in [&bench.one, &bench.two] {
        let Some(closed) = client.is_deserted(&claim.name).await?.closed else {
            return Err(Failure::new("a name that is shut is shown as open"));
        };
        ensure!(closed.by == *claim.owner && closed.left <= longest, "{closed:?}");
        ensure!(client.list("sho", None).await? == [claim.name.clone()], "a shut name is listed");
    }
    let gone = || async { Ok(bench.two.inspect(&claim.name).await?.closed.is_none().then_some(())) };
    bench.in_time("the opening of a name that nobody asks for", longest, gone).await?;
    if bench.offer.of_several {
        let unlisted = || async { Ok(bench.two.list("sho", None).await?.is_empty().then_some(())) };
        bench.in_time("the opening of a name in each", bench.cooldown(), unlisted).await?;
    }
    ensure!(bench.two.list("sho", None).await?.is_empty(), "a name that has opened is not listed");
    bench.two.granted(&bench.attempt(&claim.name)).await.map(drop)
}

async fn c19_who_waits_goes_when_it_opens(bench: &Bench) -> Check {
    let (claim, asked) = dies(bench, "line", delayed(bench.cooldown())).await?;
    let (first, second) = (bench.fifo(&claim.name), bench.fifo(&claim.name));
    bench.two.waits(&first).await?;
    bench.two.waits(&second).await?;
    let all = claim.ttl + bench.cooldown();
    let shut = || async {
        let state = bench.two.claim(&first).await?.state;
        bench.two.claim(&second).await?;
        Ok(if let State::Closed(closure) = state { Some(closure.left) } else { None })
    };
    let left = bench.in_time("the start of the lock delay", claim.ttl, shut).await?;
    // The wait refreshes no queue entry, so it covers only the end of the delay.
    let last = WAITER_TTL / 4;
    bench.pass_asking(left.saturating_sub(last), &bench.two, &[&first, &second]).await?;
    let standing = bench.two.claim(&first).await?;
    if matches!(standing.state, State::Closed(_)) {
        let wait = bench.two.changed(&claim.name, &standing.cursor);
        ends_within(bench, "the end of a wait on a shut name", last, wait).await?;
    } else {
        ensure!(!bench.movable(), "its turn has come, and it is shut: {standing:?}");
    }
    let goes = || async {
        // The second waiter always asks first.
        let state = bench.two.claim(&second).await?.state;
        ensure!(!matches!(state, State::Granted(_)), "who came second goes first: {state:?}");
        let state = bench.two.claim(&first).await?.state;
        Ok(matches!(state, State::Granted(_)).then_some(()))
    };
    bench.in_time("the turn of who waited", bench.cooldown(), goes).await?;
    ensure!(bench.since(asked) >= all, "it opened after {:?}", bench.since(asked));
    Ok(())
}

/// No operation sweeps the queue, so the cooldown is never stored. An observer must still be woken at its
/// start and at its end.
async fn c19_who_looks_hears_that_it_opens(bench: &Bench) -> Check {
    // Longer than the steps by which a frozen clock is advanced to the end of the lease.
    let delay = bench.cooldown().max(bench.short() / 4);
    let (claim, _) = dies(bench, "look", delayed(delay)).await?;
    let held = bench.two.inspect(&claim.name).await?.cursor;
    let wait = bench.two.changed(&claim.name, &held);
    ends_within(bench, "the end of a watcher's wait", claim.ttl, wait).await?;
    left_shut(bench, &claim).await?;
    let shut = bench.two.inspect(&claim.name).await?;
    ensure!(shut.closed.is_some(), "it is shut now: {shut:?}");
    let wait = bench.two.changed(&claim.name, &shut.cursor);
    ends_within(bench, "the end of a wait for the opening", delay, wait).await?;
    let open = || async { Ok(bench.two.inspect(&claim.name).await?.closed.is_none().then_some(())) };
    bench.in_time("the opening of a name", delay, open).await?;
    // Old cursors stay stale, whatever happens to the queue later.
    for _ in 0..3 {
        let other = bench.attempt(&claim.name);
        bench.one.granted(&other).await?;
        bench.soon("a wait on an old look", bench.two.changed(&claim.name, &shut.cursor)).await??;
        bench.one.give_back(&other).await?;
        bench.soon("a wait on an old look", bench.two.changed(&claim.name, &held)).await??;
    }
    Ok(())
}

/// The store cannot know whether the waiter ever saw its grant.
async fn c19_a_waiter_that_died_with_its_grant_leaves_it_shut(bench: &Bench) -> Check {
    let name = name("waiter")?;
    let holder = bench.claim(&name);
    let waiter = Claim { aftermath: delayed(bench.cooldown()), ..bench.fifo(&name) };
    bench.one.granted(&holder).await?;
    bench.one.waits(&waiter).await?;
    bench.one.give_back(&holder).await?;
    let granted = bench.clock().now();
    bench.one.granted(&waiter).await?;
    let gone = || async { Ok(bench.two.inspect(&name).await?.holders.is_empty().then_some(())) };
    bench.in_time("the end of a short grant", SHORT_GRANT, gone).await?;
    closure(bench, &waiter).await?;
    let after = opens(bench, &waiter, granted, bench.cooldown()).await?;
    ensure!(after >= SHORT_GRANT + bench.cooldown(), "it opened after {after:?}");
    Ok(())
}

async fn c19_a_place_that_lapses_leaves_nothing(bench: &Bench) -> Check {
    let name = name("place")?;
    let holder = bench.claim(&name);
    bench.one.granted(&holder).await?;
    bench.two.waits(&Claim { aftermath: delayed(bench.long()), ..bench.fifo(&name) }).await?;
    let gone = || async { Ok(bench.two.inspect(&name).await?.waiters.is_empty().then_some(())) };
    bench.in_time("the lapse of a place", WAITER_TTL, gone).await?;
    bench.one.end(&holder).await?;
    bench.two.granted(&bench.attempt(&name)).await.map(drop)
}

async fn c19_readers_who_live_go_on(bench: &Bench) -> Check {
    let name = name("readers")?;
    let lives = Claim { share: LockMode::SHARED, ttl: 2 * bench.short(), ..bench.claim(&name) };
    let dies = Claim {
        ttl: bench.short(),
        aftermath: delayed(bench.long()),
        id: bench.claim(&name).id,
        ..lives.clone()
    };
    let token = bench.one.granted(&lives).await?.token;
    bench.one.granted(&dies).await?;
    let gone = || async {
        bench.one.kept(&lives, token).await?;
        Ok((bench.two.inspect(&name).await?.holders.len() == 1).then_some(()))
    };
    bench.in_time("the end of a lease that nobody renews", dies.ttl, gone).await?;
    bench.one.kept(&lives, token).await?;
    bench.two.shut(&Claim { share: LockMode::SHARED, ..bench.attempt(&name) }).await?;
    bench.one.give_back(&lives).await
}

async fn c19_a_shorter_one_opens_nothing_early(bench: &Bench) -> Check {
    let name = name("longer")?;
    let share = LockMode::SHARED;
    let dies =
        Claim { share, ttl: bench.short(), aftermath: delayed(bench.cooldown() / 4), ..bench.claim(&name) };
    let closes = Claim { share, ..bench.claim(&name) };
    bench.one.granted(&dies).await?;
    bench.one.granted(&closes).await?;
    bench.one.give_back_shut(&closes, 5 * bench.short(), "long").await?;
    bench.pass(dies.ttl + bench.cooldown() / 2).await;
    let closure = bench.two.shut(&bench.attempt(&name)).await?;
    ensure!(closure.note.text() == Some("long"), "the longer closure holds: {closure:?}");
    Ok(())
}

async fn c19_a_lease_that_went_to_another_owner_leaves_nothing(bench: &Bench) -> Check {
    let (old, _) = dies(bench, "heir", delayed(bench.long())).await?;
    let heir = Claim { succeeds: Some(old.id), ..bench.attempt(&old.name) };
    bench.two.granted(&heir).await?;
    bench.two.give_back(&heir).await?;
    bench.one.granted(&bench.attempt(&old.name)).await?;
    // The successor's own lock delay applies.
    let (old, asked) = dies(bench, "own", LockDelay::NONE).await?;
    let aftermath = delayed(bench.cooldown());
    let heir = Claim { succeeds: Some(old.id), aftermath, ttl: old.ttl, ..bench.attempt(&old.name) };
    bench.two.granted(&heir).await?;
    ran_out(bench, &heir).await?;
    closure(bench, &heir).await?;
    let after = opens(bench, &heir, asked, bench.cooldown()).await?;
    ensure!(after >= heir.ttl + bench.cooldown(), "it opened after {after:?}");
    Ok(())
}

async fn c19_the_name_is_shut_for_several_at_once_too(bench: &Bench) -> Check {
    let (claim, _) = dies(bench, "several", delayed(bench.long())).await?;
    ran_out(bench, &claim).await?;
    let step = [bench.attempt(&name("free")?), bench.attempt(&claim.name)];
    let (index, standing) = bench.one.none(&step).await?;
    ensure!(index == 1 && matches!(standing.state, State::Closed(_)), "{index}: {standing:?}");
    bench.two.is_deserted(&step[0].name).await.map(drop)
}

/// The dead reader's work may still be running, which is the reason for the lock delay.
async fn c19_more_waits_for_it(bench: &Bench) -> Check {
    let name = name("more")?;
    let dies = Claim {
        share: LockMode::SHARED,
        ttl: bench.short(),
        aftermath: delayed(bench.cooldown()),
        ..bench.claim(&name)
    };
    let mine = Claim { share: LockMode::UPGRADEABLE, ttl: 5 * bench.short(), ..bench.claim(&name) };
    let asked = bench.clock().now();
    bench.one.granted(&dies).await?;
    bench.two.granted(&mine).await?;
    let writer = super::conversion::changed(&mine, LockMode::EXCLUSIVE);
    let granted = || async {
        let state = bench.two.claim(&writer).await?.state;
        Ok(matches!(state, State::Granted(_)).then_some(()))
    };
    bench.in_time("the grant of more", dies.ttl + bench.cooldown(), granted).await?;
    let after = bench.since(asked);
    ensure!(
        after >= dies.ttl + bench.cooldown(),
        "a reader died, and somebody writes {after:?} after it was granted"
    );
    Ok(())
}
