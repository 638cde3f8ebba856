//! The worker thread's view of the database: transactions that load a queue, update it and write it back.

use std::sync::{Arc, LazyLock};

use leasehold_core::{
    Claim, Code, Counter, LockDelay, LockName, Moment, Queue, StoreErrorKind, WaiterRegistry,
};
use rusqlite::Connection;

use crate::config::Settings;
use crate::conn::file::{self, Files, Opened};
use crate::conn::liveness::Liveness;
use crate::conn::retry::{Cancelled, while_busy, while_busy_yielding};
use crate::conn::socket::Message;
use crate::error::{Failure, Result, is_busy};
use crate::schema::columns::columns;
use crate::schema::rows::{self, has_no_rows};
use crate::schema::time::{HostTime, from_sql, to_sql};
use crate::schema::{HIGH_WATER_AHEAD, Schema};
use crate::state::progress::Progress;
use crate::state::transaction::Transaction;
use crate::sys::Sender;
use crate::sys::vfs::{self, LocationLock};

columns!(STATE: StateColumns { id, boot, compatible, last, high_water });

static SELECT_STATE: LazyLock<String> = LazyLock::new(|| format!("SELECT {} FROM state", STATE.sql));

/// The open database and all state of the worker thread.
#[derive(Debug)]
pub(crate) struct Db {
    pub(crate) settings: Settings,
    schema: Schema,
    pub(crate) time: HostTime,
    pub(crate) connection: Connection,
    /// Kept while the connection is closed for a fork. `None` after a failed reopen.
    location: Option<LocationLock>,
    /// The files that the connection has open. `None` after a failed reopen.
    pub(crate) files: Option<Files>,
    id: String,
    boot: String,
    pub(crate) liveness: Liveness,
    pub(crate) registry: Arc<WaiterRegistry>,
    pub(crate) sender: Sender,
    /// Notifications to retry because the receiving socket was full, each with its retry count.
    pub(crate) pending: Vec<(Message, u32)>,
    /// Write transactions since the last cleanup.
    pub(crate) writes: u32,
    /// Prevents recursion while dead clients are removed, because removing them detects them again.
    pub(crate) removing_dead: bool,
    pub(crate) progress: Arc<Progress>,
}

/// Options for a write transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteOptions {
    /// Whether to sync to disk before responding. Needed for data that must survive a power cut. Plain leases
    /// do not need it, because a power cut ends them all.
    pub(crate) durable: bool,
    /// Whether it releases a lock, and so may use the reserved space when the disk is full.
    pub(crate) releases: bool,
    /// Whether it lets other writers go first while the file is busy. Claims do, because every waiter keeps sending them.
    pub(crate) yields: bool,
}

impl WriteOptions {
    pub(crate) const LEASE: Self = Self { durable: false, releases: false, yields: false };
    pub(crate) const CLAIM: Self = Self { yields: true, ..Self::LEASE };
    pub(crate) const RELEASE: Self = Self { releases: true, ..Self::LEASE };
    pub(crate) const DURABLE: Self = Self { durable: true, ..Self::LEASE };

    /// Returns the options for writing the leases of `claims`. The write is durable if any claim has a lock delay or
    /// `at_least`, because the resulting cooldown must survive a power cut.
    pub(crate) fn for_claims<'a>(claims: impl IntoIterator<Item = &'a Claim>) -> Self {
        let has_cooldown = |claim: &Claim| claim.lock_delay != LockDelay::NONE;
        Self { durable: claims.into_iter().any(has_cooldown), ..Self::LEASE }
    }
}

/// The token state, which every transaction reads.
struct Tokens {
    last: u64,
    high_water: u64,
}

/// The outcome of one attempt at a transaction.
enum Attempt<T> {
    Done(T, Vec<Message>),
    /// A token exceeded the durable high-water mark, so the transaction was rolled back.
    AboveHighWater(u64),
    /// The work needs a durable transaction, so this one was rolled back.
    NeedsSync,
}

impl Db {
    /// Opens the database. Also returns whether this call created the file.
    pub(crate) fn open(
        settings: Settings,
        schema: Schema,
        time: HostTime,
        registry: Arc<WaiterRegistry>,
    ) -> Result<(Self, bool)> {
        let Opened { connection, location, files, id, boot, run_dir, created } =
            file::open(&settings, &time, schema)?;
        let sender = Sender::new().map_err(|error| Failure::io("cannot create a socket", error))?;
        let liveness = Liveness::new(run_dir);
        let pending = Vec::new();
        let db = Self {
            settings,
            schema,
            time,
            connection,
            location: Some(location),
            files: Some(files),
            id,
            boot,
            liveness,
            registry,
            sender,
            pending,
            writes: 0,
            removing_dead: false,
            progress: Arc::default(),
        };
        Ok((db, created))
    }

    /// Reopens the database if its files were replaced. Leases that are not in the new file are lost.
    fn reopen_if_replaced(&mut self) -> Result<()> {
        if leasehold_core::fault!("sqlite_ignores_replaced_file")
            || Some(Files::current(&self.settings.path, self.files)?) == self.files
        {
            return Ok(());
        }
        // SQLite's own VFS shares one `-shm` among a process's connections to a file, so close the old
        // connection first.
        self.connection = Connection::open_in_memory()?;
        self.files = None;
        self.reopen()
    }

