//! Clause 15: `inspect` and `list` change nothing, and report accurately.

use std::time::Duration;

use leasehold_core::{Claim, Expiry, LockName, Note, Renew, Renewal, Tenure, WAITER_TTL};

use crate::context::{Context, name};
use crate::{Check, Failure, ensure};

super::cases! {
    c15_inspecting_changes_nothing [],
    c15_inspecting_refreshes_no_waiter [Queue, Expiry],
    c15_holders_and_waiters_are_shown_as_they_are [Queue],
    c15_a_renewal_may_change_tenure_and_note [],
    c15_expired_entries_are_not_shown [Expiry],
    c15_names_are_listed_in_order_by_prefix_and_by_page [],
    close_releases_no_lease [Second],
}

async fn c15_inspecting_changes_nothing(ctx: &Context) -> Check {
    let name = name("nobody")?;
    for client in [&ctx.one, &ctx.two] {
        client.is_free(&name).await?;
        let listed = client.list("", None).await?;
        ensure!(listed.is_empty(), "inspect created a lock: {listed:?}");
    }
    let claim = ctx.claim(&name);
    ctx.one.granted(&claim).await?;
    let before = ctx.two.inspect(&name).await?;
    for _ in 0..3 {
        ctx.two.list("", None).await?;
        let again = ctx.two.inspect(&name).await?;
        ensure!(again.holders.len() == 1 && again.holders[0].id == claim.id, "{again:?}");
        // In a quorum store, different servers may respond each time.
        let same = ctx.features.quorum || again.cursor == before.cursor;
        ensure!(same, "inspect changed the queue: {again:?} after {before:?}");
    }
    ctx.one.release_held(&claim).await
}

async fn c15_inspecting_refreshes_no_waiter(ctx: &Context) -> Check {
    let name = name("places")?;
    let holder = ctx.claim(&name);
    let waiter = ctx.fifo(&name);
    ctx.one.granted(&holder).await?;
    ctx.one.without_allowance().waits(&waiter).await?;
    let gone = || async { Ok(ctx.two.inspect(&name).await?.waiters.is_empty().then_some(())) };
    ctx.eventually("the expiry of a queue entry that is only inspected", WAITER_TTL, gone).await
}

async fn c15_holders_and_waiters_are_shown_as_they_are(ctx: &Context) -> Check {
    let name = name("shown")?;
    let holder = Claim { note: Note::parse("job #5512, 50 % \"done\"")?, ..ctx.claim(&name) };
    let waiter = Claim { note: Note::parse("Größe")?, ..ctx.fifo(&name) };
    let token = ctx.one.granted(&holder).await?.token;
    ctx.one.waits(&waiter).await?;
    let snapshot = ctx.two.inspect(&name).await?;
    ensure!(snapshot.name == name && snapshot.closed.is_none(), "{snapshot:?}");
    let ([shown], [waits]) = (&snapshot.holders[..], &snapshot.waiters[..]) else {
        return Err(Failure::new(format!("one holder and one waiter: {snapshot:?}")));
    };
    for (entry, claim) in [(shown, &holder), (waits, &waiter)] {
        ensure!(entry.id == claim.id && entry.owner == *claim.owner, "{entry:?} of {claim:?}");
        ensure!(entry.lock_mode == claim.lock_mode && entry.ttl == claim.ttl, "{entry:?} of {claim:?}");
        ensure!(entry.note == claim.note, "{entry:?} of {claim:?}");
        ensure!(entry.renewals == 0, "expected no renewals: {entry:?}");
    }
    ensure!(shown.token == Some(token) && waits.token.is_none(), "{snapshot:?}");
    ensure!((shown.tenure, waits.tenure) == (1, 0), "expected tenures 1 and 0: {snapshot:?}");
    // A queue entry that is tied to a session lasts as long as the session.
    let place =
        if ctx.features.capabilities.expiry == Expiry::Session { waiter.ttl } else { ctx.one.entry_ttl() };
    ensure!(shown.left <= holder.ttl && waits.left <= place, "{snapshot:?}");
    Ok(())
}

async fn c15_a_renewal_may_change_tenure_and_note(ctx: &Context) -> Check {
    let claim = Claim { tokens: 3, ..ctx.claim(&name("tenures")?) };
    let grant = ctx.one.granted(&claim).await?;
    // The second tenure uses the second token of the range, if a range was granted.
    let Some(token) = grant.token.after(grant.tokens.min(2) - 1) else {
        return Err(Failure::new("the token range overflows"));
    };
    let tenure = Tenure { count: 2, token, note: Note::parse("second")? };
    let renew = Renew { tenure, ..Renew::first(&claim, token) };
    for response in ctx.one.renew(&[renew]).await {
        ensure!(matches!(response?, Renewal::Kept { .. }), "the lease must be held");
    }
    let holders = ctx.two.inspect(&claim.name).await?.holders;
    let shown: Vec<_> = holders.iter().map(|entry| (entry.tenure, entry.note.text())).collect();
    ensure!(shown == [(2, Some("second"))], "the snapshot must show the current tenure: {holders:?}");
    let again = ctx.one.granted(&claim).await?;
    ensure!(again.token == grant.token, "a repeat must return the original grant: {again:?} after {grant:?}");
    Ok(())
}

async fn c15_expired_entries_are_not_shown(ctx: &Context) -> Check {
    let claim = Claim { ttl: ctx.short(), ..ctx.claim(&name("expired")?) };
    ctx.one.granted(&claim).await?;
    ensure!(ctx.two.list("", None).await? == [claim.name.clone()], "a held lock must be listed");
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the end of a lease", claim.ttl, gone).await?;
    let listed = ctx.two.list("", None).await?;
    ensure!(listed.is_empty(), "an expired lock is listed: {listed:?}");
    Ok(())
}

async fn c15_names_are_listed_in_order_by_prefix_and_by_page(ctx: &Context) -> Check {
    let mut held = Vec::new();
    for text in ["b", "a", "a:2", "a:10", "a_", "a%", "A", "é", "a:", "b:1"] {
        let claim = ctx.claim(&name(text)?);
        ctx.one.granted(&claim).await?;
        held.push(claim.name);
    }
    held.sort();
    let all = ctx.two.list("", None).await?;
    ensure!(all == held, "all names, in byte order: {all:?} instead of {held:?}");
    for prefix in ["a", "a:", "a_", "a%", "é", "none"] {
        let wanted: Vec<LockName> =
            held.iter().filter(|name| name.as_str().starts_with(prefix)).cloned().collect();
        let listed = ctx.two.list(prefix, None).await?;
        ensure!(listed == wanted, "names that start with {prefix:?}: {listed:?} instead of {wanted:?}");
        for (at, after) in wanted.iter().enumerate() {
            let rest = ctx.two.list(prefix, Some(after)).await?;
            ensure!(rest == wanted[at + 1..], "names after {after:?}: {rest:?}");
        }
    }
    Ok(())
}

async fn close_releases_no_lease(ctx: &Context) -> Check {
    let claim = ctx.claim(&name("closed")?);
    ctx.two.granted(&claim).await?;
    ctx.soon("closing a store", ctx.two.close()).await??;
    ctx.one.waits(&ctx.attempt(&claim.name)).await?;
    ctx.advance(Duration::from_millis(1)).await;
    ctx.one.release_held(&claim).await
}
