//! Clause 20: claims that are sent only once, and the methods that take, persist and release them.

use std::time::Duration;

use futures_util::future::try_join;
use leasehold_core::{
    Claim, Grant, LockDelay, LockMode, LockModeSupport, Queueing, Release, Renew, Renewal, SHORT_GRANT,
    State, Token, TokenSource,
};

use super::cancellation::{abandon, at_every_poll};
use super::conversion::converted;
use super::waits::wakes;
use crate::client::{Results, grant_of};
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    c20_a_batch_of_free_names_is_granted_renewed_and_released [],
    c20_each_claim_of_a_batch_gets_its_own_result [],
    c20_a_batch_respects_lock_modes [LockModes],
    c20_tokens_rise_across_fresh_and_ordinary_claims [],
    c20_a_fresh_claim_queues_and_overtakes_no_fair_waiter [Queue],
    c20_a_settled_release_ends_only_its_own_lease [],
    c20_leases_of_one_batch_expire_separately [Expiry],
    c20_an_expired_fresh_lease_starts_its_lock_delay [Expiry, LockDelay],
    c20_a_persisted_lease_is_an_ordinary_one [],
    c20_a_batch_dropped_at_any_poll_can_be_released_or_repeated [],
    c20_a_persist_or_release_dropped_at_any_poll_can_be_repeated [],
    c20_direct_requests_act_like_fresh_ones [],
}

/// The most claims that the engine sends in one call.
const LARGEST_BATCH: usize = 64;
/// How long a fresh lease may outlast its TTL.
const GRACE: Duration = Duration::from_secs(1);

/// Checks that another client sees `claim` as the only holder, and is excluded by it.
async fn holds_alone(ctx: &Context, claim: &Claim, token: Token) -> Check {
    let holders = ctx.two.inspect(&claim.name).await?.holders;
    let seen: Vec<_> = holders.iter().map(|entry| (entry.id, entry.token, &entry.owner)).collect();
    ensure!(
        seen == [(claim.id, Some(token), &*claim.owner)],
        "expected one holder with {token:?}: {holders:?}"
    );
    ctx.two.waits(&ctx.attempt(&claim.name)).await.map(drop)
}

async fn c20_a_batch_of_free_names_is_granted_renewed_and_released(ctx: &Context) -> Check {
    ctx.one.fresh(&[]).await?;
    ctx.one.settle(&[]).await?;
    let queues = ctx.features.capabilities.queueing != Queueing::Never;
    let mut claims = Vec::new();
    for number in 0..LARGEST_BATCH {
        let name = name(&format!("free:{number}"))?;
        claims.push(match number % 3 {
            0 if queues => ctx.fifo(&name),
            1 => ctx.claim(&name),
            _ => ctx.attempt(&name),
        });
    }
    let grants = ctx.one.all_fresh(&claims).await?;
    ensure!(grants.iter().all(|grant| grant.ttl > ctx.long() / 2), "expected the full TTL: {grants:?}");
    for index in [0, 1, 2, LARGEST_BATCH - 1] {
        holds_alone(ctx, &claims[index], grants[index].token).await?;
    }
    // A store may keep a renewed lease differently, so the release covers both kinds.
    let some = claims.iter().zip(&grants).step_by(8);
    let renewals: Vec<_> = some.map(|(claim, grant)| Renew::first(claim, grant.token)).collect();
    for renewal in ctx.one.renew(&renewals).await {
        ensure!(renewal? != Renewal::Lost, "a fresh lease was lost at its first renewal");
    }
    holds_alone(ctx, &claims[0], grants[0].token).await?;
    let ended = ctx.one.settle(&claims).await?;
    ensure!(ended.iter().all(|ended| *ended == Release::Released), "all leases were held: {ended:?}");
    let left = ctx.two.list("free:", None).await?;
    ensure!(left.is_empty(), "all leases were released, but the store lists {left:?}");
    Ok(())
}

