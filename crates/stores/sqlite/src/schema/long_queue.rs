//! Queries that read part of a long queue, and let SQLite count the rest.

use std::sync::LazyLock;

use leasehold_core::{BootTime, ClaimId, LockMode, LockName, Queue};
use rusqlite::{Connection, OptionalExtension as _, named_params, params};

use crate::error::Result;
use crate::schema::rows::{self, MEMBER_COLUMNS, SELECT_MEMBERS, unsigned};
use crate::schema::time::to_sql;

/// A queue of up to this many entries is cheaper to read whole.
const MAX_SHORT_QUEUE: u32 = 32;
/// The number of waiters that are read from the front of a long queue.
const FIRST_WAITERS: u32 = 16;

static IS_LONG: LazyLock<String> =
    LazyLock::new(|| format!("SELECT 1 FROM member WHERE name = ? LIMIT 1 OFFSET {MAX_SHORT_QUEUE}"));
static FRONT_END: LazyLock<String> = LazyLock::new(|| {
    format!(
        "SELECT place FROM member WHERE name = ? AND token IS NULL AND until > ? ORDER BY place LIMIT 1 OFFSET {}",
        FIRST_WAITERS - 1
    )
});
static SELECT_ONE: LazyLock<String> =
    LazyLock::new(|| format!("SELECT {} FROM member WHERE name = ? AND id = ? LIMIT 1", *MEMBER_COLUMNS));
static SELECT_SOME: LazyLock<String> = LazyLock::new(|| {
    format!(
        "SELECT {} FROM member
         WHERE name = :name
           AND (place = :own OR place = :before_own OR place = :last OR until <= :now
                OR iif(token IS NULL, place <= :front_end, :front_end IS NOT NULL OR delay > 0 OR at_least > 0))
         ORDER BY place",
        *MEMBER_COLUMNS
    )
});

/// The totals of a queue, including its expired entries.
#[derive(Debug)]
pub(crate) struct Totals {
    pub(crate) entries: usize,
    pub(crate) has_waiters: bool,
    pub(crate) has_upgrades: bool,
    pub(crate) version: u64,
    /// All entries as one share of the lock, unless they exceed its limit.
    pub(crate) share: Option<LockMode>,
    /// The position of the request's own claim.
    pub(crate) own: Option<u64>,
}

/// The entries to read besides those that have expired, and the holders that may leave a cooldown.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) own: Option<u64>,
    pub(crate) before_own: Option<u64>,
    pub(crate) last: u64,
    /// Selects the waiters up to this position, and all holders.
    pub(crate) front_end: Option<u64>,
}

/// One lock's rows, as the request for one claim sees them.
pub(crate) struct LongQueue<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) name: &'a LockName,
    pub(crate) id: ClaimId,
    pub(crate) now: BootTime,
}

/// Loads all holders and waiters of a lock, unless there are many.
pub(crate) fn load_members_if_few(connection: &Connection, name: &LockName) -> Result<Option<Queue>> {
    let mut queue = Queue::default();
    let mut query = connection.prepare_cached(&SELECT_MEMBERS)?;
    let mut found = query.query([name.as_str()])?;
    while let Some(row) = found.next()? {
        // An uncontended lock does not pay for the second query.
        if queue.members.len() == 1 && is_long(connection, name)? {
            return Ok(None);
        }
        rows::push_member(&mut queue, row)?;
    }
    Ok(Some(queue))
}

fn is_long(connection: &Connection, name: &LockName) -> Result<bool> {
    let mut query = connection.prepare_cached(&IS_LONG)?;
    Ok(query.exists([name.as_str()])?)
}

impl LongQueue<'_> {
    pub(crate) fn totals(&self) -> Result<Totals> {
        let mut query = self.connection.prepare_cached(
            "SELECT count(*), count(token), count(wants), max(version), sum(take), min(limits),
                    max(place) FILTER (WHERE id = ?)
             FROM member WHERE name = ?",
        )?;
        let (entries, holders, upgrades, version, taken, limit, own): (
            u32,
            u32,
            u32,
            i64,
            i64,
            u32,
            Option<i64>,
        ) = query.query_row(params![self.id.to_bytes(), self.name.as_str()], |row| row.try_into())?;
        Ok(Totals {
            entries: entries as usize,
            has_waiters: holders < entries,
            has_upgrades: upgrades > 0,
            version: unsigned(version),
            share: u32::try_from(taken).ok().and_then(|taken| LockMode::from_parts(taken, limit).ok()),
            own: own.map(unsigned),
        })
    }

    /// Returns the position of the last of the first few unexpired waiters, unless there are fewer.
    pub(crate) fn front_end(&self) -> Result<Option<u64>> {
        let mut query = self.connection.prepare_cached(&FRONT_END)?;
        let values = params![self.name.as_str(), to_sql(self.now.as_nanos())];
        Ok(query.query_row(values, |row| row.get(0)).optional()?.map(unsigned))
    }

    /// Returns the position of the last unexpired entry of another claim before `position`.
    pub(crate) fn last_before(&self, position: u64) -> Result<Option<u64>> {
        let mut query = self.connection.prepare_cached(
            "SELECT place FROM member WHERE name = ? AND place < ? AND until > ? AND id <> ?
             ORDER BY place DESC LIMIT 1",
        )?;
        let now = to_sql(self.now.as_nanos());
        let values = params![self.name.as_str(), to_sql(position), now, self.id.to_bytes()];
        Ok(query.query_row(values, |row| row.get(0)).optional()?.map(unsigned))
    }

    /// Returns the number of entries before `position`.
    pub(crate) fn count_before(&self, position: u64) -> Result<usize> {
        let mut query =
            self.connection.prepare_cached("SELECT count(*) FROM member WHERE name = ? AND place < ?")?;
        let count: u32 = query.query_row(params![self.name.as_str(), to_sql(position)], |row| row.get(0))?;
        Ok(count as usize)
    }

    /// Loads only the claim's own entry, with the version of its row.
    pub(crate) fn load_own(&self) -> Result<Queue> {
        rows::load_members(self.connection, &SELECT_ONE, params![self.name.as_str(), self.id.to_bytes()])
    }

    pub(crate) fn load_selection(&self, selection: &Selection) -> Result<Queue> {
        let Selection { own, before_own, last, front_end } = *selection;
        let values = named_params! {
            ":name": self.name.as_str(),
            ":own": own.map(to_sql),
            ":before_own": before_own.map(to_sql),
            ":last": to_sql(last),
            ":now": to_sql(self.now.as_nanos()),
            ":front_end": front_end.map(to_sql),
        };
        rows::load_members(self.connection, &SELECT_SOME, values)
    }
}
