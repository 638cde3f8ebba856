//! What a run knows that no store does. It is a plain value, which the run updates with each read.

use std::time::Duration;

use leasehold_core::{BootTime, Marker, fault};

use crate::config::OnFail;
use crate::history::host_of;
use crate::jobs::facts::attempts::{AttemptText, StoredAttempt};
use crate::jobs::facts::lock::LockState;
use crate::jobs::facts::read::Facts;
use crate::jobs::facts::statement::RunningWork;
use crate::jobs::outcome::AttemptEnd;
use crate::jobs::settings::JobSettings;
use crate::markers::Relation;

/// By how much a store may overstate the time that a marker has left. etcd reports whole seconds.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(2);

/// What one run has observed of its slot.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Observations {
    /// Set once the run watches its lock, instead of just trying it.
    pub(crate) standby: Option<Watching>,
    /// Set for a scheduler that was not up at the firing.
    pub(crate) late_start: Option<LateStart>,
    /// Whether that firing has had to wait for the run of an earlier one, or for its cooldown.
    pub(crate) is_behind_run: bool,
    /// Whether a reload has removed the scheduler's line.
    pub(crate) is_leaving: bool,
    /// Whether the scheduler's standby ends before its next firing.
    pub(crate) ends_early: bool,
    /// Whether an operator has asked a scheduler to run the firing.
    pub(crate) is_requested: bool,
    /// Whether that request is one of `leasehold trigger`, which no later firing ends.
    pub(crate) is_triggered: bool,
    /// Whether it makes its next look at once, as after its scheduler has broken off the wait for it.
    pub(crate) was_interrupted: bool,
    /// The attempt that the same caller has made before. It counts even if the store has missed its ending.
    pub(crate) previous: Option<PreviousAttempt>,
    /// Whether the same caller has failed at this slot.
    pub(crate) has_failed: bool,
    /// The host by which the caller's attempts are known, if it does not remember them itself.
    pub(crate) host: Option<String>,
    /// The start of the id of the scheduler's last try, `host/pid/`, if that process has reported no failure.
    pub(crate) exited_well: Option<String>,
    pub(crate) marker: MarkerReads,
    /// The number of times that it has read the lock.
    pub(crate) looks: u32,
    /// The token of the newest attempt at its first read, or 0.
    pub(crate) first_newest_token: Option<u64>,
    /// The same at its last read.
    pub(crate) newest_token: u64,
    pub(crate) has_newest_ended: bool,
    /// Whether another run, as of another period or key, has started under the job's name since the newest attempt.
    pub(crate) has_newer_run: bool,
    /// The token of the last holder that did the same work, or did not say.
    pub(crate) watched_holder: Option<u64>,
    /// The token of the last holder whose work is settled. While it holds the lock, nothing else needs to be read.
    pub(crate) known_holder: Option<u64>,
    /// When the lock, a pause or an outage was last in the way.
    pub(crate) blocked_at: Option<BootTime>,
    pub(crate) is_in_outage: bool,
    /// Until when the marker of a run that ended in an outage may still arrive.
    pub(crate) late_marker_until: Option<BootTime>,
}

/// Since when a run has been watching its lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Watching {
    pub(crate) since: BootTime,
    /// The TTL of the lock.
    pub(crate) ttl: Duration,
    /// How long before that its firing was. A success in that time counts for it.
    pub(crate) after_firing: Duration,
}

impl Watching {
    pub(super) fn since_firing(self, now: BootTime) -> Duration {
        now.since(self.since) + self.after_firing
    }
}

/// How late a scheduler has first seen a firing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LateStart {
    pub(crate) by: Duration,
    /// How late it may be.
    pub(crate) catch_up: Duration,
    pub(crate) grace: Grace,
}

/// When a firing that is under a minute late runs without a catch-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grace {
    /// For a library, or a line with `leasehold run`.
    Always,
    /// For a plain line, which may have run a moment ago under another name.
    IfInForce,
    /// For a line or a schedule that a reload has added.
    Never,
}

/// An attempt of the same caller, which has ended.
#[derive(Debug, Clone)]
pub(crate) struct PreviousAttempt {
    pub(crate) text: AttemptText,
    pub(crate) ended_at: BootTime,
}

/// What a run has learnt from its reads of the marker. It makes sure that none comes and goes unseen.
#[derive(Debug, Clone, Default)]
pub(crate) struct MarkerReads {
    /// How long a marker of its slot lasts.
    pub(crate) lifetime: Duration,
    pub(crate) last_read: Option<BootTime>,
    /// The marker, as of the last read that found it, and the time of that read.
    seen: Option<(Marker, BootTime)>,
    /// Whether the slot is over, and two reads were so far apart that a marker may have expired between them.
    pub(crate) has_gap: bool,
}