async fn c20_each_claim_of_a_batch_gets_its_own_result(ctx: &Context) -> Check {
    let free = name("free")?;
    let held = name("held")?;
    let held_fresh = name("held:fresh")?;
    let twice = name("twice")?;
    let cooling = name("cooling")?;
    let late = name("late")?;
    ctx.two.granted(&ctx.claim(&held)).await?;
    ctx.two.granted_fresh(&ctx.claim(&held_fresh)).await?;
    let cools = ctx.features.capabilities.cooldown;
    if cools {
        let closer = ctx.claim(&cooling);
        ctx.two.granted_fresh(&closer).await?;
        ctx.two.release_with_cooldown(&closer, ctx.long(), "cooling").await?;
    }
    // A store that does not report its time is never sent a deadline.
    let now = ctx.one.inspect(&late).await?.server_time;
    ctx.advance(Duration::from_millis(50)).await;
    let in_time = now.map(|now| now.after(Duration::from_secs(60)));
    let mut claims = [&held, &twice, &late, &free, &held_fresh, &twice, &cooling]
        .map(|name| Claim { not_after: in_time, ..ctx.attempt(name) });
    claims[2].not_after = now;

    let results = ctx.one.fresh(&claims).await?;
    let state = |index: usize| results[index].as_ref().map(|status| &status.state);
    let granted = |index| matches!(state(index), Ok(State::Granted(_)));
    let waits = |index| matches!(state(index), Ok(State::Waiting { .. }));
    ensure!(granted(3), "a free name must be granted: {:?}", state(3));
    ensure!(waits(0) && waits(4), "a held name must be busy: {:?}, {:?}", state(0), state(4));
    // The nodes of a quorum may split their votes.
    let one_of_two = if granted(1) { waits(5) } else { waits(1) && granted(5) };
    ensure!(
        one_of_two || (ctx.features.quorum && !(granted(1) && granted(5))),
        "one of two claims for a name must be granted: {:?}, {:?}",
        state(1),
        state(5)
    );
    ensure!(!cools || matches!(state(6), Ok(State::Closed(_))), "expected a cooldown: {:?}", state(6));
    if now.is_some() {
        let refused = state(2).is_err_and(|error| !error.outcome_unknown());
        ensure!(refused, "a claim after its deadline must fail without effect: {:?}", state(2));
        ctx.two.is_free(&late).await?;
    }
    for name in [&held, &held_fresh] {
        let seen = ctx.two.inspect(name).await?;
        ensure!(seen.holders.len() == 1 && seen.waiters.is_empty(), "a try left something behind: {seen:?}");
    }
    Ok(())
}

async fn c20_a_batch_respects_lock_modes(ctx: &Context) -> Check {
    let read = name("read")?;
    let joined = name("joined")?;
    let permits = name("permits")?;
    let claim = |name, lock_mode| Claim { lock_mode, ..ctx.attempt(name) };
    let reader = LockMode::SHARED;
    let permit = LockMode::permits(1, 2)?;
    ctx.two.granted(&claim(&joined, reader)).await?;
    let readers = [claim(&read, reader), claim(&read, reader), claim(&joined, reader)];
    let grants = ctx.one.all_fresh(&readers).await?;
    ensure!(grants[0].token != grants[1].token, "two readers got the same token: {grants:?}");
    ctx.two.granted(&claim(&read, reader)).await?;
    ctx.two.waits(&ctx.attempt(&read)).await?;

    let results = ctx.one.fresh(&[(); 3].map(|()| claim(&permits, permit))).await?;
    let granted = results.iter().flatten().filter(|status| matches!(status.state, State::Granted(_)));
    ensure!(granted.count() == 2, "two of three claims fit two permits: {results:?}");
    let results = ctx.one.fresh(&[claim(&permits, LockMode::permits(1, 5)?), ctx.attempt(&read)]).await?;
    let waiting = results.iter().flatten().filter(|status| matches!(status.state, State::Waiting { .. }));
    ensure!(
        waiting.count() == 2,
        "a higher limit must wait for the lower, and a writer for readers: {results:?}"
    );

    ctx.one.release_fresh(&readers[0]).await?;
    let holders = ctx.two.inspect(&read).await?.holders;
    ensure!(holders.len() == 2, "the other two readers must stay: {holders:?}");
    Ok(())
}

