//! What a client knows of the store, and the loop that changes a document.

pub(crate) mod conflicts;
mod ledger_copies;
pub(crate) mod observed;
mod turns;
pub(crate) mod view;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::hex_id;
use leasehold_core::{BootTime, ClaimId, Clock, Error, LockName, Op, ServerTime};
use tokio::sync::Semaphore;

use self::conflicts::{Conflicts, Contender, Writer};
use self::ledger_copies::LedgerCopies;
use self::observed::Observations;
use self::turns::Turns;
use crate::backend::{Backend, Connection, Document, Key, Kind, Query, Read, Write};
use crate::clocks::Reading;
use crate::conn::{Lane, Link, MAX_REQUESTS, Timed};
use crate::error::{Failure, Result};
use crate::schema;

/// The most locks whose last write is remembered. Changing another one takes a read.
const MAX_COPIES: usize = 10_000;
/// How long the store's time may be extrapolated. The drift in that time is within the margin of any lease.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(15);

pub(crate) type Version<B> = <<B as Backend>::Connection as Connection>::Version;

/// How far a loaded document can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// It was not read. The time is an estimate that is never early.
    Guess,
    /// A read that may be stale.
    Stale,
    Current,
}

#[derive(Debug)]
pub(crate) struct Loaded<V> {
    pub(crate) document: Option<Document<V>>,
    pub(crate) source: Source,
    /// The store's time.
    pub(crate) now: BootTime,
    /// The client's wall clock when the response arrived, unless the store's clock decides alone.
    own: Option<BootTime>,
    /// The times of the request, on the client's clock.
    pub(crate) sent: BootTime,
    pub(crate) received: BootTime,
}

impl<V> Loaded<V> {
    /// Returns the present time by both clocks, unless the store's decides alone.
    pub(crate) fn reading(&self) -> Option<Reading> {
        self.own.map(|own| Reading { store: self.now, own })
    }

    pub(crate) fn text(&self) -> &str {
        self.document.as_ref().map_or("", |document| &document.text)
    }

    pub(crate) fn refreshed(&self) -> &[(String, ServerTime)] {
        self.document.as_ref().map_or(&[], |document| &document.refreshed)
    }
}

/// What to do with a loaded document. A result stands once a write has succeeded, or a current read has confirmed it.
pub(crate) enum Step<T> {
    Keep(T),
    Write(Write, T),
    /// A write to a lock. The writer decides how long it gives way after a conflict.
    Contend(Contender, Write, T),
    /// Only this waiter's entry has to last longer.
    Refresh(ClaimId, T),
    Delete(T),
    /// Write this, and decide again.
    Prepare(Write),
    /// A guess is not enough to decide.
    Read,
}

/// The result of an update, and the store's time if it took a write.
pub(crate) type Updated<T> = (T, Option<Timed<ServerTime>>);

pub(crate) struct Client<B: Backend> {
    pub(crate) link: Arc<Link<B>>,
    pub(crate) label: String,
    pub(crate) observations: Observations,
    pub(crate) last_record: AtomicU64,
    turns: Turns,
    /// Limits the updates in progress in each lane.
    admissions: [Semaphore; 2],
    /// The same for markers, so that the result of finished work does not wait behind a backlog of claims.
    marker_admissions: Semaphore,
    copies: Mutex<HashMap<Key, Document<Version<B>>>>,
    ledger_copies: LedgerCopies<Version<B>>,
    /// The store's last time, and when the request for it was sent.
    sample: Mutex<Option<(BootTime, BootTime)>>,
    /// Whether the last lock that was read did not exist, as in a program with a name for each order.
    expects_new_names: AtomicBool,
}

impl<B: Backend> Client<B> {
    pub(crate) fn new(backend: B, clock: Clock) -> Self {
        let label = backend.to_string();
        let link = Link::new(backend, clock);
        let admissions = [(); 2].map(|()| Semaphore::new(MAX_REQUESTS));
        Self {
            link,
            label,
            observations: Observations::default(),
            last_record: AtomicU64::new(0),
            turns: Turns::default(),
            admissions,
            marker_admissions: Semaphore::new(MAX_REQUESTS),
            copies: Mutex::default(),
            ledger_copies: LedgerCopies::new(),
            sample: Mutex::default(),
            expects_new_names: AtomicBool::new(false),
        }
    }

    /// Returns the function that completes a failure.
    pub(crate) fn error<'a>(&'a self, op: Op, name: Option<&'a LockName>) -> impl Fn(Failure) -> Error + 'a {
        move |failure| failure.into_error(op, name, &self.label)
    }

    fn loaded(&self, read: Read<Version<B>>, sent: BootTime, received: BootTime) -> Loaded<Version<B>> {
        let source = if read.may_be_stale { Source::Stale } else { Source::Current };
        let now = schema::time(read.now.as_micros());
        Loaded { document: read.document, source, now, own: self.own_time(received), sent, received }
    }

    /// Returns what this host's wall clock showed at a recent time of its boot clock, unless the store's clock decides alone.
    fn own_time(&self, at: BootTime) -> Option<BootTime> {
        let clock = &self.link.clock;
        let is_needed = self.link.profile.timing.is_observed();
        is_needed.then(|| schema::time(clock.wall_micros()).before(clock.now().since(at)))
    }

