//! Which of a lock's history records to remove: the oldest skips first, so that runs outlast them.
//!
//! Readers rely on two consequences. The newest records, which hold the summary of all earlier ones, have no gaps. And
//! no record is older than a run that was removed. The Redis script `record.lua` approximates this rule.

use crate::{Record, RecordKind};

/// The number of records that a lock keeps.
pub const MAX_RECORDS: usize = Record::MAX_PER_LOCK as usize;
/// The number of newest records that a lock keeps, whatever their kind.
pub const NEWEST_RECORDS: usize = Record::MIN_PER_LOCK as usize;
/// In a store with tables, a record that is a day old goes once this many of all locks follow it. Skips count only
/// against skips.
pub const MAX_RECORDS_IN_ALL: usize = 100_000;
/// The number of writes between two calls of [`excess_with_headroom`].
pub const TRIM_EVERY: usize = 100;
/// In a store with tables, the most records that one trim reads. It is enough to make up for several that have failed.
pub const MAX_RECORDS_PER_TRIM: usize = 2 * MAX_RECORDS;

/// Returns the records to remove so that a lock keeps [`MAX_RECORDS`]. `records` are all its records, oldest first.
/// A record that cannot be read has no kind.
pub fn excess<T>(records: &[T], kind: impl Fn(&T) -> Option<RecordKind>) -> Vec<&T> {
    let (skips, others) = removable(records, kind);
    skips.into_iter().chain(others).take(records.len().saturating_sub(MAX_RECORDS)).collect()
}

/// Like [`excess`], for a store that trims only every [`TRIM_EVERY`] writes.
///
/// If there are enough skips, it also makes room for those writes. Readers ask for the newest [`MAX_RECORDS`], and
/// would otherwise miss the oldest runs until the next trim.
pub fn excess_with_headroom<T>(records: &[T], kind: impl Fn(&T) -> Option<RecordKind>) -> Vec<&T> {
    let (skips, _) = removable(records, &kind);
    let wanted = records.len().saturating_sub(MAX_RECORDS - TRIM_EVERY);
    skips.get(..wanted).map_or_else(|| excess(records, kind), <[_]>::to_vec)
}

/// Returns the SQL expression for the time of a new record, in microseconds. It is `now`, rounded down so that its remainder
/// by [`TRIM_EVERY`] counts the lock's records. The ids cannot do that, because all locks share them.
///
/// The arguments are SQL expressions. `previous` is the time of the lock's newest record, or null. `ordinal` is the new
/// record's number, from 1, among those that the statement adds to the lock.
#[must_use]
pub fn counting_time(now: &str, previous: &str, ordinal: &str) -> String {
    format!("{now} - ({now} - coalesce({previous}, 0) % {TRIM_EVERY} - {ordinal}) % {TRIM_EVERY}")
}

/// Returns whether the writer of a record with this [time](counting_time) must trim the lock's history.
#[must_use]
pub fn is_trim_due(time: i64) -> bool {
    time.unsigned_abs().is_multiple_of(TRIM_EVERY as u64)
}

/// Returns the skips and the other records that are not among the newest.
fn removable<T>(records: &[T], kind: impl Fn(&T) -> Option<RecordKind>) -> (Vec<&T>, Vec<&T>) {
    let older = &records[..records.len().saturating_sub(NEWEST_RECORDS)];
    older.iter().partition(|record| kind(record) == Some(RecordKind::Skip))
}

#[cfg(test)]
mod tests {
    use super::*;
    use RecordKind::{Run, Skip};

    type Numbered = (usize, RecordKind);

    fn history(parts: &[(usize, RecordKind)]) -> Vec<Numbered> {
        parts.iter().flat_map(|(count, kind)| vec![*kind; *count]).enumerate().collect()
    }

    fn numbers(records: Vec<&Numbered>) -> Vec<usize> {
        records.into_iter().map(|(number, _)| *number).collect()
    }

    #[test]
    fn removes_old_skips_then_old_runs_and_never_the_newest() {
        let removed = |parts: &[_]| numbers(excess(&history(parts), |(_, kind)| Some(*kind)));
        assert!(removed(&[(5, Run), (995, Skip)]).is_empty());
        assert_eq!(removed(&[(5, Run), (997, Skip)]), [5, 6]);
        assert_eq!(removed(&[(5, Run), (1, Skip), (997, Run)]), [5, 0, 1]);
        assert_eq!(removed(&[(901, Run), (100, Skip)]), [0]);
    }

    #[test]
    fn headroom_is_made_only_from_skips() {
        let removed = |parts: &[_]| numbers(excess_with_headroom(&history(parts), |(_, kind)| Some(*kind)));
        assert!(removed(&[(5, Run), (895, Skip)]).is_empty());
        assert_eq!(removed(&[(5, Run), (995, Skip)]), Vec::from_iter(5..105));
        assert!(removed(&[(899, Run), (101, Skip)]).is_empty());
        assert_eq!(removed(&[(1100, Run)]), Vec::from_iter(0..100));
    }
}
