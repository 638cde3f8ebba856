//! The worker thread's view of the database: transactions that load a queue, update it and write it back.

use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use leasehold_core::{
    BootTime, Claim, Code, Counter, LockDelay, LockName, Moment, Queue, StoreErrorKind, WaiterRegistry,
};
use rusqlite::Connection;

use crate::config::Settings;
use crate::conn::file::{self, Files, Opened};
use crate::conn::liveness::Lives;
use crate::conn::retry::{Gone, patiently};
use crate::conn::socket::{Letter, sender};
use crate::error::{Fail, Result};
use crate::schema::rows::{self, is_absent};
use crate::schema::time::{HostTime, from_sql, to_sql};
use crate::schema::{HIGH_WATER_AHEAD, Schema};
use crate::state::transaction::Round;

/// The open database and all state of the worker thread.
#[derive(Debug)]
pub(crate) struct Db {
    pub(crate) settings: Settings,
    schema: Schema,
    pub(crate) time: HostTime,
    pub(crate) connection: Connection,
    /// The files that the connection has open. `None` after a failed reopen.
    pub(crate) files: Option<Files>,
    id: String,
    boot: String,
    pub(crate) lives: Lives,
    pub(crate) waits: Arc<WaiterRegistry>,
    pub(crate) sender: UnixDatagram,
    /// Notifications to retry because the receiving socket was full, each with its retry count.
    pub(crate) pending: Vec<(Letter, u32)>,
    /// Write transactions since the last cleanup.
    pub(crate) writes: u32,
    /// When the last cleanup ran.
    pub(crate) tidied: BootTime,
    /// Prevents recursion while dead clients are removed, because removing them detects them again.
    pub(crate) burying: bool,
}

/// Options for a write transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct How {
    /// Whether to sync to disk before responding. Needed for data that must survive a power cut. Plain leases
    /// do not need it, because a power cut ends them all.
    pub(crate) durable: bool,
    /// Whether it releases a lock, and so may use the reserved space when the disk is full.
    pub(crate) gives: bool,
}

impl How {
    pub(crate) const LEASE: Self = Self { durable: false, gives: false };
    pub(crate) const DURABLE: Self = Self { durable: true, gives: false };

    /// Returns the options for writing `claims`. The write is durable if any claim has a lock delay or
    /// `at_least`, because the resulting cooldown must survive a power cut.
    pub(crate) fn claiming<'a>(claims: impl IntoIterator<Item = &'a Claim>) -> Self {
        let leaves = |claim: &Claim| claim.aftermath != LockDelay::NONE;
        Self { durable: claims.into_iter().any(leaves), gives: false }
    }
}

/// The token state, which every transaction reads.
struct Head {
    last: u64,
    high_water: u64,
}

/// The outcome of one attempt at a transaction.
enum Attempt<T> {
    Done(T, Vec<Letter>),
    /// A token exceeded the durable high-water mark, so the transaction was rolled back.
    Above(u64),
}

impl Db {
    /// Opens the database. Also returns whether this call created the file.
    pub(crate) fn open(
        settings: Settings,
        schema: Schema,
        time: HostTime,
        waits: Arc<WaiterRegistry>,
    ) -> Result<(Self, bool)> {
        let Opened { connection, files, id, boot, lives, created } = file::open(&settings, &time, schema)?;
        let sender = sender().map_err(|error| {
            Fail::io(
                "cannot create a socket",
                rustix::io::Errno::from_io_error(&error).unwrap_or(rustix::io::Errno::IO),
            )
        })?;
        let (lives, pending) = (Lives::new(lives), Vec::new());
        let db = Self {
            settings,
            schema,
            time,
            connection,
            files: Some(files),
            id,
            boot,
            lives,
            waits,
            sender,
            pending,
            writes: 0,
            tidied: BootTime::default(),
            burying: false,
        };
        Ok((db, created))
    }

    /// Reopens the database if its files were replaced. Leases that are not in the new file are lost.
    fn follow_path(&mut self) -> Result<()> {
        if leasehold_core::fault!("sqlite_ignores_replaced_file")
            || Some(Files::at(&self.settings.path)?) == self.files
        {
            return Ok(());
        }
        // SQLite shares one `-shm` among a process's connections to a file, so close the old connection
        // first.
        self.connection = Connection::open_in_memory()?;
        self.files = None;
        self.reopen()
    }

