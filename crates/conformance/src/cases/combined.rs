//! The optional requests that do the work of several. A store may decline a combined claim at any time.

use futures_util::future::{join_all, try_join};
use leasehold_core::{Claim, Combined, Marker, MarkerKind, MarkerOutcome, Removal, UnlessMarked};

use super::ledger::{ledger, mark};
use crate::context::{Context, name};
use crate::{Check, Failure, ensure};

super::cases! {
    combined_a_marked_key_is_not_granted [Combined],
    combined_a_held_lock_is_not_granted [Combined],
    combined_concurrent_claims_have_one_holder_for_each_lock [Combined],
    combined_the_release_of_an_ended_lease_only_marks [Combined],
    combined_an_ordinary_claim_is_spent_after_its_release [Combined],
    combined_an_ordinary_claim_is_spent_after_its_expiry [Combined],
    combined_a_transaction_removes_and_creates_markers [MarkerTransactions],
}

fn combined(ctx: &Context) -> Check<&dyn Combined> {
    ctx.unwrapped.combined().ok_or_else(|| Failure::new("the store no longer has combined requests"))
}

/// Takes a free lock that has no marker, as an idempotent call does.
async fn begin(ctx: &Context, marker: &Marker) -> Check<Claim> {
    let claim = ctx.attempt(&marker.name);
    match combined(ctx)?.claim_unless_marked(&claim, marker).await? {
        UnlessMarked::Granted(_) => {}
        UnlessMarked::Declined => drop(ctx.one.granted_fresh(&claim).await?),
        other => return Err(Failure::new(format!("there is no marker, but the response is {other:?}"))),
    }
    Ok(claim)
}

async fn combined_a_marked_key_is_not_granted(ctx: &Context) -> Check {
    let (_, two) = ledger(ctx)?;
    let marker = mark(ctx, &name("charge")?, "done");
    two.mark(&Marker { key: "other".to_owned(), ..marker.clone() }).await?;
    let claim = begin(ctx, &marker).await?;
    ctx.two.waits(&ctx.attempt(&marker.name)).await?;
    ensure!(
        two.markers(marker.kind, &marker.name).await?.len() == 1,
        "the room for a marker must not be read as one"
    );
    let (outcome, is_released) = combined(ctx)?.mark_and_release(&marker, claim.id).await?;
    ensure!(outcome == MarkerOutcome::Made, "the marker must be created: {outcome:?}");
    if !is_released {
        ctx.one.release_fresh(&claim).await?;
    }
    let planned = Marker { text: String::new(), ..marker.clone() };
    let repeat = combined(ctx)?.claim_unless_marked(&ctx.attempt(&marker.name), &planned).await?;
    ensure!(
        matches!(&repeat, UnlessMarked::Marked(found) if found.text == marker.text)
            || matches!(repeat, UnlessMarked::Declined),
        "a repeat must get the marker: {repeat:?}"
    );
    ctx.two.is_free(&marker.name).await?;
    two.unmark(marker.kind, &marker.name, &marker.key).await?;
    begin(ctx, &marker).await.map(drop)
}

async fn combined_a_held_lock_is_not_granted(ctx: &Context) -> Check {
    let marker = mark(ctx, &name("charge")?, "done");
    ctx.two.granted(&ctx.claim(&marker.name)).await?;
    let response = combined(ctx)?.claim_unless_marked(&ctx.claim(&marker.name), &marker).await?;
    ensure!(matches!(response, UnlessMarked::Declined), "the lock is held: {response:?}");
    let waiters = ctx.two.inspect(&marker.name).await?.waiters;
    ensure!(waiters.is_empty(), "a declined claim must not join the queue: {waiters:?}");
    Ok(())
}

async fn combined_concurrent_claims_have_one_holder_for_each_lock(ctx: &Context) -> Check {
    let store = combined(ctx)?;
    let (one, _) = ledger(ctx)?;
    let markers =
        [("a", "done"), ("b", "done"), ("c", "other")].map(|(lock, key)| Ok(mark(ctx, &name(lock)?, key)));
    let markers = markers.into_iter().collect::<Check<Vec<_>>>()?;
    one.mark(&markers[1]).await?;
    let calls: Vec<_> =
        markers.iter().cycle().take(12).map(|marker| (ctx.attempt(&marker.name), marker)).collect();
    let responses =
        join_all(calls.iter().map(|(claim, marker)| store.claim_unless_marked(claim, marker))).await;
    for ((claim, marker), response) in calls.iter().zip(responses) {
        let response = response?;
        let holders = ctx.two.inspect(&claim.name).await?.holders;
        let holds = holders.iter().any(|holder| holder.id == claim.id);
        let is_marked = **marker == markers[1];
        let is_right = match &response {
            UnlessMarked::Granted(_) => holds && holders.len() == 1 && !is_marked,
            UnlessMarked::Marked(found) => !holds && is_marked && found.name == marker.name,
            _ => !holds,
        };
        ensure!(is_right, "{} has the response {response:?} and the holders {holders:?}", claim.name);
    }
    Ok(())
}