    pub(crate) async fn read(&self, key: &Key, lane: Lane, may_be_stale: bool) -> Result<Loaded<Version<B>>> {
        let copy = self.ledger_copies.get(key);
        let request = |connection: Arc<B::Connection>| {
            let key = key.clone();
            let copy = copy.clone();
            async move {
                match copy {
                    Some(copy) => connection.read_again(&key, &copy, may_be_stale).await,
                    None => connection.read(&key, may_be_stale).await,
                }
            }
        };
        let Timed { value, sent, received } = self.link.read(lane, request).await?;
        self.ledger_copies.replace(key, value.document.as_ref());
        let mut loaded = self.loaded(value, sent, received);
        *self.sample.lock().ignore_poison() = Some((loaded.now, sent));
        if !may_be_stale {
            loaded.source = Source::Current;
        }
        Ok(loaded)
    }

    /// Returns a page of documents with their names, and the position of the next.
    pub(crate) async fn list(
        &self,
        query: &Query,
    ) -> Result<(Vec<(String, Loaded<Version<B>>)>, Option<String>)> {
        let request = |connection: Arc<B::Connection>| {
            let query = query.clone();
            async move { connection.list(&query).await }
        };
        let Timed { value: page, sent, received } = self.link.read(Lane::Ordinary, request).await?;
        let load =
            |(name, read)| (name, Loaded { source: Source::Stale, ..self.loaded(read, sent, received) });
        let documents = page.documents.into_iter().filter(|(name, _)| name.starts_with(&query.prefix));
        Ok((documents.map(load).collect(), page.next))
    }

    pub(crate) async fn write(
        &self,
        key: &Key,
        lane: Lane,
        previous: Option<Version<B>>,
        write: Write,
    ) -> Result<Option<Loaded<Version<B>>>> {
        let arguments = Arc::new((key.clone(), previous, write));
        let request = |connection: Arc<B::Connection>| {
            let arguments = arguments.clone();
            async move { connection.write(&arguments.0, arguments.1.as_ref(), &arguments.2).await }
        };
        let Timed { value, sent, received } = self.link.write(lane, request).await?;
        let Some(written) = value else { return Ok(None) };
        let document = Document::new(arguments.2.text.clone(), written.version);
        self.ledger_copies.replace(key, Some(&document));
        let loaded = self.loaded(
            Read { document: Some(document), now: written.now, may_be_stale: false },
            sent,
            received,
        );
        *self.sample.lock().ignore_poison() = Some((loaded.now, sent));
        Ok(Some(loaded))
    }

    pub(crate) async fn delete(&self, key: &Key, version: &Version<B>) -> Result<bool> {
        let request = |connection: Arc<B::Connection>| {
            let key = key.clone();
            let version = version.clone();
            async move { connection.delete(&key, &version).await }
        };
        Ok(self.link.write(Lane::Ordinary, request).await?.value)
    }

    async fn refresh(&self, key: &Key, waiter: ClaimId) -> Result<()> {
        let request = |connection: Arc<B::Connection>| {
            let key = key.clone();
            async move { connection.refresh(&key, &hex_id(waiter)).await }
        };
        self.link.write(Lane::Ordinary, request).await.map(drop)
    }

    /// Refreshes a waiter beside this client's update of the same lock. A refresh conflicts with no write, and in turn the
    /// refreshes of a long queue would be ahead of each grant and release.
    ///
    /// `decide` returns a result if a refresh is all that the waiter needs. On `None`, the caller makes an
    /// [update](Self::update), which it also does if no other is in progress.
    pub(crate) async fn refresh_out_of_turn<T>(
        &self,
        key: &Key,
        waiter: ClaimId,
        decide: impl FnOnce(&Loaded<Version<B>>) -> Option<T>,
    ) -> Result<Option<T>> {
        if !self.turns.is_taken(key) {
            return Ok(None);
        }
        let _admission = self.admissions[Lane::Ordinary as usize].acquire().await.ok();
        let loaded = self.read(key, Lane::Ordinary, true).await?;
        let Some(result) = decide(&loaded) else { return Ok(None) };
        self.refresh(key, waiter).await?;
        Ok(Some(result))
    }

