//! Properties of the row decoder that hold for any input. A violation panics. The fuzzer and the test below
//! call this.

use leasehold_core::{BootTime, LockName, QueueEntry};

use crate::schema::rows::{columns, decode_entry, load};
use crate::schema::statement::{Cell, Row, Value};

/// Checks that rows either decode to a queue or are rejected, and that each decoded claim round-trips.
pub fn rows(input: &[u8]) {
    let rows = input.split(|byte| *byte == b'\n').map(|text| Row::new(cells(text))).collect();
    let Ok(loaded) = load(rows) else { return };
    let now = loaded.at.boot;
    assert!(loaded.queue.members.is_sorted_by_key(|entry| entry.position));
    // The server's clock may have stepped to any value.
    for now in [BootTime::from_nanos(0), now, BootTime::from_nanos(u64::MAX)] {
        let queue = loaded.clock_adjusted(now);
        assert_eq!(queue.members.len(), loaded.queue.members.len());
    }
    let Ok(name) = LockName::parse("report:daily") else { return };
    let snapshot = loaded.queue.snapshot(loaded.at, &name);
    assert!(snapshot.holders.len() + snapshot.waiters.len() <= loaded.queue.members.len());
    loaded.queue.members.iter().filter(|entry| has_valid_times(entry)).for_each(assert_round_trips);
}

/// Returns whether all timestamps fit in nanoseconds. Those after the year 2554 do not.
fn has_valid_times(entry: &QueueEntry) -> bool {
    let held = entry.held.as_ref().map_or(BootTime::default(), |held| held.since);
    [entry.since, entry.until, entry.renewed, held].iter().all(|at| at.as_nanos() < u64::MAX)
}

fn assert_round_trips(entry: &QueueEntry) {
    let id = [Cell::Bytes(entry.id.to_bytes().to_vec())];
    let written = id.into_iter().chain(columns(entry).into_iter().map(cell)).collect();
    let read = decode_entry(&mut Row::new(written), entry.position);
    assert_eq!(read.ok().as_ref(), Some(entry));
}

/// Returns the cell that a database would return for a stored value.
fn cell(value: Value) -> Cell {
    match value {
        Value::Int(number) => number.map_or(Cell::Null, Cell::Int),
        Value::Text(text) => text.map_or(Cell::Null, Cell::Text),
        Value::Bytes(bytes) => Cell::Bytes(bytes),
    }
}

/// Parses a row in text form, with cells separated by `|`: `_` is null, digits are an integer, `#` starts a
/// hex id, and anything else is text.
fn cells(row: &[u8]) -> Vec<Cell> {
    let cell = |text: &[u8]| {
        let text = String::from_utf8_lossy(text).into_owned();
        let id = text.strip_prefix('#').and_then(|hex| u128::from_str_radix(hex, 16).ok());
        match (text.as_str(), id, text.parse()) {
            ("_", ..) => Cell::Null,
            (_, Some(id), _) => Cell::Bytes(id.to_be_bytes().to_vec()),
            (_, _, Ok(number)) => Cell::Int(number),
            _ => Cell::Text(text),
        }
    };
    row.split(|byte| *byte == b'|').map(cell).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn corpus_rows_decode_or_are_rejected() {
        leasehold_conformance::corpus::check("sql", super::rows);
    }
}
