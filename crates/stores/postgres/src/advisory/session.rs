//! A session-level advisory lock: one connection, one lock, and a task that monitors the session.

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Op, Result, StoreErrorKind, StoreUrl};
use leasehold_sql::{Connection as _, Database as _, Failure, Statement};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::conn::PostgresLink;
use crate::database::Postgres;

/// The interval between session health checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout of a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Applied once the session is known to be dedicated, so that a dead client keeps neither the lock nor its
/// place in the queue. The server ends a session that is idle for longer than [`CHECK_INTERVAL`] plus twice [`CHECK_TIMEOUT`],
/// and checks the connection during a lock wait. Settings that the server lacks are skipped.
const SETTINGS: &str = "SELECT set_config(name, value, false) FROM pg_settings
    JOIN (VALUES ('idle_session_timeout', '15s'), ('client_connection_check_interval', '1s')) AS ours (name, value)
    USING (name)";
const LOCK: &str = "SELECT pg_advisory_lock(hashtextextended(?, 0))::text";
const TRY_LOCK: &str = "SELECT pg_try_advisory_lock(hashtextextended(?, 0))::int::bigint";
const UNLOCK: &str = "SELECT pg_advisory_unlock(hashtextextended(?, 0))::int::bigint";
/// How many rounds of pooler detection a connection must pass.
const POOLER_CHECK_ROUNDS: usize = 3;

/// A session-level PostgreSQL advisory lock. See [`advisory`](crate::advisory) for how it differs from a
/// lease.
///
/// It is held until it is [released](Self::release) or dropped, or until the [session ends](Self::lost). It
/// never reconnects, because another client may have the lock by then.
///
/// It uses one server connection while it is held or waited for, and briefly a second one. It needs a running
/// tokio runtime.
///
/// ```no_run
/// # async fn work() {}
/// # async fn example() -> leasehold_core::Result<()> {
/// use leasehold_core::LockName;
/// use leasehold_postgres::advisory::SessionLock;
///
/// let url = "postgres://me@db-1/app".parse()?;
/// let lock = SessionLock::lock(&url, &LockName::parse("rebuild")?).await?;
/// tokio::select! {
///     () = work() => lock.release().await?,
///     why = lock.lost() => return Err(why),
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct SessionLock {
    name: LockName,
    label: String,
    /// Dropping this sender requests the release.
    release_signal: Option<oneshot::Sender<()>>,
    /// The task that owns the connection. The connection closes when it ends.
    monitor: JoinHandle<Result<(), Failure>>,
    lost: watch::Receiver<Option<Failure>>,
}

impl SessionLock {
    /// Acquires the lock, waiting without a timeout.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable or aborts the wait, or if it is behind a pooler in
    /// transaction mode.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe. The connection is closed, and a lock that is granted to it later is released within about
    /// a second.
    pub async fn lock(url: &StoreUrl, name: &LockName) -> Result<Self> {
        let mut session = Session::open(url, name).await?;
        let query = Statement::new(&LOCK.into(), vec![name.as_str().into()]);
        let locked = session.conn.run(&[query]).await;
        locked.map_err(|failure| to_error(failure, Op::Claim, name, &session.label))?;
        Ok(Self::start(session, name))
    }

    /// Acquires the lock if it is free. Returns `None` otherwise.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    ///
    /// # Cancel safety
    ///
    /// As [`lock`](Self::lock).
    pub async fn try_lock(url: &StoreUrl, name: &LockName) -> Result<Option<Self>> {
        let mut session = Session::open(url, name).await?;
        let query = Statement::new(&TRY_LOCK.into(), vec![name.as_str().into()]);
        let taken = query_int(&mut session.conn, query).await;
        let taken = taken.map_err(|failure| to_error(failure, Op::Claim, name, &session.label))?;
        Ok((taken == 1).then(|| Self::start(session, name)))
    }

    fn start(session: Session, name: &LockName) -> Self {
        let label = session.label.clone();
        let (release_signal, release_requested) = oneshot::channel();
        let (lost_sender, lost) = watch::channel(None);
        let unlock = Statement::new(&UNLOCK.into(), vec![name.as_str().into()]);
        let monitor = tokio::spawn(async move {
            let ended = monitor_session(session, release_requested, unlock).await;
            if let Err(failure) = &ended {
                lost_sender.send_replace(Some(failure.clone()));
            }
            ended
        });
        Self { name: name.clone(), label, release_signal: Some(release_signal), monitor, lost }
    }