    /// Changes a document as `step` decides, and starts over whenever another client has changed it first.
    pub(crate) async fn update<T>(
        &self,
        key: &Key,
        lane: Lane,
        mut step: impl FnMut(&Loaded<Version<B>>) -> Result<Step<T>>,
    ) -> Result<Updated<T>> {
        let mut conflicts = Conflicts::new(lane, self.link.clock.now());
        let _turn = self.turns.take(key).await;
        // In a burst, updates then finish one after another, and the later ones can guess.
        let admissions =
            if key.kind == Kind::Markers { &self.marker_admissions } else { &self.admissions[lane as usize] };
        let mut admission = admissions.acquire().await.ok();
        let mut next = self.guess(key, lane);
        let mut may_be_stale = true;
        let mut is_quiet = true;
        loop {
            let loaded = match next.take() {
                Some(loaded) => loaded,
                None => {
                    let loaded = self.read(key, lane, may_be_stale).await?;
                    if key.kind == Kind::Lock && lane == Lane::Ordinary {
                        self.expects_new_names.store(loaded.document.is_none(), Ordering::Relaxed);
                    }
                    loaded
                }
            };
            let previous = loaded.document.as_ref().map(|document| document.version.clone());
            let step = step(&loaded);
            let contender = if let Ok(Step::Contend(contender, ..)) = step { Some(contender) } else { None };
            let writer = contender.map_or(Writer::Other, |contender| contender.writer);
            let gives_way = conflicts.gives_way(contender, &loaded, self.link.round_trip());
            let (write, result) = match (step, &previous) {
                (Ok(Step::Contend(_, _, result)), _) if gives_way => (None, Some(result)),
                (Ok(Step::Write(write, result) | Step::Contend(_, write, result)), _) => {
                    (Some(write), Some(result))
                }
                (Ok(Step::Refresh(waiter, result)), _) if loaded.source != Source::Guess => {
                    return self.refresh(key, waiter).await.map(|()| (result, None));
                }
                (Ok(Step::Prepare(write)), _) => (Some(write), None),
                (Ok(Step::Delete(result)), Some(version)) => match self.delete(key, version).await? {
                    true => return Ok((result, None)),
                    false => (None, None),
                },
                (Ok(Step::Keep(result) | Step::Delete(result)), _) if loaded.source == Source::Current => {
                    return Ok((result, None));
                }
                (Err(failure), _) if loaded.source == Source::Current => return Err(failure),
                _ => {
                    may_be_stale = loaded.source == Source::Guess;
                    continue;
                }
            };
            let unwritten = if let Some(write) = write {
                self.check_size(key, lane, &loaded, &write)?;
                let is_remembered = key.kind == Kind::Lock
                    && is_quiet
                    && matches!(writer, Writer::Next | Writer::Other)
                    && write.holder != crate::Holder::Foreign;
                match (self.write(key, lane, previous, write).await?, result) {
                    (Some(written), Some(result)) => {
                        let Loaded { document, now, sent, received, .. } = written;
                        document
                            .filter(|_| is_remembered)
                            .into_iter()
                            .for_each(|copy| self.remember(key, copy));
                        let value = ServerTime::from_micros(schema::micros(now));
                        return Ok((result, Some(Timed { value, sent, received })));
                    }
                    (Some(written), None) => {
                        next = Some(written);
                        continue;
                    }
                    (None, result) => result,
                }
            } else {
                result
            };
            // A copy of a lock that others change would only cost a failed write.
            is_quiet = false;
            may_be_stale = !conflicts.needs_current_read(writer);
            if loaded.source == Source::Guess {
                continue;
            }
            let pause = conflicts.pause(writer, loaded.sent, self.link.clock.now());
            if !pause.is_zero() {
                drop(admission.take());
                tokio::time::sleep(pause).await;
            }
            if let Some(result) = unwritten.filter(|_| conflicts.has_given_up(writer, self.link.clock.now()))
            {
                return Ok((result, None));
            }
        }
    }

    fn check_size(&self, key: &Key, lane: Lane, loaded: &Loaded<Version<B>>, write: &Write) -> Result<()> {
        let size = write.text.len();
        let limit = self.link.profile.max_bytes;
        if size <= limit || size <= loaded.text().len() || lane == Lane::Urgent {
            return Ok(());
        }
        let (what, help) = match key.kind {
            Kind::Lock => ("the lock's holders and waiters", "use fewer of them, or shorter notes"),
            Kind::Markers => {
                ("the lock's markers", "keep them for a shorter time, or spread them over several locks")
            }
            Kind::History | Kind::Archive => ("the lock's history", "write shorter records"),
        };
        Err(Failure::too_large(what, size, limit).help(help))
    }

    /// Returns what a lock probably contains, so that it can be changed without a read.
    fn guess(&self, key: &Key, lane: Lane) -> Option<Loaded<Version<B>>> {
        let document = self.copies.lock().ignore_poison().remove(key);
        let local = self.link.clock.now();
        let (time, sent) =
            (*self.sample.lock().ignore_poison()).filter(|(_, sent)| local.since(*sent) <= MAX_SAMPLE_AGE)?;
        let is_new = key.kind == Kind::Lock
            && lane == Lane::Ordinary
            && self.expects_new_names.load(Ordering::Relaxed)
            && !self.observations.has(&key.name);
        let now = schema::time(schema::micros(time.after(local.since(sent))));
        (document.is_some() || is_new).then_some(Loaded {
            document,
            source: Source::Guess,
            now,
            own: self.own_time(local),
            sent: local,
            received: local,
        })
    }

    pub(crate) fn remember(&self, key: &Key, copy: Document<Version<B>>) {
        let mut copies = self.copies.lock().ignore_poison();
        if copies.len() >= MAX_COPIES {
            copies.clear();
        }
        copies.insert(key.clone(), copy);
    }
}
