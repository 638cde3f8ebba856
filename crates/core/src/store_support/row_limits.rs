//! Limits on what the stores that use tables read, because any program may have written the rows.

/// The most holders and waiters of one lock.
pub const MAX_QUEUE_ENTRIES: usize = 20_000;
/// The characters that are read of each part of an owner, and of a note. No valid note is as long.
pub const MAX_TEXT_CHARS: usize = 1024;
/// The most unexpired markers of one kind on one lock.
pub const MAX_MARKERS: usize = 100_000;
/// The longest text of a marker.
pub const MAX_MARKER_BYTES: usize = 1 << 20;
/// The longest text of a history record. Longer ones are skipped.
pub const MAX_RECORD_BYTES: usize = 64 << 10;

/// Fails with a message if `size` exceeds `limit`. `unit` says what is counted.
///
/// # Errors
///
/// Returns the message.
pub fn check(size: usize, limit: usize, unit: &str) -> Result<(), String> {
    if size <= limit { Ok(()) } else { Err(format!("the limit of {limit} {unit} is exceeded")) }
}

/// Lists columns for a `SELECT`, and cuts those in `texts` to [`MAX_TEXT_CHARS`]. Each is prefixed with `table`.
#[must_use]
pub fn select_list(table: &str, columns: &str, texts: &[&str]) -> String {
    let select = |column: &str| {
        if texts.contains(&column) {
            format!("substr({table}{column}, 1, {MAX_TEXT_CHARS})")
        } else {
            format!("{table}{column}")
        }
    };
    columns.split(',').map(str::trim).map(select).collect::<Vec<_>>().join(", ")
}