async fn combined_the_release_of_an_ended_lease_only_marks(ctx: &Context) -> Check {
    let marker = mark(ctx, &name("charge")?, "done");
    let ended = begin(ctx, &marker).await?;
    ctx.two.release_held(&ended).await?;
    let next = ctx.claim(&marker.name);
    let token = ctx.two.granted(&next).await?.token;
    let response = combined(ctx)?.mark_and_release(&marker, ended.id).await?;
    ensure!(response == (MarkerOutcome::Made, false), "only the marker must be written: {response:?}");
    ctx.two.renewed(&next, token).await?;
    let late = Marker { text: String::new(), ..marker.clone() };
    let (outcome, _) = combined(ctx)?.mark_and_release(&late, ended.id).await?;
    ensure!(
        matches!(&outcome, MarkerOutcome::Already(first) if first.text == marker.text),
        "the first marker must be kept: {outcome:?}"
    );
    Ok(())
}

/// Takes a free lock that has no marker, with a claim that may be repeated.
async fn begin_ordinary(ctx: &Context, claim: &Claim, marker: &Marker) -> Check {
    match combined(ctx)?.claim_ordinary_unless_marked(claim, marker).await? {
        UnlessMarked::Granted(_) => Ok(()),
        UnlessMarked::Declined => ctx.one.granted(claim).await.map(drop),
        other => Err(Failure::new(format!("there is no marker, but the response is {other:?}"))),
    }
}

/// Checks that neither a combined request nor an ordinary one grants a claim.
async fn is_spent(ctx: &Context, claim: &Claim, marker: &Marker) -> Check {
    let response = combined(ctx)?.claim_ordinary_unless_marked(claim, marker).await?;
    ensure!(matches!(response, UnlessMarked::Declined), "the id is spent: {response:?}");
    ctx.two.spent(claim).await
}

async fn combined_an_ordinary_claim_is_spent_after_its_release(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let marker = mark(ctx, &name("charge")?, "done");
    let claim = ctx.attempt(&marker.name);
    begin_ordinary(ctx, &claim, &marker).await?;
    let (outcome, is_released) = match combined(ctx)?.mark_and_release_ordinary(&marker, claim.id).await? {
        Some(response) => response,
        None => (one.mark(&marker).await?, false),
    };
    ensure!(outcome == MarkerOutcome::Made, "the marker must be created: {outcome:?}");
    if !is_released {
        ctx.one.release_held(&claim).await?;
    }
    ctx.two.is_free(&marker.name).await?;
    two.unmark(marker.kind, &marker.name, &marker.key).await?;
    is_spent(ctx, &claim, &marker).await
}

async fn combined_an_ordinary_claim_is_spent_after_its_expiry(ctx: &Context) -> Check {
    let marker = mark(ctx, &name("charge")?, "done");
    let claim = Claim { ttl: ctx.short(), ..ctx.attempt(&marker.name) };
    begin_ordinary(ctx, &claim, &marker).await?;
    let gone = || async { Ok(ctx.two.inspect(&claim.name).await?.holders.is_empty().then_some(())) };
    ctx.eventually("the expiry of an unrenewed lease", claim.ttl, gone).await?;
    is_spent(ctx, &claim, &marker).await
}

async fn combined_a_transaction_removes_and_creates_markers(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let transactions =
        one.transactions().ok_or_else(|| Failure::new("the ledger no longer has transactions"))?;
    let job = name("job")?;
    let [replaced, changed, removed] = ["replaced", "changed", "removed"].map(|key| mark(ctx, &job, key));
    let with_new_text = |marker: &Marker| Marker { text: "new".to_owned(), ..marker.clone() };
    for marker in [&replaced, &changed, &removed] {
        two.mark(marker).await?;
    }
    let elsewhere = mark(ctx, &name("attempts")?, "1");
    let removals = [
        Removal::of_marker(replaced.clone()),
        Removal::of_marker(with_new_text(&changed)),
        Removal::of_key(removed.kind, removed.name, removed.key),
    ];
    let markers = [with_new_text(&replaced), with_new_text(&changed), elsewhere.clone()];
    let outcomes = transactions.change_markers(&removals, &markers).await?;
    ensure!(
        matches!(outcomes[..], [MarkerOutcome::Made, MarkerOutcome::Already(_), MarkerOutcome::Made]),
        "only the marker with another text must stay: {outcomes:?}"
    );
    let (found, other) =
        try_join(two.markers(MarkerKind::Once, &job), two.markers(MarkerKind::Once, &elsewhere.name)).await?;
    let mut texts: Vec<_> = found.iter().map(|marker| (marker.key.as_str(), marker.text.as_str())).collect();
    texts.sort_unstable();
    ensure!(
        texts == [("changed", changed.text.as_str()), ("replaced", "new")],
        "unexpected markers: {found:?}"
    );
    ensure!(other.len() == 1, "the marker of the other name is missing");
    Ok(())
}
