//! Moves the times in a dump, so that it counts on any day.

use std::ops::Range;
use std::sync::LazyLock;

use jiff::{SignedDuration, Timestamp};
use leasehold_testbed::wait;
use regex::{Captures, Regex};

const DAY: i64 = 86_400;
/// A number is a time if it is at most this long before the recording.
const EARLIEST: SignedDuration = SignedDuration::from_secs(200 * DAY);
/// Or this long after it. The marker of a crontab's version lasts for 400 days.
const LATEST: SignedDuration = SignedDuration::from_secs(500 * DAY);
const PERIOD_KEYS: [&str; 4] = ["%Y-%m-%dT%H", "%Y-%m-%d", "%Y-%m", "%G-W%V"];

/// Matches a period key or a number. It also matches the end of an epoch, which is an id and must keep its time.
static TOKEN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"/\w{4} \d{16}|\d{4}-(W\d\d|\d\d(-\d\d(T\d\d)?)?)|\d+").unwrap());

/// The current time, once it is far enough from the full hour that a test stays within one period.
pub(super) fn now_within_one_hour() -> Timestamp {
    let mut now = Timestamp::now();
    let is_far = wait::within(5 * wait::TIMEOUT, || {
        now = Timestamp::now();
        (30..3420).contains(&(now.as_second() % 3600))
    });
    assert!(is_far, "the clock stands at {now}");
    now
}

/// Days since 1970, as the list of jobs counts them.
fn day(time: Timestamp) -> i64 {
    time.as_second() / DAY
}

/// Moves the timestamps and period keys in a dump, as if it had been written at `now`.
pub(super) fn shift(dump: &str, recorded: Timestamp, now: Timestamp) -> String {
    let keys = PERIOD_KEYS.map(|format| [recorded, now].map(|time| time.strftime(format).to_string()));
    let near = recorded - EARLIEST..recorded + LATEST;
    let shifted =
        TOKEN.replace_all(dump, |found: &Captures<'_>| match keys.iter().find(|[old, _]| *old == found[0]) {
            Some([_, new]) => new.clone(),
            None => moved(&found[0], &near, now.as_second() - recorded.as_second()),
        });
    let last_day = Regex::new(&format!(r#"(last\\*":){}\b"#, day(recorded))).unwrap();
    last_day.replace_all(&shifted, format!("${{1}}{}", day(now))).into_owned()
}

/// Makes what was written during `span` older by `age`.
pub(super) fn backdate(dump: &str, span: &Range<Timestamp>, age: SignedDuration) -> String {
    TOKEN.replace_all(dump, |found: &Captures<'_>| moved(&found[0], span, -age.as_secs())).into_owned()
}

/// Adds seconds to a time within `span`, in milliseconds or microseconds. Any other text stays as it is.
fn moved(text: &str, span: &Range<Timestamp>, seconds: i64) -> String {
    let number: i64 = text.parse().unwrap_or(0);
    let per_second = if (span.start.as_millisecond()..span.end.as_millisecond()).contains(&number) {
        1000
    } else if (span.start.as_microsecond()..span.end.as_microsecond()).contains(&number) {
        1_000_000
    } else {
        return text.to_owned();
    };
    // Some fields have a fixed width.
    format!("{:0width$}", number + seconds * per_second, width = text.len())
}