    /// Waits until the lock is lost, and returns the reason: the session ended, or the server did not respond
    /// for a few seconds. Another client may hold the lock by then.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn lost(&self) -> Error {
        let mut lost = self.lost.clone();
        let why = lost.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        let why =
            why.unwrap_or_else(|| Failure::disconnected("the runtime that monitored the session has ended"));
        to_error(why, Op::Check, &self.name, &self.label)
    }

    /// Releases the lock and waits until another client can acquire it. Dropping also releases it, but does
    /// not wait.
    ///
    /// # Errors
    ///
    /// Returns an error if the lock was already lost.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe. The connection is closed, which also releases the lock.
    pub async fn release(mut self) -> Result<()> {
        drop(self.release_signal.take());
        let ended = (&mut self.monitor).await;
        let ended = ended.unwrap_or_else(|_| {
            Err(Failure::disconnected("the runtime that monitored the session has ended"))
        });
        ended.map_err(|failure| to_error(failure, Op::Release, &self.name, &self.label))
    }
}

impl Drop for SessionLock {
    fn drop(&mut self) {
        self.monitor.abort();
    }
}

fn to_error(failure: Failure, op: Op, name: &LockName, label: &str) -> Error {
    failure.into_error(op, Some(name), label)
}

/// A connection with a dedicated server session.
struct Session {
    conn: PostgresLink,
    /// The process id of the session's backend.
    backend: i64,
    label: String,
}

impl Session {
    async fn open(url: &StoreUrl, name: &LockName) -> Result<Self> {
        let postgres = Postgres::from_url(url)?;
        let opened = async {
            let mut conn = postgres.connect().await?;
            let mut other = postgres.connect().await?;
            let backend = dedicated_backend(&mut conn, &mut other).await?;
            // Ignore errors: some platforms cannot check the client's connection, and reject that setting.
            let _ = conn.run(&[Statement::from(SETTINGS)]).await;
            Ok((conn, backend))
        };
        let opened = tokio::time::timeout(postgres.connect_timeout(), opened).await;
        let opened = opened.unwrap_or_else(|_| Err(Failure::disconnected("the server does not respond")));
        let (conn, backend) =
            opened.map_err(|failure| to_error(failure, Op::Claim, name, postgres.label()))?;
        Ok(Self { conn, backend, label: postgres.label().to_owned() })
    }
}

/// Returns the backend's process id, after checking that it serves only this connection.
///
/// This detects both kinds of transaction pooler. One that reuses the most recently freed backend gives
/// `other` the backend that just served `conn`. A round-robin pooler gives `conn` different backends for
/// consecutive queries.
async fn dedicated_backend(conn: &mut PostgresLink, other: &mut PostgresLink) -> Result<i64, Failure> {
    let mine = backend(conn).await?;
    let theirs = backend(other).await?;
    for _ in 0..POOLER_CHECK_ROUNDS {
        let before = [backend(conn).await?, backend(conn).await?];
        other.run(&[Statement::from("BEGIN")]).await?;
        let other_during = backend(other).await?;
        let after = backend(conn).await?;
        other.run(&[Statement::from("COMMIT")]).await?;
        if mine == theirs || before != [mine; 2] || after != mine || other_during != theirs {
            return Err(pooler_error());
        }
    }
    Ok(mine)
}

fn pooler_error() -> Failure {
    let message = "cannot use a session lock behind a pooler in transaction mode: other clients would \
                   share the session";
    Failure::new(StoreErrorKind::Protocol, message).code(Code::UNSUPPORTED).help(
        "connect directly to the server, or set the pooler to session mode; leases work behind any pooler",
    )
}

/// Monitors a session that holds the lock, until the lock is released or the session ends.
async fn monitor_session(
    session: Session,
    mut release_requested: oneshot::Receiver<()>,
    unlock: Statement,
) -> Result<(), Failure> {
    let Session { mut conn, backend: held_by, label: _ } = session;
    loop {
        tokio::select! {
            _ = &mut release_requested => {
                return match query_int(&mut conn, unlock).await? {
                    1 => Ok(()),
                    _ => Err(Failure::disconnected("the session no longer held the lock")),
                };
            }
            () = conn.closed() => return Err(Failure::disconnected("the session has ended")),
            () = tokio::time::sleep(CHECK_INTERVAL) => {
                let query = tokio::time::timeout(CHECK_TIMEOUT, backend(&mut conn)).await;
                let now = query.unwrap_or_else(|_| Err(Failure::disconnected("the server does not respond")))?;
                if now != held_by {
                    return Err(pooler_error());
                }
            }
        }
    }
}

async fn backend(conn: &mut PostgresLink) -> Result<i64, Failure> {
    query_int(conn, Statement::from("SELECT pg_backend_pid()::bigint")).await
}

async fn query_int(conn: &mut PostgresLink, query: Statement) -> Result<i64, Failure> {
    conn.query_row(query).await?.int()
}
