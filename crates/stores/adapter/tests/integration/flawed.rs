//! The example's map with stamps, and with the flaws of real databases.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_adapter::{
    Adapter, Backend, Connection, Document, Key, Page, Profile, Query, Read, Result, Timing, Write, Written,
};
use leasehold_core::{Doctor as _, Health, ServerTime};

use super::map::Map;

#[derive(Clone)]
pub(crate) struct Flawed {
    pub(crate) map: Map,
    pub(crate) profile: Profile,
    pub(crate) flaws: Arc<Mutex<Flaws>>,
    /// The number of connections so far.
    pub(crate) connections: Arc<AtomicU32>,
    /// The number of this one.
    number: u32,
    /// The stamp of each revision.
    stamps: Arc<Mutex<Vec<ServerTime>>>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Flaws {
    pub(crate) delay: Duration,
    /// The further delay of a write, as while it waits for a majority.
    pub(crate) write_delay: Duration,
    /// The connections up to this number never respond.
    pub(crate) dead_connections: u32,
    /// The logins up to this number never end.
    pub(crate) dead_logins: u32,
    pub(crate) login_delay: Duration,
    pub(crate) is_stamp_frozen: bool,
    /// How far the time in a response is ahead.
    pub(crate) date_ahead: Duration,
    /// How many microseconds the server's clock is ahead, in both stamps and responses.
    pub(crate) clock_error: i64,
    pub(crate) ignores_conditions: bool,
    /// How many of the next writes fail, as if another client had been first.
    pub(crate) conflicts: u32,
}

impl Flaws {
    fn on_server(self, time: ServerTime) -> ServerTime {
        ServerTime::from_micros(time.as_micros().saturating_add_signed(self.clock_error))
    }
}

type Version = (u64, ServerTime);

impl Flawed {
    pub(crate) fn new(timing: Timing) -> Self {
        let map = super::database(timing);
        Self {
            profile: map.profile(),
            map,
            flaws: Arc::default(),
            connections: Arc::default(),
            number: 0,
            stamps: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> Adapter<Self> {
        Adapter::with_clock(self.clone(), self.map.clock.clone())
    }

    async fn travel(&self) -> Flaws {
        let flaws = *self.flaws.lock().unwrap();
        if self.number <= flaws.dead_connections {
            std::future::pending::<()>().await;
        }
        if !flaws.delay.is_zero() {
            tokio::time::sleep(flaws.delay).await;
        }
        flaws
    }

    fn stamped(&self, read: Read<u64>, flaws: Flaws) -> Read<Version> {
        let document = read.document.map(|Document { text, version, foreign, refreshed }| {
            let stamp = self.stamps.lock().unwrap()[usize::try_from(version).unwrap() - 1];
            Document { text, version: (version, stamp), foreign, refreshed }
        });
        Read { document, now: flaws.on_server(read.now).after(flaws.date_ahead), may_be_stale: false }
    }
}

impl fmt::Display for Flawed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.map.fmt(f)
    }
}

#[async_trait]
impl Backend for Flawed {
    type Connection = Self;

    fn profile(&self) -> Profile {
        self.profile.clone()
    }

    async fn connect(&self) -> Result<Self> {
        let number = self.connections.fetch_add(1, Ordering::Relaxed) + 1;
        let flaws = *self.flaws.lock().unwrap();
        if number <= flaws.dead_logins {
            std::future::pending::<()>().await;
        }
        if !flaws.login_delay.is_zero() {
            tokio::time::sleep(flaws.login_delay).await;
        }
        Ok(Self { number, ..self.clone() })
    }
}

#[async_trait]
impl Connection for Flawed {
    type Version = Version;

    async fn read(&self, key: &Key, may_be_stale: bool) -> Result<Read<Version>> {
        let flaws = self.travel().await;
        Ok(self.stamped(self.map.read(key, may_be_stale).await?, flaws))
    }

    async fn write(
        &self,
        key: &Key,
        previous: Option<&Version>,
        write: &Write,
    ) -> Result<Option<Written<Version>>> {
        let flaws = self.travel().await;
        if !flaws.write_delay.is_zero() {
            tokio::time::sleep(flaws.write_delay).await;
        }
        if flaws.conflicts > 0 {
            self.flaws.lock().unwrap().conflicts -= 1;
            return Ok(None);
        }
        let current = self.map.read(key, false).await?.document.map(|document| document.version);
        let previous = if flaws.ignores_conditions { current } else { previous.map(|previous| previous.0) };
        let Some(Written { version, now }) = self.map.write(key, previous.as_ref(), write).await? else {
            return Ok(None);
        };
        let now = flaws.on_server(now);
        let mut stamps = self.stamps.lock().unwrap();
        let stamp = stamps.first().copied().filter(|_| flaws.is_stamp_frozen).unwrap_or(now);
        stamps.push(stamp);
        Ok(Some(Written { version: (version, stamp), now: now.after(flaws.date_ahead) }))
    }

    async fn delete(&self, key: &Key, version: &Version) -> Result<bool> {
        self.map.delete(key, &version.0).await
    }

    async fn list(&self, query: &Query) -> Result<Page<Version>> {
        let flaws = self.travel().await;
        let documents = self.map.list(query).await?.documents.into_iter();
        let documents = documents.map(|(name, read)| (name, self.stamped(read, flaws))).collect();
        Ok(Page { documents, next: None })
    }

    async fn refresh(&self, key: &Key, waiter: &str) -> Result<()> {
        self.map.refresh(key, waiter).await
    }

    fn revision(version: &Version) -> Option<u64> {
        Some(version.0)
    }

    fn stamp(version: &Version) -> Option<ServerTime> {
        Some(version.1)
    }
}

#[tokio::test(start_paused = true)]
async fn doctor_fails_a_database_that_ignores_conditions() {
    for (ignores_conditions, health) in [(false, Health::Ok), (true, Health::Failed)] {
        let database = Flawed::new(Timing::StoreClock);
        database.flaws.lock().unwrap().ignores_conditions = ignores_conditions;
        let checks = database.client().checkup().await;
        let check = checks.iter().find(|check| check.name == "conditions").unwrap();
        assert_eq!(check.health, health, "{check:?}");
        assert!(database.map.data.lock().unwrap().documents.is_empty());
    }
}