async fn c20_tokens_rise_across_fresh_and_ordinary_claims(ctx: &Context) -> Check {
    let other = name("other")?;
    let name = name("tokens")?;
    let counts = ctx.features.capabilities.token_source == TokenSource::Counter;
    let mut last: Option<Token> = None;
    for round in 0..7 {
        // A store grants a token range only while its counter is not ahead of its clock.
        ctx.advance(Duration::from_millis(1)).await;
        // An hour ahead, as after a failover to a replica whose clock is behind.
        let seen = last.filter(|_| counts && round == 4).and_then(|last| last.after(3_600_000_000));
        let claim = Claim { tokens: 50, seen, ..ctx.attempt(&name) };
        let client = if round % 2 == 0 { &ctx.one } else { &ctx.two };
        let grant = if round % 3 == 2 {
            let grant = client.granted(&claim).await?;
            client.release_held(&claim).await?;
            grant
        } else {
            let batch = [ctx.attempt(&other), claim];
            let grant = client.all_fresh(&batch).await?.swap_remove(1);
            client.settle(&batch).await?;
            grant
        };
        ensure!(Some(grant.token) > last.max(seen), "tokens must rise: {grant:?} after {last:?}, {seen:?}");
        ensure!((1..=50).contains(&grant.tokens), "50 tokens were asked for: {grant:?}");
        last = grant.token.after(grant.tokens - 1);
    }
    Ok(())
}

async fn c20_a_fresh_claim_queues_and_overtakes_no_fair_waiter(ctx: &Context) -> Check {
    // A fresh claim cannot ask for an allowance.
    ctx.within(SHORT_GRANT, queue_fresh_claims(ctx)).await.map(drop)
}

async fn queue_fresh_claims(ctx: &Context) -> Check {
    let name = name("line")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted_fresh(&holder).await?;
    let status = ctx.two.one_fresh(&waiter).await?;
    ensure!(matches!(status.state, State::Waiting { .. }), "a held name must be busy: {status:?}");
    wakes(ctx, &waiter, &status.cursor, ctx.one.release_fresh(&holder)).await?;
    let newcomers = [ctx.attempt(&name), ctx.claim(&name), ctx.fifo(&name)];
    for result in ctx.one.fresh(&newcomers).await? {
        let state = result?.state;
        ensure!(matches!(state, State::Waiting { .. }), "a newcomer overtook a fair waiter: {state:?}");
    }
    // A claim that was not granted is ordinary: `persist` is not needed, and does no harm.
    ctx.two.granted(&waiter).await?;
    ctx.one.persist(&newcomers[2]).await?;
    ctx.one.waits(&newcomers[2]).await.map(drop)
}

async fn c20_a_settled_release_ends_only_its_own_lease(ctx: &Context) -> Check {
    let claims = [ctx.claim(&name("broken")?), ctx.claim(&name("released")?), ctx.claim(&name("stays")?)];
    let results = ctx.one.fresh(&claims).await?;
    let statuses = results.into_iter().collect::<Result<Vec<_>, _>>()?;
    // Another process breaks the first lease, and takes the lock.
    let broken = ctx.two.release_held(&claims[0]);
    let heard = async { Ok::<_, Failure>(ctx.one.changed(&claims[0].name, &statuses[0].cursor).await?) };
    ctx.soon("the end of a holder's wait", try_join(heard, broken)).await??;
    let next = ctx.attempt(&claims[0].name);
    let token = ctx.two.granted_fresh(&next).await?.token;

    let ended = ctx.one.settle(&claims[..2]).await?;
    ensure!(ended == [Release::NotHeld, Release::Released], "only the second lease was held: {ended:?}");
    holds_alone(ctx, &next, token).await?;
    ctx.two.is_free(&claims[1].name).await?;
    holds_alone(ctx, &claims[2], grant_of(&claims[2], &statuses[2])?.token).await
}

async fn c20_leases_of_one_batch_expire_separately(ctx: &Context) -> Check {
    let ttl = ctx.short();
    let claim = |text| Ok::<_, Failure>(Claim { ttl, ..ctx.claim(&name(text)?) });
    let claims = [claim("untouched")?, claim("persisted")?, claim("renewed")?];
    let [untouched, persisted, renewed] = &claims;
    let asked = ctx.clock().now();
    let grants = ctx.one.all_fresh(&claims).await?;
    ctx.one.persist(persisted).await?;
    let expired = async |claim: &Claim, grant: &Grant| {
        let gone = ctx.two.inspect(&claim.name).await?.holders.is_empty();
        let after = ctx.since(asked);
        ensure!(!gone || after + ttl / 50 >= grant.ttl, "{} ended after {after:?}: {grant:?}", claim.name);
        Ok::<_, Failure>(gone)
    };
    let both = || async {
        ctx.one.renewed(renewed, grants[2].token).await?;
        let gone = [expired(untouched, &grants[0]).await?, expired(persisted, &grants[1]).await?];
        Ok((gone == [true, true]).then_some(()))
    };
    ctx.eventually("the expiry of fresh leases", ttl + GRACE, both).await?;
    ctx.one.release_fresh(renewed).await?;
    ctx.one.spent(persisted).await?;
    let renewal = ctx.one.renew_one(untouched, grants[0].token).await?;
    ensure!(renewal == Renewal::Lost, "a renewal revived an expired lease: {renewal:?}");
    // On a quorum, a minority of the nodes may still have the lease.
    let ended = ctx.one.settle(&claims[..1]).await?;
    ensure!(ctx.features.quorum || ended == [Release::NotHeld], "the lease had expired: {ended:?}");
    let next = ctx.two.granted_fresh(&ctx.attempt(&untouched.name)).await?;
    ensure!(next.token > grants[0].token, "tokens must rise: {next:?} after {:?}", grants[0]);
    Ok(())
}

