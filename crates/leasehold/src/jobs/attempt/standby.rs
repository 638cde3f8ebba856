//! A run that cannot start watches the lock and the stored attempts, until it may start or has a reason to end.

use std::time::Duration;

use futures_util::future::{try_join_all, try_join3};
use leasehold_core::{BootTime, Error, Holder, Marker, MarkerKind, Result, Snapshot};

use super::counted::Own;
use super::statement::Statement;
use super::{Attempt, Refusal};
use crate::client::Leasehold;
use crate::engine::options::jitter;
use crate::jobs::series::{self, Count, End, Found, GiveUp};
use crate::lease::{break_marker, outer};
use crate::markers::{self, Relation};

/// The first interval between two looks. It doubles up to a quarter of the TTL, so a short job keeps nobody for long.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);
const MIN_INTERVAL: Duration = Duration::from_millis(25);
const MAX_INTERVAL: Duration = Duration::from_secs(45);

/// Who stands by for a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::jobs) enum Role {
    /// The run itself.
    #[default]
    Own,
    /// It is a scheduler's standby, which never takes the lock.
    Scheduler,
    /// Its scheduler does, so it tries the lock once. Only the last try for a firing reports and records a skip.
    Try { is_last: bool },
}

/// What the store knows of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) enum Standing {
    /// It is done, paused or superseded, or its marker may have expired.
    Settled,
    /// Its last attempt has not succeeded, and another may follow.
    Attempted,
    /// No attempt is left, unless an operator clears them.
    Exhausted,
    Untouched,
}

/// What a standby remembers between its looks.
#[derive(Debug, Default)]
pub(super) struct Watch {
    role: Role,
    /// How long before it began a success still counts. A scheduled run is for the time since its firing.
    lateness: Duration,
    /// The token of the newest attempt at its last look, or 0.
    newest_token: u64,
    /// When it began to stand by, and the TTL of its lock.
    began: Option<(BootTime, Duration)>,
    /// The number of its looks.
    looks: u32,
    /// The attempt that the same caller has made before.
    previous: Option<Own>,
    /// Whether it starts regardless of the attempts that it finds at its first look.
    always_tries: bool,
    /// The token of the newest of those attempts, or 0.
    newest_at_first: Option<u64>,
    /// The token of the last holder that did the same work, or did not say.
    watched: Option<u64>,
    /// The token of the last holder whose work is settled. While it holds the lock, nothing else needs to be read.
    known_holder: Option<u64>,
    /// Whether another run, as of another period or key, has started under the job's name since the newest attempt.
    has_newer_run: bool,
    is_in_outage: bool,
    /// Until when the marker of a run that ended in an outage may still arrive.
    late_marker_until: Option<BootTime>,
}

impl Watch {
    pub(super) fn follow(&mut self, previous: Own) {
        self.previous = Some(previous);
        self.always_tries = false;
    }

    pub(super) fn always_try(&mut self) {
        self.always_tries = true;
    }
}

/// What the store has about the other runs of a job.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) attempts: Vec<Found>,
    /// The markers of broken leases.
    breaks: Vec<Marker>,
    statements: Vec<Statement>,
    /// Whether a later period has begun to run.
    pub(super) is_superseded: bool,
}

/// What a run may do if no other run is doing its work.
#[derive(Debug)]
pub(super) enum Next {
    Start(Count),
    NotBefore(BootTime),
    Refuse(Refusal),
    /// It must give up if the last attempt has vanished, which is certain only under the lease.
    GiveUpOnVanished(GiveUp),
}

/// The result of one look.
pub(super) enum Look {
    /// The lock seems to be free, and an attempt is due.
    Acquire,
    /// The lock seems to be free, and the run takes it only to confirm that it must give up.
    AcquireToGiveUp(GiveUp),
    Blocked,
    NotBefore(BootTime),
    Refuse(Refusal),
}