impl MarkerReads {
    fn update(&mut self, facts: &Facts, on_fail: OnFail, now: BootTime) {
        let is_late = self.last_read.replace(now).is_some_and(|last| now.since(last) > self.lifetime);
        self.has_gap |= is_late && facts.is_slot_over;
        // A marker that is gone before its time was withdrawn or forgotten. One that has expired still counts.
        let may_be_withdrawn = on_fail == OnFail::Release;
        let tolerance =
            if may_be_withdrawn { Duration::ZERO } else { EXPIRY_TOLERANCE.min(self.lifetime / 2) };
        let has_expired = |(marker, at): &(Marker, BootTime)| now.since(*at) + tolerance >= marker.lasting;
        let expired = self.seen.take().filter(has_expired).filter(|_| !fault!("waiter_forgets_marker"));
        self.seen = facts.marker.clone().map(|marker| (marker, now)).or(expired);
    }

    /// Returns the marker that says that the slot is done, even if it has expired since it was seen.
    pub(crate) fn done(&self, now: BootTime) -> Option<Marker> {
        let (marker, at) = self.seen.clone().filter(|_| !fault!("once_ignores_marker"))?;
        let passed = now.since(at);
        Some(Marker { age: marker.age + passed, lasting: marker.lasting.saturating_sub(passed), ..marker })
    }

    /// Forgets the marker that it has seen, because that does not count for this run.
    pub(crate) fn discard(&mut self) {
        self.seen = None;
    }
}

impl Observations {
    /// Adds what a read has found.
    pub(crate) fn update(&mut self, facts: &Facts, settings: &JobSettings, now: BootTime) {
        self.marker.update(facts, settings.on_fail, now);
        // A cooldown says when it ends. Counting from the last look would leave the others too little time for theirs.
        self.blocked_at = match facts.lock {
            LockState::Cooldown(left) => Some(now.after(left)),
            _ if facts.lock.is_blocked() || facts.pause.is_some() => Some(now),
            _ => self.blocked_at.map(|time| time.min(now)),
        };
        if matches!(facts.lock, LockState::Unread) {
            return;
        }
        if let Some(watching) = self.standby.filter(|_| settings.standby().is_some()) {
            // A run that dies leaves no ending, so a later read may no longer show it.
            self.is_behind_run |= has_run_since(facts, settings, watching.since_firing(now));
        }
        let attempts = facts.attempts.iter().filter(|it| it.relation == Relation::Same).map(|it| &it.text);
        let previous = self.previous.as_ref().map(|previous| &previous.text);
        self.newest_token = attempts.clone().chain(previous).map(|it| it.token).max().unwrap_or(0);
        self.has_newest_ended = attempts.clone().any(|it| it.token == self.newest_token && it.end.is_some());
        self.first_newest_token.get_or_insert(self.newest_token);
        self.has_newer_run = facts.newest_run > self.newest_token;
        let is_own = |attempt: &&AttemptText| self.host.as_deref() == Some(host_of(&attempt.holder));
        let has_failed = attempts.filter(is_own).chain(previous).any(|it| it.end == Some(AttemptEnd::Failed));
        self.has_failed |= has_failed;
        let Some(holder) = facts.lock.holder() else { return };
        let token = holder.token.get();
        if facts.holders_work.is_some() || holder.held >= RunningWork::DELAY {
            self.known_holder = Some(token);
        }
        if facts.holders_work.is_none_or(|work| work == Relation::Same) {
            self.watched_holder = Some(token);
        } else {
            self.watched_holder.take_if(|watched| *watched == token);
        }
    }

    /// Returns whether the lock, a pause or an outage was in the way at its last read of the facts, or has been since.
    pub(super) fn was_blocked_at_last_read(&self) -> bool {
        self.blocked_at.is_some() && self.blocked_at >= self.marker.last_read
    }

    /// Notes that the lock was read, which `took` this long. If that ends an outage, the wait for a late marker begins.
    ///
    /// Requests are repeated while the store is down, so a short outage shows only as a delay. A link that is always slow
    /// counts as one outage.
    pub(crate) fn note_look(&mut self, took: Duration, ttl: Duration, now: BootTime) {
        self.looks += 1;
        let was_slow = took > ttl / 3;
        let is_first_delay = was_slow && self.late_marker_until.is_none();
        if std::mem::take(&mut self.is_in_outage) || is_first_delay {
            self.late_marker_until = Some(now.after(ttl));
            self.blocked_at = Some(now);
        } else if !was_slow {
            self.late_marker_until.take_if(|until| *until <= now);
        }
    }
}

/// Returns whether the run of an earlier slot, or its cooldown, has kept the lock beyond a time that was this long `ago`.
fn has_run_since(facts: &Facts, settings: &JobSettings, ago: Duration) -> bool {
    let has_lasted = |attempt: &StoredAttempt| {
        let is_start = attempt.text.end.is_none() && !attempt.text.reaches_limit;
        let cooldown = if is_start { settings.at_least } else { Duration::ZERO };
        attempt.marker.age < ago + cooldown
    };
    facts.holders_work == Some(Relation::Earlier)
        || facts.attempts.iter().any(|attempt| attempt.relation == Relation::Earlier && has_lasted(attempt))
}