    fn reopen(&mut self) -> Result<()> {
        let opened = file::open(&self.settings, &self.time, self.schema)?;
        let Opened { connection, files, id, boot, lives, created: _ } = opened;
        (self.connection, self.files, self.id, self.boot) = (connection, Some(files), id, boot);
        self.lives.move_to(lives, self.time.now());
        Ok(())
    }

    /// Checks the database id, boot id and schema version, and returns the token state.
    fn head(&self) -> Result<Head> {
        let mut query =
            self.connection.prepare_cached("SELECT id, boot, compatible, last, high_water FROM state")?;
        let mut rows = query.query([])?;
        let Some(row) = rows.next()? else {
            return Err(Fail::damaged("the file's metadata row is missing"));
        };
        if row.get_ref(0)?.as_str().ok() != Some(&self.id) {
            return Err(
                Fail::new(StoreErrorKind::Unavailable, "the file was overwritten").code(Code::REPLACED)
            );
        }
        if row.get_ref(1)?.as_str().ok() != Some(&self.boot) {
            return Err(Fail::protocol(Code::OTHER_MACHINE, "another kernel uses the file").help(
                "a SQLite store works on one machine only: use a separate file for each machine or virtual machine",
            ));
        }
        self.schema.check(row.get(2)?)?;
        let number = |number: i64| u64::try_from(number).unwrap_or(0);
        Ok(Head { last: number(row.get(3)?), high_water: number(row.get(4)?) })
    }