async fn c20_an_expired_fresh_lease_starts_its_lock_delay(ctx: &Context) -> Check {
    let ttl = ctx.short();
    let lock_delay = LockDelay { delay: ctx.long(), ..LockDelay::NONE };
    let claim = |text| Ok::<_, Failure>(Claim { ttl, lock_delay, ..ctx.claim(&name(text)?) });
    let expires = claim("expires")?;
    let released = claim("released")?;
    ctx.one.all_fresh(&[expires.clone(), released.clone()]).await?;
    ctx.one.release_fresh(&released).await?;
    let delayed = || async {
        match ctx.two.one_fresh(&ctx.attempt(&expires.name)).await?.state {
            State::Granted(grant) => Err(Failure::new(format!("the lock delay was skipped: {grant:?}"))),
            state => Ok(matches!(state, State::Closed(_)).then_some(())),
        }
    };
    ctx.eventually("the start of a lock delay", ttl + GRACE, delayed).await?;
    ctx.two.granted_fresh(&ctx.attempt(&released.name)).await.map(drop)
}

async fn c20_a_persisted_lease_is_an_ordinary_one(ctx: &Context) -> Check {
    let claims = [ctx.claim(&name("repeated")?), ctx.claim(&name("converted")?), ctx.claim(&name("passed")?)];
    let grants = ctx.one.all_fresh(&claims).await?;
    for (claim, grant) in claims.iter().zip(&grants) {
        ctx.one.persist(claim).await?;
        holds_alone(ctx, claim, grant.token).await?;
    }
    let [repeated, writer, old] = &claims;
    ctx.one.persist(repeated).await?;
    let again = ctx.one.granted(repeated).await?;
    ensure!(again.token == grants[0].token, "a repeat got another token: {again:?} after {:?}", grants[0]);
    ctx.one.renewed(repeated, again.token).await?;
    ctx.two.release_held(repeated).await?;
    ctx.one.persist(repeated).await?;
    ctx.one.spent(repeated).await?;

    let capabilities = &ctx.features.capabilities;
    if capabilities.conversion && capabilities.lock_modes == LockModeSupport::Any {
        let reader = converted(writer, LockMode::SHARED);
        let less = ctx.one.granted(&reader).await?;
        ensure!(less.token == grants[1].token, "a downgrade must keep the token: {less:?}");
        ctx.one.renewed(&reader, less.token).await?;
        ctx.two.granted(&Claim { lock_mode: LockMode::SHARED, ..ctx.attempt(&writer.name) }).await?;
    }
    if capabilities.transfer {
        let new = Claim { succeeds: Some(old.id), ..ctx.attempt(&old.name) };
        let grant = ctx.two.granted(&new).await?;
        ensure!(grant.token > grants[2].token, "a successor must get a new token: {grant:?}");
        ctx.two.release_held(&new).await?;
        ctx.one.spent(old).await?;
    }
    Ok(())
}