    /// Runs `work`, during which the process may fork. With SQLite's own VFS, the database is closed meanwhile. If it
    /// cannot be opened again, the next transaction retries that.
    pub(crate) fn while_forking(&mut self, work: impl FnOnce()) {
        // Avoid reopening: a process that has changed its user may no longer be allowed to.
        if vfs::survives_fork() {
            return work();
        }
        if let Ok(placeholder) = Connection::open_in_memory() {
            self.connection = placeholder;
            self.files = None;
        }
        work();
        let _ = self.reopen_if_replaced();
    }

    fn reopen(&mut self) -> Result<()> {
        let _previous = self.location.take();
        let opened = file::open(&self.settings, &self.time, self.schema)?;
        let Opened { connection, location, files, id, boot, run_dir, created: _ } = opened;
        self.location = Some(location);
        self.connection = connection;
        self.files = Some(files);
        self.id = id;
        self.boot = boot;
        self.liveness.move_to(run_dir, self.time.now());
        Ok(())
    }

    /// Checks the database id, boot id and schema version, and returns the token state.
    fn read_tokens(&self) -> Result<Tokens> {
        let mut query = self.connection.prepare_cached(&SELECT_STATE)?;
        let mut rows = query.query([])?;
        let Some(row) = rows.next()? else {
            return Err(Failure::damaged("the file's metadata row is missing"));
        };
        if row.get_ref(STATE.id)?.as_str().ok() != Some(&self.id) {
            return Err(
                Failure::new(StoreErrorKind::Unavailable, "the file was overwritten").code(Code::REPLACED)
            );
        }
        if row.get_ref(STATE.boot)?.as_str().ok() != Some(&self.boot) {
            return Err(Failure::protocol(Code::OTHER_MACHINE, "another kernel uses the file").help(
                "a SQLite store works on one machine only: use a separate file for each machine or virtual machine",
            ));
        }
        self.schema.check(row.get(STATE.compatible)?)?;
        let number = |number: i64| u64::try_from(number).unwrap_or(0);
        Ok(Tokens { last: number(row.get(STATE.last)?), high_water: number(row.get(STATE.high_water)?) })
    }