impl Attempt {
    /// Like [`check`](Self::check). A job with a standby also waits until it is worth trying its lock, which has this
    /// `ttl`, or until the standby that began at `since` ends. Repeat it if the run [stays](Self::stays_after) after
    /// that try, or is [postponed](Refusal::Postponed).
    pub async fn stand_by(
        &self,
        client: &Leasehold,
        ttl: Duration,
        since: BootTime,
    ) -> Result<Option<Refusal>> {
        let has_standby = self.settings.standby().is_some();
        if !has_standby && self.state().watch.previous.is_none() {
            return self.check(client).await;
        }
        self.begin_watching(client, ttl, since);
        if self.is_scheduled() {
            return Ok(None);
        }
        let clock = client.clock();
        let ends = since.after(self.settings.standby().unwrap_or_default());
        let has_looked = self.state().watch.looks > 0;
        let mut wake_at = has_looked.then(|| self.next_look(clock.now(), ttl).min(ends));
        loop {
            if let Some(time) = wake_at {
                client.client.sleep_while_open(time.since(clock.now())).await?;
            }
            self.state().watch.looks += 1;
            let look = self.look_in_turn(client, ttl).await;
            let now = clock.now();
            let next_look = self.next_look(now, ttl).min(ends);
            wake_at = Some(match look {
                Ok(Look::Refuse(refusal)) => return Ok(Some(refusal)),
                Ok(Look::Acquire | Look::AcquireToGiveUp(_)) => return Ok(None),
                // The last try tells who is in the way.
                Ok(Look::Blocked) if now >= ends => return Ok(None),
                Ok(Look::Blocked) => next_look,
                Ok(Look::NotBefore(time)) if !has_standby => time,
                Ok(Look::NotBefore(time)) if time <= ends => time.min(next_look),
                // The marker that it waits for may still come.
                Ok(Look::NotBefore(time)) if now < ends && self.awaits_marker_until(time) => next_look,
                Ok(Look::NotBefore(_)) => return Ok(Some(Refusal::GaveUp(GiveUp::OutOfTime))),
                Err(error) if self.stays_after(client, &error) => {
                    self.on_retry.0(&error);
                    next_look
                }
                Err(error) => return Err(error),
            });
        }
    }

    fn begin_watching(&self, client: &Leasehold, ttl: Duration, since: BootTime) {
        let lateness = self.lateness(client).saturating_sub(client.clock().now().since(since));
        let watch = &mut self.state().watch;
        watch.began = Some((since, ttl));
        if watch.role != Role::Own {
            watch.lateness = lateness;
        }
    }

    pub(in crate::jobs) fn in_role(self, role: Role) -> Self {
        self.state().watch.role = role;
        self
    }

    /// Returns whether a scheduler stands by for this run, which therefore never waits.
    pub fn is_scheduled(&self) -> bool {
        matches!(self.state().watch.role, Role::Try { .. })
    }

    /// Returns whether a skip says nothing about the work, because a scheduler goes on standing by.
    pub fn is_provisional(&self) -> bool {
        self.state().watch.role == Role::Try { is_last: false }
    }

    /// Returns the time since the request, or since the firing.
    pub(in crate::jobs) fn lateness(&self, client: &Leasehold) -> Duration {
        Duration::from_micros(client.clock().wall_micros().saturating_sub(self.requested_at))
    }

    pub(in crate::jobs) fn newest_token(&self) -> u64 {
        self.state().watch.newest_token
    }

    /// Looks once, and returns `false` if a try would certainly be skipped.
    pub(in crate::jobs) async fn may_start_now(&self, client: &Leasehold, ttl: Duration) -> bool {
        matches!(
            Box::pin(self.look(client, ttl)).await,
            Ok(Look::Acquire | Look::AcquireToGiveUp(_)) | Err(_)
        )
    }

    /// Reads what has become of the slot, without regard to its lock.
    pub(in crate::jobs) async fn standing(&self, client: &Leasehold) -> Result<Standing> {
        let (refusal, seen) = self.check_with_attempts(client, None).await?;
        if refusal.is_some() {
            return Ok(Standing::Settled);
        }
        let Some(seen) = seen else {
            let may_have_expired = self.marker_lifetime().is_some_and(|keep| keep <= self.lateness(client));
            return Ok(if may_have_expired { Standing::Settled } else { Standing::Untouched });
        };
        let now = client.clock().now();
        Ok(match (self.latest(&seen, now), self.next_step(&seen, now)) {
            (Some(_), Next::Refuse(Refusal::GaveUp(why))) if why != GiveUp::Superseded => Standing::Exhausted,
            (_, Next::Refuse(_)) => Standing::Settled,
            (Some(found), _) if found.stored.end == Some(End::Succeeded) => Standing::Settled,
            (Some(_), _) => Standing::Attempted,
            (None, _) => Standing::Untouched,
        })
    }

    /// Returns whether the run goes on standing by after this error of its acquire or start.
    pub fn stays_after(&self, client: &Leasehold, error: &Error) -> bool {
        if self.is_scheduled() {
            return false;
        }
        let watch = &mut self.state().watch;
        let Some((standby, (since, _))) = self.settings.standby().zip(watch.began) else { return false };
        let may_pass = match error {
            Error::Busy(busy) => !busy.holder.as_ref().is_some_and(|it| outer::has_started_this(it, client)),
            error => error.is_retryable() || error.outcome_unknown(),
        };
        watch.is_in_outage |= matches!(error, Error::Store(_));
        may_pass && client.clock().now() < since.after(standby)
    }

