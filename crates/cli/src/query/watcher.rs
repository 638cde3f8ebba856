//! Polls the matching locks and reports what has changed, for `watch` and `top`.

use std::collections::{BTreeMap, BTreeSet};

use leasehold::config::{Config, Pattern};
use leasehold::{Clock, Code, Error, Leasehold, LockName, MarkerKind, Record, RecordId, Snapshot};

use crate::context::patterns::{is_name, meet};
use crate::output::format::millis;
use crate::query::events::{Event, Events, What};
use crate::query::ledger::{self, Records, Standing};
use crate::query::{listing, pauses, reservation, view};

/// Maximum number of new records to read per lock and poll. Some stores read them all to find the new ones.
const OF_A_NAME: usize = 100;

/// The locks to watch, and their store.
pub(crate) struct Watch<'a> {
    pub(crate) client: &'a Leasehold,
    pub(crate) config: &'a Config,
    pub(crate) patterns: &'a [Pattern],
    pub(crate) clock: Clock,
}

impl<'a> Watch<'a> {
    pub(crate) fn of(client: &'a Leasehold, config: &'a Config, patterns: &'a [Pattern]) -> Self {
        Self { client, config, patterns, clock: Clock::system() }
    }

    /// Inspects the matching locks in use, the locks requested by name, and those in `known`.
    pub(crate) async fn look(
        &self,
        known: &BTreeSet<String>,
    ) -> leasehold::Result<BTreeMap<String, Snapshot>> {
        let (names, patterns): (Vec<_>, Vec<_>) = self.patterns.iter().cloned().partition(is_name);
        let mut names: BTreeSet<String> = names.iter().map(|name| name.as_str().to_owned()).collect();
        names.extend(known.iter().cloned());
        if !patterns.is_empty() {
            let listed = listing::names(self.client, &patterns, false).await?;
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
                let waiting_for = reservation::waiting_for(watch.client, lock).await;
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
        let standing = Standing { kind: MarkerKind::Pause, name: ledger::pauses(watch.client)? };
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
                    let said = pauses::said(&mark, &watch.clock);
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
                None => ledger::ALL,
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
