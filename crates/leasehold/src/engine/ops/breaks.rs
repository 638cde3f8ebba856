//! Tells a broken lease from one that the store has lost. Stores do not know the difference, so the client that breaks
//! a lease records that in a marker and in the lock's history.

use leasehold_core::{
    Clock, Holder, Ledger, LockName, LostReason, MarkerKind, Op, Owner, Record, RecordId, RecordKind, Result,
};

use crate::engine::context::Engine;
use crate::engine::state::LeaseInner;
use crate::history::{RecordText, SeenRun, digest};
use crate::namespace::strip_namespace;

/// How many of a lock's newest records are searched.
const RECENT_RECORDS: usize = 32;

/// Returns the record of a break. It describes the lease, because its holder may never write one.
pub(crate) fn record(
    name: LockName,
    holder: &Holder,
    by: &Owner,
    note: Option<&str>,
    clock: &Clock,
) -> Record {
    let text = RecordText {
        token: Some(holder.token.get()),
        holder: Some(holder.id.clone()),
        user: Some(by.user.clone()),
        host: Some(by.host.clone()),
        note: note.map(str::to_owned),
        held_by: Some(SeenRun::of(holder, clock.wall_micros())),
        ..RecordText::event("broken")
    };
    text.record(RecordKind::Event, name, by.id())
}

/// Returns the name under which a lock has the markers of its breaks. Their keys are the tokens.
pub(crate) fn markers_name(namespace: &str, short_name: &str) -> Result<LockName> {
    Ok(LockName::parse(&format!("lh:breaks:{}", digest(short_name)))?.within(namespace)?)
}

/// Returns why the store no longer has a lease. The holder is waiting for this, so the lookup is short.
pub(super) async fn loss_reason(engine: &Engine, lease: &LeaseInner) -> LostReason {
    let (Some(ledger), Ok(_permit)) = (engine.store.ledger(), engine.loss_lookups.try_acquire()) else {
        return LostReason::StoreForgot;
    };
    // A break's marker is written before the lease ends, and its record afterwards. Not every break has a marker.
    let was_broken =
        async { has_record(engine, ledger, lease).await || has_marker(engine, ledger, lease).await };
    let was_broken = engine.clock.within(engine.latency.lookup(), was_broken).await;
    if was_broken == Some(true) { LostReason::Broken } else { LostReason::StoreForgot }
}

async fn has_record(engine: &Engine, ledger: &dyn Ledger, lease: &LeaseInner) -> bool {
    let name = Some(&lease.name);
    let records = ledger.records(name, RecordId::default(), RECENT_RECORDS);
    let records = engine.guarded(Op::Ledger, name, records).await.unwrap_or_default();
    let mut texts = records.iter().map(|(_, record)| RecordText::of(record));
    texts.any(|text| text.is_event("broken") && text.token.is_some_and(|token| is_token_of(lease, token)))
}

async fn has_marker(engine: &Engine, ledger: &dyn Ledger, lease: &LeaseInner) -> bool {
    let namespace = &*engine.shared.namespace;
    let short_name = strip_namespace(lease.name.as_str(), namespace);
    let Some(Ok(name)) = short_name.map(|short_name| markers_name(namespace, short_name)) else {
        return false;
    };
    let markers = ledger.markers(MarkerKind::Once, &name);
    let markers = engine.guarded(Op::Ledger, Some(&name), markers).await.unwrap_or_default();
    markers.iter().any(|marker| marker.key.parse().is_ok_and(|token| is_token_of(lease, token)))
}

/// After local handoffs, the store may have shown the token of an earlier tenure.
fn is_token_of(lease: &LeaseInner, token: u64) -> bool {
    let newest = lease.token().get();
    (newest.saturating_sub(lease.count.saturating_sub(1).into())..=newest).contains(&token)
}
