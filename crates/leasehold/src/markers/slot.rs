//! One slot of a period, such as one day of `daily`: which markers count for it, and which to write.
//!
//! Older versions use different keys for cron syntax, and for `hourly` and durations outside UTC. To prevent
//! repeated jobs during a rolling upgrade, their markers count for the slot in which they were written, and
//! each run also writes an alias under the old key. The `kind` field in a marker's text distinguishes current
//! markers, old markers and aliases.
//!
//! Durations and cron expressions name a slot by its start, so two periods under one name can have the same key. The
//! period in a marker's text tells them apart, and the second marker goes [beside](beside_key) the first.

mod firing;
mod text;
mod work;

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use leasehold_core::{LockName, Marker, MarkerKind, Token, fault};
use serde::Deserialize as _;
use serde_json::{Value, json};

pub(crate) use self::firing::{FixedSlot, Task};
use self::text::MarkerText;
pub(crate) use self::work::{Relation, Work};
use super::OnceSpec;
use crate::config::period::cron::Schedule;
use crate::config::period::{Period, Zone, format_in, hour_key, timestamp};
use crate::history::digest;

const ALIAS: &str = "alias";
/// Separates a slot's key from the digest of its period.
const BESIDE: char = '~';
/// The maximum by which a store overstates a marker's age. etcd reports whole seconds.
const AGE_TOLERANCE: Duration = Duration::from_secs(2);
/// How early a scheduler may seem to fire. It is under a minute, so that a job that retries each minute is not suspect.
const MAX_EARLY: Duration = Duration::from_secs(30);
/// Shorter periods are polled rather than scheduled.
const MIN_SUSPECT_PERIOD: Duration = Duration::from_secs(5);

/// The slot of a period at one moment.
#[derive(Debug, Clone)]
pub struct PeriodSlot {
    spec: OnceSpec,
    zone: Zone,
    at: Timestamp,
    key: String,
    /// The zone in which older versions ran the same request.
    old_zone: Option<Zone>,
    /// The local time for which it is scheduled, if its period has a fixed hour and minute.
    local: Option<String>,
    /// When it began, if a scheduler has said so.
    fixed_start: Option<Timestamp>,
    task: Option<Task>,
}

/// What a marker says about the run that wrote it.
#[derive(Debug, Clone)]
pub(crate) struct Stamp {
    /// The id of the run's owner.
    pub(crate) by: String,
    /// It makes the marker's text unique, so that a retry recognises it.
    pub(crate) token: Token,
    /// Whether the work has yet to start.
    pub(crate) is_from_start: bool,
    /// Whether an operator has asked for a firing that is not the latest.
    pub(crate) is_backfill: bool,
    pub(crate) remembered: Option<String>,
    /// The `run` of the work's row in the user's database, if it has one.
    pub(crate) row: Option<String>,
    /// Whether that row is kept for ever, and so outlasts the marker.
    pub(crate) is_row_forever: bool,
}

/// What one run writes to record that its slot is done.
#[derive(Debug, Clone)]
pub(crate) struct SlotMarker {
    pub(super) marker: Marker,
    pub(super) alias: Option<Marker>,
    pub(super) slot: PeriodSlot,
    /// The `run` of a row, if it replaces the marker that names that row.
    pub(super) replaces: Option<String>,
}

impl SlotMarker {
    /// Lets it replace a marker that names the row with this `run`.
    pub(crate) fn replacing(self, row: Option<String>) -> Self {
        Self { replaces: row, ..self }
    }

    /// Returns the marker, and its alias if it has one.
    pub(crate) fn into_markers(self) -> Vec<Marker> {
        std::iter::once(self.marker).chain(self.alias).collect()
    }

    /// Returns the marker's text.
    pub(crate) fn text(&self) -> &str {
        &self.marker.text
    }

    /// Returns the key that it gets if a marker with this text has its slot's key, but belongs to another period.
    pub(crate) fn key_beside(&self, text: &str, now_micros: u64) -> Option<String> {
        let existing = Marker { text: text.to_owned(), ..self.marker.clone() };
        let rival = self.slot.rival(&existing, now_micros).filter(|_| self.slot.constant_key().is_none());
        rival.map(|_| beside_key(&self.marker))
    }