    /// Runs `work` in a write transaction, then notifies the affected waiters.
    ///
    /// `work` may run more than once: after it asked for a durable transaction, the high-water mark was raised, the
    /// file was reopened, or disk space was freed.
    pub(crate) fn write<T>(
        &mut self,
        options: WriteOptions,
        cancelled: Cancelled<'_>,
        mut work: impl FnMut(&mut Transaction<'_>) -> Result<T>,
    ) -> Result<T> {
        self.reopen_if_replaced()?;
        self.writes = self.writes.saturating_add(1);
        let mut freed_space = false;
        let mut reopened = false;
        let mut durable = options.durable;
        loop {
            match self.attempt(WriteOptions { durable, ..options }, cancelled, &mut work) {
                Ok(Attempt::Done(result, messages)) => {
                    self.deliver(messages);
                    self.remove_dead_clients();
                    return Ok(result);
                }
                Ok(Attempt::NeedsSync) => durable = true,
                Ok(Attempt::AboveHighWater(last)) => self.raise_high_water(last, cancelled)?,
                Err(failure) if failure.has(Code::REPLACED) && !reopened => {
                    self.reopen()?;
                    reopened = true;
                }
                Err(failure) if failure.kind() == StoreErrorKind::Full && !freed_space => {
                    if options.releases {
                        self.liveness.dir().free_reserve();
                    }
                    // After a checkpoint SQLite reuses the WAL from its start, which needs no new space.
                    let _ = self.checkpoint("PASSIVE");
                    freed_space = true;
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    fn attempt<T>(
        &self,
        WriteOptions { durable, releases: _, yields }: WriteOptions,
        cancelled: Cancelled<'_>,
        work: &mut impl FnMut(&mut Transaction<'_>) -> Result<T>,
    ) -> Result<Attempt<T>> {
        if durable {
            self.synchronous("FULL")?;
        }
        let done = self.transact(yields, cancelled, || {
            let Tokens { last, high_water } = self.read_tokens()?;
            let counter = Counter { last };
            let messages = Vec::new();
            let Self { connection, time, liveness, .. } = self;
            let mut tx = Transaction {
                connection,
                time,
                at: time.moment(),
                liveness,
                counter,
                messages,
                needs_sync: false,
            };
            let result = work(&mut tx)?;
            let Transaction { counter, messages, needs_sync, .. } = tx;
            if needs_sync && !durable {
                return Ok(Err(Attempt::NeedsSync));
            }
            if counter.last > high_water {
                return Ok(Err(Attempt::AboveHighWater(counter.last)));
            }
            if counter.last != last {
                let mut update = connection.prepare_cached("UPDATE state SET last = ?")?;
                update.execute([to_sql(counter.last)])?;
            }
            Ok(Ok((result, messages)))
        });
        if durable {
            self.synchronous("NORMAL")?;
        }
        Ok(match done? {
            Ok((result, messages)) => Attempt::Done(result, messages),
            Err(rolled_back) => rolled_back,
        })
    }

    /// Runs `work` between `BEGIN IMMEDIATE` and `COMMIT`. Rolls back on an outer or inner error.
    fn transact<T, E>(
        &self,
        yields: bool,
        cancelled: Cancelled<'_>,
        work: impl FnOnce() -> Result<Result<T, E>>,
    ) -> Result<Result<T, E>> {
        self.rollback_if_open()?;
        let retry = if yields { while_busy_yielding } else { while_busy };
        retry(cancelled, || {
            let begun = self.connection.prepare_cached("BEGIN IMMEDIATE")?.execute([]);
            self.progress.set_blocked(begun.as_ref().is_err_and(is_busy));
            Ok(begun?)
        })?;
        let done = match work() {
            Ok(Ok(result)) => {
                let committed =
                    self.connection.prepare_cached("COMMIT").and_then(|mut commit| commit.execute([]));
                match committed {
                    Ok(_) => Ok(Ok(result)),
                    Err(error) => Err(failed_commit(error)),
                }
            }
            failed => failed,
        };
        if done.is_err() || matches!(done, Ok(Err(_))) {
            // If this rollback fails, the next transaction retries it first.
            let _ = self.rollback_if_open();
        }
        done
    }

    /// Rolls back any transaction that a failure left open. SQLite does this itself for most failures.
    fn rollback_if_open(&self) -> Result<()> {
        if !self.connection.is_autocommit() {
            self.connection.execute_batch("ROLLBACK")?;
        }
        Ok(())
    }

    fn synchronous(&self, level: &str) -> Result<()> {
        Ok(self.connection.pragma_update(None, "synchronous", level)?)
    }

    /// Durably raises the high-water mark. This must happen before a token above the old mark is issued.
    fn raise_high_water(&self, last: u64, cancelled: Cancelled<'_>) -> Result<()> {
        let mark = to_sql(last.saturating_add(HIGH_WATER_AHEAD));
        self.synchronous("FULL")?;
        let raised = self.transact(false, cancelled, || {
            let mut update =
                self.connection.prepare_cached("UPDATE state SET high_water = max(high_water, ?)")?;
            update.execute([mark])?;
            Ok(Ok::<_, ()>(()))
        });
        self.synchronous("NORMAL")?;
        raised.map(drop)
    }

    /// Runs `work` on a consistent snapshot of the database.
    pub(crate) fn read<T>(
        &mut self,
        cancelled: Cancelled<'_>,
        mut work: impl FnMut(&Self, Moment) -> Result<T>,
    ) -> Result<T> {
        self.reopen_if_replaced()?;
        match self.try_read(cancelled, &mut work) {
            Err(failure) if failure.has(Code::REPLACED) => {
                self.reopen()?;
                self.try_read(cancelled, &mut work)
            }
            done => done,
        }
    }

    fn try_read<T>(
        &self,
        cancelled: Cancelled<'_>,
        work: &mut impl FnMut(&Self, Moment) -> Result<T>,
    ) -> Result<T> {
        while_busy(cancelled, || {
            self.rollback_if_open()?;
            self.connection.prepare_cached("BEGIN")?.execute([])?;
            let read = self.read_tokens().and_then(|_| work(self, self.time.moment()));
            // Nothing was written, so there is nothing to roll back.
            self.connection.prepare_cached("COMMIT")?.execute([])?;
            read
        })
    }

    /// Returns the current queue of a lock without its expired or dead entries. Writes nothing.
    pub(crate) fn read_queue(&self, name: &LockName, at: Moment) -> Result<Queue> {
        let mut queue = rows::load(&self.connection, name, None)?;
        if has_no_rows(&queue) {
            // Every grant advances `last`, so a queue that filled and emptied again still looks changed.
            queue.version = self.read_tokens()?.last;
        }
        self.liveness.sweep(&mut queue, at.boot);
        Ok(queue)
    }

    /// Closes the database. The liveness file stays locked if this client still holds a lease.
    pub(crate) fn close(mut self) -> Result<()> {
        let now = self.time.now();
        if let Some(life) = self.liveness.id() {
            let until: Option<i64> = self
                .connection
                .query_row(
                    "SELECT max(until) FROM member WHERE life = ? AND token IS NOT NULL",
                    [&*life],
                    |row| row.get(0),
                )
                // If the query fails, assume that a lease is still held.
                .unwrap_or(Some(i64::MAX));
            self.liveness.unregister(until.map(from_sql).filter(|until| *until > now), now);
        }
        self.shorten_wal();
        self.connection.close().map_err(|(_, error)| error.into())
    }
}

fn failed_commit(error: rusqlite::Error) -> Failure {
    let failure = Failure::from(error);
    // If the WAL could not grow or was busy, nothing was committed. After any other failure the commit may
    // have happened.
    if failure.kind() == StoreErrorKind::Full || failure.busy { failure } else { failure.unknown() }
}
