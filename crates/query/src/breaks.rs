//! Reads the records of who broke a lease or ended a cooldown.

use std::time::Duration;

use leasehold::history::RecordText;
use leasehold::{Leasehold, LockName, Record, RecordId, RecordKind, Token};

use crate::format::{humanize, sanitize};
use crate::ledger;

/// The longest time spent on finding out who broke a lease.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Describes who broke the lease with this token and why, if that was recorded.
pub async fn broken_by(client: &Leasehold, name: &LockName, token: Token) -> Option<String> {
    let records = tokio::time::timeout(LOOKUP_TIMEOUT, ledger::records(client, name, ledger::MAX_RECORDS))
        .await
        .ok()?
        .ok()?;
    let (_, text) = breaks(&records).find(|(_, text)| text.token == Some(token.get()))?;
    Some(format!("broken by {}", who_and_why(&text)))
}

/// Describes who last ended a cooldown, if these records include that.
pub fn last_ended_cooldown(records: &[(RecordId, Record)]) -> Option<String> {
    let (age, text) = breaks(records).find(|(_, text)| text.cooldown_ms.is_some())?;
    Some(format!("a cooldown was ended {} ago by {}", humanize(age), who_and_why(&text)))
}

/// Returns the age and text of each `broken` record, newest first.
fn breaks(records: &[(RecordId, Record)]) -> impl Iterator<Item = (Duration, RecordText)> {
    let events =
        records.iter().rev().map(|(_, record)| record).filter(|record| record.kind == RecordKind::Event);
    events.map(|record| (record.age, RecordText::of(record))).filter(|(_, text)| text.is_event("broken"))
}

/// Returns who caused an event: `user@host`.
pub(crate) fn who(text: &RecordText) -> String {
    format!("{}@{}", text.user.as_deref().unwrap_or("?"), text.host())
}

fn who_and_why(text: &RecordText) -> String {
    let note = text.note.as_ref().map_or_else(String::new, |note| format!(" ({note:?})"));
    sanitize(&format!("{}{note}", who(text)))
}