    /// Returns the marker, unless it needs an alias or may have another key.
    pub(crate) fn into_only_marker(self) -> Option<Marker> {
        (self.alias.is_none() && self.slot.constant_key().is_some()).then_some(self.marker)
    }
}

/// Whether the marker only exists for older versions.
#[must_use]
pub fn is_alias(marker: &Marker) -> bool {
    let fields = fields(marker);
    fields["kind"] == ALIAS || fields["slot"].is_string()
}

/// Returns the key that a marker gets if a marker of another period has the key of its slot.
pub(super) fn beside_key(marker: &Marker) -> String {
    let fields = fields(marker);
    format!("{}{BESIDE}{}", marker.key, digest(&format!("{} {}", fields["period"], fields["tz"])))
}

/// Returns the key of the slot that a marker is for.
fn slot_key(marker: &Marker) -> &str {
    let split = marker.key.split_once(BESIDE);
    let is_beside =
        |(key, _): &(&str, &str)| key.parse::<Timestamp>().is_ok() && fields(marker)["kind"] == "slot";
    split.filter(is_beside).map_or(&marker.key, |(key, _)| key)
}

/// Whether an older version wrote the marker.
fn is_old(marker: &Marker) -> bool {
    fields(marker)["kind"].is_null()
}

/// Whether the marker is known to have been written before the work, and so does not show that it succeeded.
pub(crate) fn is_from_start(marker: &Marker) -> bool {
    fields(marker)["after"] == "start"
}

/// Whether the marker is for a firing that was not the latest, and so says nothing about the state of its job.
pub(crate) fn is_backfill(marker: &Marker) -> bool {
    fields(marker)["backfill"] == true
}

/// Whether the marker was written before the work of the lease with this token.
pub(crate) fn is_start_of(marker: &Marker, token: Option<Token>) -> bool {
    token.is_some() && is_from_start(marker) && token_of(marker) == token
}

/// Returns the token of the run that wrote the marker.
#[must_use]
pub fn token_of(marker: &Marker) -> Option<Token> {
    fields(marker)["token"].as_u64().and_then(Token::new)
}

/// Returns the result that the run stored.
pub(crate) fn remembered(marker: &Marker) -> Option<String> {
    fields(marker)["remembered"].as_str().map(str::to_owned)
}

/// Returns the `run` of the work's row in the user's database.
pub(crate) fn row_of(marker: &Marker) -> Option<String> {
    fields(marker)["row"].as_str().map(str::to_owned)
}

/// Whether the marker's row is kept for ever.
pub(super) fn is_row_forever(marker: &Marker) -> bool {
    fields(marker)["row_forever"] == true
}

/// Returns when the marker's run determined its slot.
fn started(marker: &Marker, now_micros: u64) -> Timestamp {
    let recorded = fields(marker)["at_ms"].as_i64().and_then(|at| Timestamp::from_millisecond(at).ok());
    recorded.unwrap_or_else(|| shifted(timestamp(now_micros), -millis(marker.age)))
}

fn fields(marker: &Marker) -> Value {
    serde_json::from_str(&marker.text).unwrap_or(Value::Null)
}

