//! `leasehold watch`: prints lock events as they happen, or waits for a condition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold::config::{Config, Pattern, exact};
use leasehold::{BootTime, Clock, Code, Error, Leasehold, LockName, MarkerKind, Record, RecordId, Snapshot};
use serde_json::json;

use crate::args::Global;
use crate::books::{self, Records, Standing};
use crate::events::{Event, Events, What};
use crate::failure::Failure;
use crate::human::millis;
use crate::look::{NOTHING_SHOWN, in_one_store, open_matching};
use crate::look_args::{Until, WatchArgs};
use crate::options::Once;
use crate::talk::{Talk, print, print_on};
use crate::view::{self, State, reserved};
use crate::{exit, hold, list, pause, settings};

/// Minimum interval between polls.
const PAUSE: Duration = Duration::from_millis(100);
/// The interval is this multiple of the last poll's duration, which limits the load on the store.
const TIMES_A_LOOK: u32 = 9;
/// Maximum interval between polls.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Maximum number of new records to read per lock and poll. Some stores read them all to find the new ones.
const OF_A_NAME: usize = 100;

/// Prints events, or waits for the `--until` condition.
pub(crate) async fn watch(args: WatchArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let WatchArgs { patterns, until, timeout } = args;
    let patterns: Result<Vec<_>, _> = patterns.iter().map(|text| Pattern::parse(text)).collect();
    let patterns = patterns?;
    if matches!(until, Some(Until::Done(_)))
        && let Some(pattern) = patterns.iter().find(|pattern| !is_name(pattern))
    {
        let message = format!("--until done= takes names; {:?} is a pattern", pattern.as_str());
        return Err(Failure::usage(Code::VALUE, message).hint("list each lock by name"));
    }
    // Here `--timeout` limits the watch, so do not use it as the store's timeout.
    let config = settings::config(&Global { timeout: None, ..global.clone() })?;
    if until.is_some() && !in_one_store(&config, &patterns)? {
        let failure = Failure::usage(
            Code::VALUE,
            "--until watches one store, but the configuration puts these locks in several",
        );
        return Err(failure.hint("run one watch for each store"));
    }
    let (client, silence) = open_matching(&config, &patterns, talk).await?;
    let mut watch = Watch::of(&client, &config, &patterns, talk);
    watch.end = timeout.map(|timeout| watch.clock.now().after(timeout));
    let done = match &until {
        Some(until) => watch.wait(until, timeout.unwrap_or_default(), global).await,
        None => watch.tell().await,
    };
    hold::close(client, silence, talk).await;
    done.map(|()| exit::OK)
}

pub(crate) fn is_name(pattern: &Pattern) -> bool {
    pattern.prefix() == pattern.as_str()
}

fn failed(error: &Error) -> Failure {
    hold::failure(error, NOTHING_SHOWN, false)
}

/// Keeps a watch running through outages of a store that has responded before.
#[derive(Default)]
struct Outage {
    has_answered: bool,
    /// Why the latest request failed, if it did.
    current: Option<Failure>,
}

