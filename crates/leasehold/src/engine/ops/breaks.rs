//! Tells a broken lease from one that the store has lost. Stores do not know the difference, so the client that breaks
//! a lease records that in the lock's history.

use std::time::Duration;

use leasehold_core::{Clock, Holder, LockName, LostReason, Op, Owner, Record, RecordId, RecordKind};
use serde_json::{Value, json};

use crate::engine::context::Engine;
use crate::engine::state::LeaseInner;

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
    let (token, ms) = (holder.token.get(), u64::try_from(holder.held.as_millis()).unwrap_or(u64::MAX));
    let started = i64::try_from((clock.wall_micros() / 1000).saturating_sub(ms)).unwrap_or_default();
    let started = jiff::Timestamp::from_millisecond(started).ok().map(|time| time.to_string());
    let text = json!({
        "event": "broken", "token": token, "holder": holder.id, "user": by.user, "host": by.host, "note": note,
        "held_by": {"host": holder.host, "token": token, "started_at": started, "ms": ms},
    });
    Record { kind: RecordKind::Event, name, by: by.id(), text: text.to_string(), age: Duration::ZERO }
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
    let is_break = |text: Value| {
        text["event"] == "broken" && text["token"].as_u64().is_some_and(|token| tokens.contains(&token))
    };
    let mut texts = records.iter().filter_map(|(_, record)| serde_json::from_str(&record.text).ok());
    if texts.any(is_break) { LostReason::Broken } else { LostReason::StoreForgot }
}
