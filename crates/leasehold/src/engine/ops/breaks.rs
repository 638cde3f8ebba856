//! Tells a broken lease from one that the store has lost. Stores do not know the difference, so the client that breaks
//! a lease records that in the lock's history.

use leasehold_core::{Clock, Holder, LockName, LostReason, Op, Owner, Record, RecordId, RecordKind};

use crate::engine::context::Engine;
use crate::engine::state::LeaseInner;
use crate::history::{RecordText, SeenRun};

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

/// Returns why the store no longer has a lease. The holder is waiting for this, so the lookup is short.
pub(super) async fn loss_reason(engine: &Engine, lease: &LeaseInner) -> LostReason {
    let (Some(ledger), Ok(_permit)) = (engine.store.ledger(), engine.loss_lookups.try_acquire()) else {
        return LostReason::StoreForgot;
    };
    let name = Some(&lease.name);
    let records = engine.guarded(Op::Ledger, name, ledger.records(name, RecordId::default(), RECENT_RECORDS));
    let records =
        engine.clock.within(engine.latency.lookup(), records).await.and_then(Result::ok).unwrap_or_default();
    // After local handoffs, the store may have shown the token of an earlier tenure.
    let tokens =
        lease.token().get().saturating_sub(lease.count.saturating_sub(1).into())..=lease.token().get();
    let is_break =
        |text: RecordText| text.is_event("broken") && text.token.is_some_and(|token| tokens.contains(&token));
    let mut texts = records.iter().map(|(_, record)| RecordText::of(record));
    if texts.any(is_break) { LostReason::Broken } else { LostReason::StoreForgot }
}