    /// Runs `work` in a write transaction, then notifies the affected waiters.
    ///
    /// `work` may run more than once: after the high-water mark was raised, the file was reopened, or disk
    /// space was freed.
    pub(crate) fn write<T>(
        &mut self,
        how: How,
        gone: Gone<'_>,
        mut work: impl FnMut(&mut Round<'_>) -> Result<T>,
    ) -> Result<T> {
        self.follow_path()?;
        self.writes += 1;
        let (mut made_room, mut reopened) = (false, false);
        loop {
            match self.attempt(how.durable, gone, &mut work) {
                Ok(Attempt::Done(answer, letters)) => {
                    self.deliver(letters);
                    self.bury();
                    return Ok(answer);
                }
                Ok(Attempt::Above(last)) => self.raise(last, gone)?,
                Err(fail) if fail.has(Code::REPLACED) && !reopened => {
                    self.reopen()?;
                    reopened = true;
                }
                Err(fail) if fail.is(StoreErrorKind::Full) && !made_room => {
                    if how.gives {
                        self.lives.dir().spend_room();
                    }
                    // After a checkpoint SQLite reuses the WAL from its start, which needs no new space.
                    let _ = self.checkpoint("PASSIVE");
                    made_room = true;
                }
                Err(fail) => return Err(fail),
            }
        }
    }

    fn attempt<T>(
        &self,
        durable: bool,
        gone: Gone<'_>,
        work: &mut impl FnMut(&mut Round<'_>) -> Result<T>,
    ) -> Result<Attempt<T>> {
        if durable {
            self.synchronous("FULL")?;
        }
        let done = self.transact(gone, || {
            let Head { last, high_water } = self.head()?;
            let (counter, letters) = (Counter { last }, Vec::new());
            let Self { connection, time, lives, .. } = self;
            let mut round = Round { connection, time, at: time.moment(), lives, counter, letters };
            let answer = work(&mut round)?;
            let Round { counter, letters, .. } = round;
            if counter.last > high_water {
                return Ok(Err(counter.last));
            }
            if counter.last != last {
                let mut update = connection.prepare_cached("UPDATE state SET last = ?")?;
                update.execute([to_sql(counter.last)])?;
            }
            Ok(Ok((answer, letters)))
        });
        if durable {
            self.synchronous("NORMAL")?;
        }
        Ok(match done? {
            Ok((answer, letters)) => Attempt::Done(answer, letters),
            Err(last) => Attempt::Above(last),
        })
    }

    /// Runs `work` between `BEGIN IMMEDIATE` and `COMMIT`. Rolls back on an outer or inner error.
    fn transact<T, E>(
        &self,
        gone: Gone<'_>,
        work: impl FnOnce() -> Result<Result<T, E>>,
    ) -> Result<Result<T, E>> {
        self.settle()?;
        patiently(gone, || Ok(self.connection.prepare_cached("BEGIN IMMEDIATE")?.execute([])?))?;
        let done = match work() {
            Ok(Ok(answer)) => {
                let committed =
                    self.connection.prepare_cached("COMMIT").and_then(|mut commit| commit.execute([]));
                match committed {
                    Ok(_) => Ok(Ok(answer)),
                    Err(error) => Err(failed_commit(error)),
                }
            }
            undone => undone,
        };
        if done.is_err() || matches!(done, Ok(Err(_))) {
            // If this rollback fails, the next transaction retries it first.
            let _ = self.settle();
        }
        done
    }

    /// Rolls back any transaction that a failure left open. SQLite does this itself for most failures.
    fn settle(&self) -> Result<()> {
        if !self.connection.is_autocommit() {
            self.connection.execute_batch("ROLLBACK")?;
        }
        Ok(())
    }

    fn synchronous(&self, level: &str) -> Result<()> {
        Ok(self.connection.pragma_update(None, "synchronous", level)?)
    }

    /// Durably raises the high-water mark. This must happen before a token above the old mark is issued.
    fn raise(&self, last: u64, gone: Gone<'_>) -> Result<()> {
        let mark = to_sql(last.saturating_add(HIGH_WATER_AHEAD));
        self.synchronous("FULL")?;
        let raised = self.transact(gone, || {
            let mut raise =
                self.connection.prepare_cached("UPDATE state SET high_water = max(high_water, ?)")?;
            raise.execute([mark])?;
            Ok(Ok::<_, ()>(()))
        });
        self.synchronous("NORMAL")?;
        raised.map(drop)
    }

    /// Runs `work` on a consistent snapshot of the database.
    pub(crate) fn read<T>(
        &mut self,
        gone: Gone<'_>,
        mut work: impl FnMut(&Self, Moment) -> Result<T>,
    ) -> Result<T> {
        self.follow_path()?;
        match self.view(gone, &mut work) {
            Err(fail) if fail.has(Code::REPLACED) => {
                self.reopen()?;
                self.view(gone, &mut work)
            }
            done => done,
        }
    }

    fn view<T>(&self, gone: Gone<'_>, work: &mut impl FnMut(&Self, Moment) -> Result<T>) -> Result<T> {
        patiently(gone, || {
            self.settle()?;
            self.connection.prepare_cached("BEGIN")?.execute([])?;
            let read = self.head().and_then(|_| work(self, self.time.moment()));
            // Nothing was written, so there is nothing to roll back.
            self.connection.prepare_cached("COMMIT")?.execute([])?;
            read
        })
    }

    /// Returns the current queue of a lock without its expired or dead entries. Writes nothing.
    pub(crate) fn line(&self, name: &LockName, at: Moment) -> Result<Queue> {
        Ok(self.line_and_news(name, at)?.0)
    }

    /// Like `line`, but also returns whether a holder's death started a cooldown that is not yet stored.
    pub(crate) fn line_and_news(&self, name: &LockName, at: Moment) -> Result<(Queue, bool)> {
        let mut line = rows::load(&self.connection, name, None)?;
        if is_absent(&line) {
            // Every grant advances `last`, so a queue that filled and emptied again still looks changed.
            line.version = self.head()?.last;
        }
        let begins = self.lives.sweep(&mut line, at.boot);
        Ok((line, begins))
    }

    /// Closes the database. The liveness FIFO stays locked if this client still holds a lease.
    pub(crate) fn close(mut self) -> Result<()> {
        let now = self.time.now();
        if let Some(life) = self.lives.id() {
            let until: Option<i64> = self
                .connection
                .query_row(
                    "SELECT max(until) FROM member WHERE life = ? AND token IS NOT NULL",
                    [&*life],
                    |row| row.get(0),
                )
                // If the query fails, assume that a lease is still held.
                .unwrap_or(Some(i64::MAX));
            self.lives.end(until.map(from_sql).filter(|until| *until > now), now);
        }
        self.shorten_log();
        self.connection.close().map_err(|(_, error)| error.into())
    }
}

fn failed_commit(error: rusqlite::Error) -> Fail {
    let fail = Fail::from(error);
    // If the WAL could not grow or was busy, nothing was committed. After any other failure the commit may
    // have happened.
    if fail.is(StoreErrorKind::Full) || fail.busy { fail } else { fail.unknown() }
}
