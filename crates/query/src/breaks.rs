//! Reads the records of who broke a lease or ended a cooldown.

use std::time::Duration;

use leasehold::{Leasehold, LockName, Record, RecordId, RecordKind, Token};
use serde_json::Value;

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
    let (_, text) = breaks(&records).find(|(_, text)| text["token"] == token.get())?;
    Some(format!("broken by {}", who_and_why(&text)))
}

/// Describes who last ended a cooldown, if these records include that.
pub fn last_ended_cooldown(records: &[(RecordId, Record)]) -> Option<String> {
    let (age, text) = breaks(records).find(|(_, text)| text["cooldown_ms"].is_u64())?;
    Some(format!("a cooldown was ended {} ago by {}", humanize(age), who_and_why(&text)))
}

/// Returns the age and text of each `broken` record, newest first.
fn breaks(records: &[(RecordId, Record)]) -> impl Iterator<Item = (Duration, Value)> {
    let events =
        records.iter().rev().map(|(_, record)| record).filter(|record| record.kind == RecordKind::Event);
    let events =
        events.filter_map(|record| Some((record.age, serde_json::from_str::<Value>(&record.text).ok()?)));
    events.filter(|(_, text)| text["event"] == "broken")
}

fn who_and_why(text: &Value) -> String {
    let field = |key: &str| text[key].as_str().unwrap_or("?");
    let note = text["note"].as_str().map_or_else(String::new, |note| format!(" ({note:?})"));
    sanitize(&format!("{}@{}{note}", field("user"), field("host")))
}