impl Outage {
    /// Returns the result, or `None` during an outage. Reports when an outage begins and ends.
    fn check<T>(&mut self, answer: Result<T, Failure>, talk: Talk) -> Result<Option<T>, Failure> {
        match answer {
            Ok(answer) => {
                self.has_answered = true;
                if self.current.take().is_some() {
                    talk.notice("", "the store is responding again");
                }
                Ok(Some(answer))
            }
            Err(failure) if self.has_answered && failure.exit == exit::UNAVAILABLE => {
                if self.current.is_none() {
                    talk.warn(format_args!("{}; still trying, and events may be missed", failure.message));
                }
                self.current = Some(failure);
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Fails if the watch ends during an outage.
    fn finish(self) -> Result<(), Failure> {
        self.current.map_or(Ok(()), Err)
    }
}

/// The settings of a watch.
pub(crate) struct Watch<'a> {
    client: &'a Leasehold,
    config: &'a Config,
    patterns: &'a [Pattern],
    clock: Clock,
    end: Option<BootTime>,
    talk: Talk,
}

impl<'a> Watch<'a> {
    pub(crate) fn of(client: &'a Leasehold, config: &'a Config, patterns: &'a [Pattern], talk: Talk) -> Self {
        Self { client, config, patterns, clock: Clock::system(), end: None, talk }
    }

    /// Waits until the condition holds.
    async fn wait(&self, until: &Until, timeout: Duration, global: &Global) -> Result<(), Failure> {
        let started = self.clock.now();
        let shown: Vec<_> = self.patterns.iter().map(Pattern::as_str).collect();
        let shown = shown.join(" ");
        let mut outage = Outage::default();
        loop {
            let asked = self.clock.now();
            if outage.check(self.is_true(until).await, self.talk)? == Some(true) {
                if self.talk.json {
                    let waited = millis(self.clock.now().since(started));
                    let value =
                        json!({"v": 1, "watched": shown, "until": until.to_string(), "waited_ms": waited});
                    print(&format!("{value}\n"));
                }
                self.talk.tell(format_args!("{shown}: {until}"));
                return Ok(());
            }
            if !self.pause(asked).await {
                outage.finish()?;
                let message = format!("still not {until} after {}: {shown}", exact(timeout));
                let mut failure = Failure::new(Code::TIMED_OUT, exit::TEMPFAIL, message);
                failure.retryable = true;
                let words: Vec<_> =
                    ["list"].into_iter().chain(self.patterns.iter().map(Pattern::as_str)).collect();
                return Err(
                    failure.hint(format!("{}   shows the holders", settings::command(global, &words)))
                );
            }
        }
    }

    async fn is_true(&self, until: &Until) -> Result<bool, Failure> {
        if let Until::Done(period) = until {
            for pattern in self.patterns {
                let name = LockName::parse(pattern.as_str())?;
                let Some(once) = Once::new(Some(period.clone()), None, &self.config.lock(name.as_str()))?
                else {
                    return Ok(false);
                };
                let slot = once.slot(self.clock.wall_micros());
                let look = books::look(self.client, &name, Some(&slot), false).await;
                if look.map_err(|error| failed(&error))?.done.is_none() {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let locks = self.look(&BTreeSet::new()).await.map_err(|error| failed(&error))?;
        let of_host = |lock: &Snapshot, host: &str| lock.holders.iter().any(|entry| entry.owner.host == host);
        Ok(match until {
            // Ignore pauses here: after pausing a lock, a script uses this to wait for its holders to finish.
            Until::Free => locks.values().all(|lock| matches!(State::of(lock), State::Free | State::Expired)),
            Until::Held => locks.values().any(|lock| !lock.holders.is_empty()),
            Until::HeldBy(host) => locks.values().any(|lock| of_host(lock, host)),
            Until::Done(_) => false,
        })
    }

    /// Inspects the matching locks in use, the locks requested by name, and those in `known`.
    async fn look(&self, known: &BTreeSet<String>) -> leasehold::Result<BTreeMap<String, Snapshot>> {
        let (names, patterns): (Vec<_>, Vec<_>) = self.patterns.iter().cloned().partition(is_name);
        let mut names: BTreeSet<String> = names.iter().map(|name| name.as_str().to_owned()).collect();
        names.extend(known.iter().cloned());
        if !patterns.is_empty() {
            let listed = list::names(self.client, &patterns, false).await?;
            names.extend(listed.iter().map(|full| view::typed(self.client, full.as_str()).to_owned()));
        }
        let mut locks = BTreeMap::new();
        for name in names {
            match self.client.inspect(&name).await {
                Ok(snapshot) => drop(locks.insert(name, snapshot)),
                // Foreign data under one name must not hide the other locks.
                Err(error) if error.code() == Code::FOREIGN => {}
                Err(error) => return Err(error),
            }
        }
        Ok(locks)
    }

    /// Sleeps until the next poll. Returns `false` if the watch has timed out.
    async fn pause(&self, asked: BootTime) -> bool {
        let now = self.clock.now();
        let pause = (now.since(asked) * TIMES_A_LOOK).clamp(PAUSE, LONGEST_PAUSE);
        let left = self.end.map_or(pause, |end| end.since(now));
        if left.is_zero() {
            return false;
        }
        tokio::time::sleep(pause.min(left)).await;
        true
    }

    /// Prints events until the timeout or until stdout is closed.
    async fn tell(&self) -> Result<(), Failure> {
        let mut told = Told::default();
        let mut width = self.patterns.iter().map(|pattern| pattern.as_str().len()).max().unwrap_or(0);
        let mut outage = Outage::default();
        loop {
            let asked = self.clock.now();
            let mut text = String::new();
            let events = told.since(self).await.map_err(|error| failed(&error));
            for event in outage.check(events, self.talk)?.unwrap_or_default() {
                width = width.max(event.name.len());
                text.push_str(&if self.talk.json { event.json() } else { event.text(width) });
            }
            if (!text.is_empty() && !print_on(&text)) || !self.pause(asked).await {
                return outage.finish();
            }
        }
    }
}

/// What has been reported so far.
#[derive(Debug, Default)]
pub(crate) struct Told {
    events: Events,
    records: Written,
    /// The active pauses and their creators.
    paused: BTreeMap<String, String>,
}

impl Told {
    /// Returns the events since the last call. The first call reports the current holders and pauses.
    pub(crate) async fn since(&mut self, watch: &Watch<'_>) -> leasehold::Result<Vec<Event>> {
        // Set the record cursor before the first snapshot, so that every run that ends after it is reported.
        if !self.records.began {
            self.records.read(watch).await?;
        }
        let known = self.events.names().map(str::to_owned).collect();
        let locks = watch.look(&known).await?;
        let now = watch.clock.wall_micros();
        for (name, lock) in &locks {
            let token = lock.holders.first().and_then(|holder| holder.token).map(leasehold::Token::get);
            let token = token.filter(|token| self.events.may_be_reserved(name, *token));
            self.events.look(name, &lock.holders, now);
            if let Some(token) = token {
                let waiting_for = reserved::waiting_for(watch.client, lock).await;
                self.events.reservation(name, token, waiting_for.as_deref(), now);
            }
        }
        for (id, record) in self.records.read(watch).await? {
            let name = view::within(watch.client, record.name.as_str());
            if let Some(name) = name.filter(|name| watch.patterns.iter().any(|pattern| pattern.matches(name)))
            {
                self.events.record(name, id, &record, watch.clock.wall_micros());
            }
        }
        self.pauses(watch).await?;
        Ok(self.events.tell(watch.clock.wall_micros()))
    }

    /// Queues events for pauses that began or ended.
    async fn pauses(&mut self, watch: &Watch<'_>) -> leasehold::Result<()> {
        let standing = Standing { kind: MarkerKind::Pause, name: books::pauses(watch.client)? };
        let marks = match watch.client.read_ledger(standing).await {
            Err(Error::Unsupported(_)) => return Ok(()),
            marks => marks?,
        };
        let now = watch.clock.wall_micros();
        let mut standing = BTreeMap::new();
        for mark in marks {
            let touches = Pattern::parse(&mark.key)
                .is_ok_and(|pattern| watch.patterns.iter().any(|watched| meet(watched, &pattern)));
            if touches {
                if !self.paused.contains_key(&mark.key) {
                    let at = now.saturating_sub(millis(mark.age).saturating_mul(1000));
                    let said = pause::said(&mark, &watch.clock);
                    let note = said.strip_prefix("paused ").map(str::to_owned);
                    self.events.add(Event { note, ..Event::new(at, &mark.key, What::Paused, &mark.by) });
                }
                standing.insert(mark.key, mark.by);
            }
        }
        for (key, by) in self.paused.iter().filter(|(key, _)| !standing.contains_key(*key)) {
            self.events.add(Event::new(now, key, What::Resumed, by));
        }
        self.paused = standing;
        Ok(())
    }
}

/// Returns whether some name may match both patterns.
pub(crate) fn meet(one: &Pattern, other: &Pattern) -> bool {
    match (is_name(one), is_name(other)) {
        (_, true) => one.matches(other.as_str()),
        (true, _) => other.matches(one.as_str()),
        _ => one.prefix().starts_with(other.prefix()) || other.prefix().starts_with(one.prefix()),
    }
}

/// A cursor over the history records.
#[derive(Debug, Default)]
struct Written {
    began: bool,
    /// The highest ids read in the last two polls. A database may commit records out of id order, but is
    /// assumed to do so within one poll.
    upto: [RecordId; 2],
    seen: BTreeSet<RecordId>,
}

impl Written {
    /// Returns the records written since the last call, oldest first. The first call only sets the cursor.
    async fn read(&mut self, watch: &Watch<'_>) -> leasehold::Result<Vec<(RecordId, Record)>> {
        let [before, last] = self.upto;
        // If all patterns are plain names, read only their records.
        let names = watch.patterns.iter().map(|pattern| {
            let name = LockName::parse(pattern.as_str()).ok().filter(|_| is_name(pattern))?;
            name.within(watch.client.namespace()).ok()
        });
        let names: Option<Vec<_>> = names.collect();
        let names = names.map_or_else(|| vec![None], |names| names.into_iter().map(Some).collect());
        let mut records = Vec::new();
        for name in names {
            let most = match name {
                _ if !self.began => 1,
                Some(_) => OF_A_NAME,
                None => books::ALL,
            };
            match watch.client.read_ledger(Records { name, after: before, most }).await {
                Ok(found) => records.extend(found),
                Err(Error::Unsupported(_)) => return Ok(Vec::new()),
                Err(error) => return Err(error),
            }
        }
        records.sort_by_key(|(id, _)| *id);
        records.retain(|(id, _)| self.seen.insert(*id));
        let newest = self.seen.last().copied().unwrap_or(last);
        self.upto = [if self.began { last } else { newest }, newest];
        self.began = true;
        self.seen.retain(|id| *id >= last);
        Ok(records)
    }
}