fn shifted(time: Timestamp, millis: i64) -> Timestamp {
    Timestamp::from_millisecond(time.as_millisecond().saturating_add(millis)).unwrap_or(time)
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl PeriodSlot {
    pub(super) fn new(spec: OnceSpec, wall_micros: u64, zone: Zone) -> Self {
        let at = timestamp(wall_micros);
        let key = spec.period.slot_at(at, &zone);
        let local = spec.period.local_start(at, &zone);
        Self { spec, zone, at, key, old_zone: None, local, fixed_start: None, task: None }
    }

    /// Makes a marker from `zone` count for the slot in which its run began, whatever its key.
    pub(crate) fn with_old_zone(self, zone: Option<Zone>) -> Self {
        Self { old_zone: zone.filter(|zone| *zone != self.zone), ..self }
    }

    /// The time zone of its period.
    #[must_use]
    pub fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns the slot at `wall_micros`, using the period and zone recorded in `marker`.
    #[must_use]
    pub fn like(marker: &Marker, wall_micros: u64) -> Option<Self> {
        let fields = fields(marker);
        let period = fields["period"].as_str()?;
        let spec = if fields["kind"] == "key" { OnceSpec::key(period) } else { period.parse() };
        Some(Self::new(spec.ok()?, wall_micros, fields["tz"].as_str()?.parse().ok()?))
    }

    /// The key of its marker.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The period that it is a slot of.
    #[must_use]
    pub fn period(&self) -> &Period {
        &self.spec.period
    }

    /// The default lifetime of its marker: two periods.
    #[must_use]
    pub fn keep(&self) -> Duration {
        self.cron_length().map_or_else(|| self.period().keep(), |length| length.saturating_mul(2))
    }

    fn cron_length(&self) -> Option<Duration> {
        let Period::Cron(expression) = self.period() else { return None };
        let schedule = Schedule::parse(expression)?;
        let zone = &self.zone.rules;
        let seconds = schedule.next(self.at, zone)?.as_second() - schedule.latest(self.at, zone)?.as_second();
        u64::try_from(seconds).ok().map(Duration::from_secs)
    }

    /// Returns the marker that says that this slot is done. `now_micros` is when the markers were read.
    #[must_use]
    pub fn find<'a>(&self, markers: &'a [Marker], now_micros: u64) -> Option<&'a Marker> {
        markers.iter().find(|marker| self.is_done_by(marker, now_micros))
    }

    pub(super) fn is_done_by(&self, marker: &Marker, now_micros: u64) -> bool {
        if self.is_from_old_zone(marker) {
            return !is_alias(marker)
                && self.period().slot_at(started(marker, now_micros), &self.zone) == self.key;
        }
        let theirs = || Self::of_marker(marker, now_micros);
        if slot_key(marker) == self.key {
            let is_same = |theirs: Self| self.is_same_as(&theirs) || fault!("periods_share_markers");
            return !is_alias(marker) && theirs().is_none_or(is_same);
        }
        if self.spec.is_constant() {
            return false;
        }
        let fields = fields(marker);
        if fields["kind"].is_null() {
            return self.contains_old(marker, shifted(timestamp(now_micros), -millis(marker.age)));
        }
        if fields["kind"] != "slot" || is_alias(marker) {
            return false;
        }
        // Version 0.1.2 took six cron fields for a constant key.
        if self.spec.old_key.as_ref() == Some(&marker.key) {
            return self.period().slot_at(started(marker, now_micros), &self.zone) == self.key;
        }
        // Another spelling may have other keys, as `hourly` and `0 * * * *` do. So may other rules for the zone.
        (fields["period"] != self.period().to_string() || self.local.is_some())
            && theirs().is_some_and(|theirs| self.is_same_as(&theirs))
    }

    /// Returns the slot that a marker is for, if its period is known.
    fn of_marker(marker: &Marker, now_micros: u64) -> Option<Self> {
        let key = slot_key(marker);
        let at = key.parse().unwrap_or_else(|_| started(marker, now_micros));
        let fields = fields(marker);
        let local = fields["local"].as_str().map(str::to_owned);
        let task = Task::deserialize(&fields["task"]).ok();
        Some(Self { at, key: key.to_owned(), local, task, ..Self::like(marker, now_micros)? })
    }

    /// Returns the slot of a marker that has this slot's key, but belongs to another period.
    pub(super) fn rival(&self, marker: &Marker, now_micros: u64) -> Option<Self> {
        let is_rival =
            !is_alias(marker) && !self.is_from_old_zone(marker) && !self.is_done_by(marker, now_micros);
        Self::of_marker(marker, now_micros).filter(|_| is_rival)
    }

    /// Returns whether another period may have a slot with this key.
    pub(super) fn may_share_key(&self) -> bool {
        matches!(self.period(), Period::Every(_) | Period::Cron(_))
    }

    /// Returns whether one of the markers is for a later slot of this period.
    pub(crate) fn has_later_marker(&self, markers: &[Marker], now_micros: u64) -> bool {
        let is_current = |marker: &&Marker| fields(marker)["kind"] == "slot" && !is_alias(marker);
        let slots =
            markers.iter().filter(is_current).filter_map(|marker| Self::of_marker(marker, now_micros));
        slots.into_iter().any(|theirs| self.is_superseded_by(&theirs.work(), now_micros))
    }

    /// Returns the key of its only possible marker, if it is a constant key.
    #[must_use]
    pub fn constant_key(&self) -> Option<&str> {
        self.spec.is_constant().then_some(&self.key)
    }

    /// Returns when it began, in wall-clock microseconds. A constant key has no start.
    #[must_use]
    pub fn start_micros(&self) -> Option<u64> {
        u64::try_from(self.start()?.as_microsecond()).ok()
    }

    /// Returns the date on which it began in its zone, such as `2027-02-01`.
    #[must_use]
    pub fn start_date(&self) -> Option<String> {
        Some(format_in(&self.zone.rules, self.start()?, "%Y-%m-%d"))
    }

    fn start(&self) -> Option<Timestamp> {
        self.fixed_start.or_else(|| self.period().start(self.at, &self.zone))
    }

    fn is_from_old_zone(&self, marker: &Marker) -> bool {
        self.old_zone.as_ref().is_some_and(|zone| {
            let fields = fields(marker);
            fields["tz"] == zone.to_string() && fields["period"] == self.period().to_string()
        })
    }

    /// Returns whether an older version's marker, under a different key, may belong to a run that began in
    /// this slot.
    fn contains_old(&self, marker: &Marker, written: Timestamp) -> bool {
        let period = self.period();
        let same_period = |text: &str| text.parse::<Period>().is_ok_and(|theirs| theirs == *period);
        if matches!(period, Period::Text(_)) || !fields(marker)["period"].as_str().is_some_and(same_period) {
            return false;
        }
        let tolerance = AGE_TOLERANCE.min(self.keep() / 20);
        let latest_start = shifted(written, millis(tolerance)).min(self.at);
        let contains = |time| period.slot_at(time, &self.zone) == self.key;
        match period {
            _ if same_period(&marker.key) => contains(latest_start),
            Period::Hourly => old_hour_start(&marker.key).is_some_and(|start| hour_key(start) == self.key),
            Period::Every(length) => marker.key.parse::<Timestamp>().is_ok_and(|start| {
                start <= self.at && contains(latest_start.min(shifted(start, millis(*length) - 1)))
            }),
            _ => false,
        }
    }

    /// The key that older versions use for this moment, if it differs.
    fn old_key(&self) -> Option<String> {
        let key = match (&self.spec.old_key, self.period()) {
            (Some(key), _) => key.clone(),
            (None, Period::Hourly) if self.zone.rules != TimeZone::UTC => {
                format_in(&self.zone.rules, self.at, "%Y-%m-%dT%H%:z")
            }
            (None, Period::Every(_)) => self.period().slot_at(self.at, &Zone::default()),
            _ => return None,
        };
        (key != self.key).then_some(key)
    }

    /// Returns whether a new alias may take the key of this marker. A current marker under that key is left alone, since it
    /// also makes older versions skip the job.
    pub(super) fn may_replace_with_alias(&self, marker: &Marker) -> bool {
        let is_earlier_alias =
            self.spec.is_newer_than_0_1_3() && fields(marker)["period"] == self.period().to_string();
        is_alias(marker) || is_old(marker) || is_earlier_alias
    }

    /// Returns the marker that this slot's alias will replace.
    pub(crate) fn old_alias<'a>(&self, markers: &'a [Marker]) -> Option<&'a Marker> {
        let key = self.old_key()?;
        markers.iter().find(|marker| marker.key == key && self.may_replace_with_alias(marker))
    }

    /// Whether the marker would make an older version skip this slot.
    pub(super) fn blocks_old_versions(&self, marker: &Marker) -> bool {
        if is_alias(marker) && fields(marker)["slot"] == self.key.as_str() {
            return true;
        }
        (is_alias(marker) || is_old(marker)) && self.old_key().is_some_and(|key| key == marker.key)
    }

    /// Builds the marker of one run, which lasts for `duration`.
    pub(crate) fn marker(&self, name: LockName, duration: Duration, stamp: Stamp) -> SlotMarker {
        let Stamp { by, token, is_from_start, is_backfill, remembered, row, is_row_forever } = stamp;
        let mut text = MarkerText {
            after: if is_from_start { Some("start") } else { None },
            at_ms: self.at.as_millisecond(),
            backfill: is_backfill,
            kind: if self.spec.literal { "key" } else { "slot" },
            local: self.local.as_deref(),
            period: self.period().to_string(),
            remembered,
            row,
            row_forever: is_row_forever,
            slot: None,
            task: self.task.as_ref().map(|task| json!(task)),
            token: token.get(),
            tz: self.zone.to_string(),
            v: 1,
        };
        let kind = MarkerKind::Once;
        let key = self.key.clone();
        let age = Duration::ZERO;
        let marker = Marker { kind, name, key, by, text: text.to_json(), lasting: duration, age };
        let alias = self.old_key().map(|key| {
            // Version 0.1.2 ignores an alias, but needs this marker if it takes the period for a key.
            if key.split_whitespace().count() != 6 {
                text.kind = ALIAS;
            }
            // Version 0.1.3 ignores a marker with a slot, and needs this one if it takes the period for a key.
            if !self.spec.is_newer_than_0_1_3() {
                text.slot = Some(&self.key);
            }
            Marker { key, text: text.to_json(), ..marker.clone() }
        });
        SlotMarker { marker, alias, slot: self.clone(), replaces: None }
    }

    /// Returns a warning if this run was probably meant for the next slot: that begins in a moment, and the marker is
    /// almost a period old.
    #[must_use]
    pub fn boundary_warning(&self, marker: &Marker) -> Option<String> {
        let next = self.period().next_start(self.at, &self.zone)?;
        let early = Duration::try_from(next.duration_since(self.at)).ok()?;
        let length = self.keep() / 2;
        let is_suspect = length >= MIN_SUSPECT_PERIOD
            && early <= MAX_EARLY.min(length / 10)
            && marker.age >= length / 5 * 4;
        is_suspect.then(|| {
            format!(
                "this run began {:.1}s before the end of the slot {}, which is done, so the next slot may get no run",
                early.as_secs_f64(),
                self.key
            )
        })
    }

    /// Returns a warning if this slot is done only because the host's UTC offset changed since the marker's run.
    #[must_use]
    pub fn offset_warning(&self, marker: &Marker, now_micros: u64) -> Option<String> {
        let period = self.period();
        if matches!(period, Period::Text(_)) {
            return None;
        }
        let then = started(marker, now_micros);
        let host = Zone::local();
        let offset = |time| i64::from(host.rules.to_offset(time).seconds()) * 1000;
        // The moment at which the host's clock would show the same time under the earlier offset.
        let unchanged = shifted(self.at, offset(self.at) - offset(then));
        let caused = period.slot_at(unchanged, &self.zone) != self.key
            && period.slot_at(then, &host) != period.slot_at(self.at, &host);
        caused.then(|| {
            let before = format_in(&host.rules, then, "%:z"); let after = format_in(&host.rules, self.at, "%:z");
            format!(
                "this host's UTC offset changed from {before} to {after}, so this run and the last one both fall \
                 in the slot {} ({})",
                self.key, self.zone
            )
        })
    }
}

/// Parses an older version's hourly key, such as `2025-10-26T02+02:00`.
fn old_hour_start(key: &str) -> Option<Timestamp> {
    let (hour, offset) = key.split_at_checked("2025-10-26T02".len())?;
    format!("{hour}:00{offset}").parse().ok()
}