    pub(super) fn has_newer_run(&self) -> bool {
        self.state().watch.has_newer_run
    }

    fn awaits_marker_until(&self, time: BootTime) -> bool {
        self.state().watch.late_marker_until == Some(time)
    }

    fn next_look(&self, now: BootTime, ttl: Duration) -> BootTime {
        let doublings = self.state().watch.looks.saturating_sub(1);
        let longest = (ttl / 4).min(self.reread_interval()).clamp(MIN_INTERVAL, MAX_INTERVAL);
        now.after(jitter(FIRST_INTERVAL.saturating_mul(2_u32.saturating_pow(doublings)).min(longest)))
    }

    async fn look_in_turn(&self, client: &Leasehold, ttl: Duration) -> Result<Look> {
        let is_scheduler = self.state().watch.role == Role::Scheduler;
        let _turn = if is_scheduler { client.client.schedule_turns.acquire().await.ok() } else { None };
        Box::pin(self.look(client, ttl)).await
    }

    pub(super) async fn look(&self, client: &Leasehold, ttl: Duration) -> Result<Look> {
        let clock = client.clock();
        let asked = clock.now();
        // The locks come first. If they are free, the reads that follow see the ending of their last holder.
        let locks = try_join_all(self.names().map(|name| client.inspect(name))).await?;
        // Requests are repeated while the store is down, so a short outage shows only as a delay.
        self.note_response(clock.now(), ttl, clock.now().since(asked) > ttl / 3);
        let holders = || locks.iter().filter_map(|lock| live_holder(lock, client));
        if holders().any(|holder| outer::has_started_this(&holder, client)) {
            return Ok(Look::Acquire);
        }
        let holder = locks.first().and_then(|lock| live_holder(lock, client));
        let is_known =
            holder.as_ref().is_some_and(|it| self.state().watch.known_holder == Some(it.token.get()));
        if is_known && !self.is_due_to_reread(clock.now()) {
            return Ok(Look::Blocked);
        }
        let (refusal, seen) = self.check_with_attempts(client, None).await?;
        let (None, Some(seen)) = (&refusal, seen) else {
            return Ok(refusal.map_or(Look::Acquire, Look::Refuse));
        };
        let is_being_done = holder.is_some_and(|holder| self.note_holder(&holder, &seen));
        let is_blocked =
            locks.iter().any(|lock| lock.closed.is_some() || live_holder(lock, client).is_some());
        Ok(match self.next_step(&seen, clock.now()) {
            Next::Refuse(refusal @ (Refusal::Done(_) | Refusal::GaveUp(GiveUp::Superseded))) => {
                Look::Refuse(refusal)
            }
            _ if is_being_done => Look::Blocked,
            Next::Refuse(refusal) => Look::Refuse(refusal),
            Next::NotBefore(time) => Look::NotBefore(time),
            Next::Start(_) | Next::GiveUpOnVanished(_) if is_blocked => Look::Blocked,
            Next::Start(_) => Look::Acquire,
            Next::GiveUpOnVanished(why) => Look::AcquireToGiveUp(why),
        })
    }

    /// Starts the wait for a late marker if this response ends an outage. A link that is always slow does that once.
    fn note_response(&self, now: BootTime, ttl: Duration, was_slow: bool) {
        let watch = &mut self.state().watch;
        let is_first_delay = was_slow && watch.late_marker_until.is_none();
        if std::mem::take(&mut watch.is_in_outage) || is_first_delay {
            watch.late_marker_until = Some(now.after(ttl));
        } else if !was_slow {
            watch.late_marker_until.take_if(|until| *until <= now);
        }
    }

    /// Remembers the holder of the job's lock, and returns whether it counts as doing the same work.
    fn note_holder(&self, holder: &Holder, seen: &Seen) -> bool {
        let token = holder.token.get();
        let by_attempt = seen.attempts.iter().find(|found| found.stored.token == token).map(|it| it.relation);
        let stated = Statement::of_holder(&seen.statements, holder).zip(self.slot.as_ref());
        let relation = by_attempt.or(stated.map(|(statement, slot)| slot.relation_to(&statement.work)));
        let is_same = relation.is_none_or(|relation| relation == Relation::Same);
        let watch = &mut self.state().watch;
        if relation.is_some() || holder.held >= Statement::DELAY {
            watch.known_holder = Some(token);
        }
        if is_same {
            watch.watched = Some(token);
        } else {
            watch.watched.take_if(|watched| *watched == token);
        }
        is_same
    }