async fn c20_a_batch_dropped_at_any_poll_can_be_released_or_repeated(ctx: &Context) -> Check {
    let names = [name("released")?, name("repeated")?];
    at_every_poll(async |polls| {
        let claims = names.each_ref().map(|name| ctx.claim(name));
        let [released, repeated] = &claims;
        let results = Results::new();
        let on_result = |index, result| results.push(index, result);
        let finished = drop_after(polls, ctx.one.claim_fresh(&claims, &on_result)).await.is_some();
        let first = results.so_far(claims.len())?.swap_remove(1).transpose()?.map(|status| status.state);
        ctx.one.persist(repeated).await?;
        match (first, ctx.one.claim(repeated).await?.state) {
            // A repeat may overlap the first request on some nodes, which the engine resolves by releasing.
            (None, _) if ctx.features.quorum => {}
            (None, State::Spent) => drop(ctx.two.is_free(&repeated.name).await?),
            (None, State::Granted(grant)) => holds_alone(ctx, repeated, grant.token).await?,
            (Some(State::Granted(first)), State::Granted(again)) if first.token == again.token => {}
            (first, again) => return Err(Failure::new(format!("a repeat got {again:?} after {first:?}"))),
        }
        for claim in [released, repeated] {
            abandon(ctx, claim).await?;
            ctx.two.is_free(&claim.name).await?;
        }
        Ok(finished)
    })
    .await
}

async fn c20_a_persist_or_release_dropped_at_any_poll_can_be_repeated(ctx: &Context) -> Check {
    let names = [name("released")?, name("persisted")?];
    at_every_poll(async |polls| {
        let claims = names.each_ref().map(|name| ctx.claim(name));
        let [released, persisted] = &claims;
        let token = ctx.one.all_fresh(&claims).await?[1].token;
        let persist = async { Ok::<_, Failure>(ctx.one.persist(persisted).await?) };
        let both = try_join(ctx.one.release_fresh(released), persist);
        let finished = drop_after(polls, both).await.transpose()?.is_some();
        ctx.one.persist(persisted).await?;
        holds_alone(ctx, persisted, token).await?;
        for claim in &claims {
            abandon(ctx, claim).await?;
            ctx.two.is_free(&claim.name).await?;
        }
        Ok(finished)
    })
    .await
}

/// A direct connection may decline any request, so each falls back as it does in the engine.
async fn c20_direct_requests_act_like_fresh_ones(ctx: &Context) -> Check {
    let held = name("held")?;
    let name = name("direct")?;
    let timeout = ctx.hang_timeout();
    ctx.one.granted(&ctx.claim(&held)).await?;
    let Some(direct) = ctx.one.direct() else { return Ok(()) };
    let queues = ctx.features.capabilities.queueing != Queueing::Never;
    let mut last = None;
    for round in 0..6 {
        let blocked = ctx.claim(&held);
        let taken = without_runtime(|| direct.claim(&blocked, timeout))?;
        ensure!(taken.is_none(), "a held name must be declined: {taken:?}");
        let waiters = ctx.two.inspect(&held).await?.waiters;
        ensure!(waiters.is_empty(), "a direct claim joined the queue: {waiters:?}");

        let claim = ctx.claim(&name);
        let token = match without_runtime(|| direct.claim(&claim, timeout))? {
            Some(taken) => taken?.0.token,
            None => ctx.one.granted_fresh(&claim).await?.token,
        };
        ensure!(Some(token) > last, "tokens must rise: {token:?} after {last:?}");
        last = Some(token);
        holds_alone(ctx, &claim, token).await?;
        if round % 3 == 0 {
            ctx.one.renewed(&claim, token).await?;
        }
        let release = async {
            let Some(ended) = without_runtime(|| direct.release(&name, claim.id, timeout))? else {
                return ctx.one.release_fresh(&claim).await;
            };
            ensure!(ended? == Release::Released, "the lease should have held until it was released");
            Ok(())
        };
        if queues && round % 2 == 1 {
            let waiter = ctx.fifo(&name);
            let cursor = ctx.two.waits(&waiter).await?;
            wakes(ctx, &waiter, &cursor, release).await?;
            let newcomer = ctx.claim(&name);
            let taken = without_runtime(|| direct.claim(&newcomer, timeout))?;
            ensure!(taken.is_none(), "a direct claim overtook a fair waiter: {taken:?}");
            last = Some(ctx.two.granted(&waiter).await?.token);
            ctx.two.release_held(&waiter).await?;
        } else {
            release.await?;
        }
        ctx.two.is_free(&name).await?;
    }
    Ok(())
}

/// Runs `call` on a thread that has no runtime, and blocks until it returns.
fn without_runtime<T: Send>(call: impl FnOnce() -> T + Send) -> Check<T> {
    std::thread::scope(|scope| scope.spawn(call).join()).map_err(|_| Failure::new("a direct call panicked"))
}