    /// Reads the attempts, the breaks and the statements, if the job stores attempts.
    pub(super) async fn read_attempts(&self, client: &Leasehold) -> Result<Option<Seen>> {
        let Some(slot) = self.slot.as_ref().filter(|_| self.settings.recovery.is_some()) else {
            return Ok(None);
        };
        let (attempts, breaks, statements) = try_join3(
            series::read(client, &self.series_name(client)?, slot),
            markers::list(client, MarkerKind::Once, &break_marker::name(client, &self.name)?),
            self.read_statements(client),
        )
        .await?;
        let now = client.clock().wall_micros();
        let mut others =
            attempts.iter().map(|it| &it.stored.work).chain(statements.iter().map(|it| &it.work));
        let is_superseded = others.any(|work| slot.is_superseded_by(work, now));
        Ok(Some(Seen { attempts, breaks, statements, is_superseded }))
    }

    /// Returns the newest attempt at this run's slot. The caller's own counts even if the store has missed it.
    pub(super) fn latest(&self, seen: &Seen, now: BootTime) -> Option<Found> {
        let own = self.state().watch.previous.clone().map(|Own { stored, ended_at, .. }| {
            let marker = stored.marker(self.name.clone(), stored.holder.clone(), Duration::ZERO);
            let age = now.since(ended_at.unwrap_or(now));
            Found { stored, marker: Marker { age, ..marker }, relation: Relation::Same }
        });
        let stored = seen.attempts.iter().filter(|found| found.relation == Relation::Same).cloned();
        stored.chain(own).max_by_key(|found| (found.stored.token, found.stored.end.is_some()))
    }

    /// Decides what the run may do, supposing that no other run is doing its work.
    pub(super) fn next_step(&self, seen: &Seen, now: BootTime) -> Next {
        let latest = self.latest(seen, now);
        let newest_token = latest.as_ref().map_or(0, |found| found.stored.token);
        let mut state = self.state();
        let has_gap = state.reads.has_gap;
        let watch = &mut state.watch;
        watch.newest_token = newest_token;
        watch.has_newer_run = seen.statements.iter().any(|statement| statement.token > newest_token);
        let latest = match latest {
            Some(Found { stored, marker, .. }) if stored.end == Some(End::Succeeded) => {
                if watch.began.is_some_and(|(since, _)| marker.age <= now.since(since) + watch.lateness) {
                    return Next::Refuse(Refusal::Done(marker));
                }
                // The slot's marker has expired or was deleted before this run came, so it starts afresh.
                None
            }
            latest => latest,
        };
        let is_broken = |token: u64| seen.breaks.iter().any(|marker| marker.key == token.to_string());
        let last = latest.as_ref().map(|Found { stored, marker, .. }| {
            let end = if is_broken(stored.token) { End::Broken } else { stored.end.unwrap_or(End::Vanished) };
            (stored.count, end, marker.age)
        });
        let count = last.map_or(Count::FIRST, |(count, end, _)| count.after(end));
        let is_unchanged = *watch.newest_at_first.get_or_insert(newest_token) == newest_token;
        let has_seen_a_run = watch.began.is_some() && (!is_unchanged || watch.watched.is_some());
        let is_exempt = watch.always_tries && !has_seen_a_run;
        if seen.is_superseded && !(is_exempt && watch.looks <= 1) {
            return Next::Refuse(Refusal::GaveUp(GiveUp::Superseded));
        }
        // A holder that has stored no attempt, such as an older version.
        let uncounted = watch.watched.filter(|token| *token > newest_token);
        if uncounted.is_some_and(is_broken) {
            return Next::Refuse(Refusal::GaveUp(GiveUp::Broken));
        }
        if uncounted.is_some() && has_gap {
            return Next::Refuse(Refusal::GaveUp(GiveUp::Unverified));
        }
        let is_unended = latest.is_some_and(|found| found.stored.end.is_none());
        let marker_may_come = is_unended || uncounted.is_some();
        if let Some(until) = watch.late_marker_until.filter(|until| marker_may_come && now < *until) {
            return Next::NotBefore(until);
        }
        let limits = self.settings.recovery.filter(|_| !is_exempt);
        let Some(((last_count, end, age), recovery)) = last.zip(limits) else {
            return Next::Start(count);
        };
        match last_count.next_delay(end, &recovery) {
            Ok(delay) if age < delay => Next::NotBefore(now.after(delay - age)),
            Ok(_) => Next::Start(count),
            Err(why) if is_unended && end == End::Vanished => Next::GiveUpOnVanished(why),
            Err(why) => Next::Refuse(Refusal::GaveUp(why)),
        }
    }
}

/// Returns the holder of a lock. A store without a clock also shows one whose lease has expired.
fn live_holder(lock: &Snapshot, client: &Leasehold) -> Option<Holder> {
    lock.holders
        .iter()
        .filter(|entry| !entry.has_expired())
        .find_map(|entry| Holder::of(entry, client.owner()))
}
