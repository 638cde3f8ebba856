//! A session-level advisory lock: one connection, one lock, and a task that monitors the session.

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Op, Result, StoreErrorKind, StoreUrl};
use leasehold_sql::{Connection as _, Database as _, Fail, Statement};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::conn::Link;
use crate::database::Postgres;

/// The interval between session health checks.
const LOOK: Duration = Duration::from_secs(2);
/// The timeout of a health check.
const ANSWER: Duration = Duration::from_secs(5);
/// Applied once the session is known to be dedicated, so that a dead client keeps neither the lock nor its
/// place in the queue. The server ends a session that is idle for longer than [`LOOK`] plus twice [`ANSWER`],
/// and checks the connection during a lock wait. Settings that the server lacks are skipped.
const SETTINGS: &str = "SELECT set_config(name, value, false) FROM pg_settings
    JOIN (VALUES ('idle_session_timeout', '15s'), ('client_connection_check_interval', '1s')) AS ours (name, value)
    USING (name)";
const LOCK: &str = "SELECT pg_advisory_lock(hashtextextended(?, 0))::text";
const TRY_LOCK: &str = "SELECT pg_try_advisory_lock(hashtextextended(?, 0))::int::bigint";
const UNLOCK: &str = "SELECT pg_advisory_unlock(hashtextextended(?, 0))::int::bigint";
/// How many rounds of pooler detection a connection must pass.
const ROUNDS: usize = 3;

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
    end: Option<oneshot::Sender<()>>,
    /// The task that owns the connection. The connection closes when it ends.
    keeper: JoinHandle<Result<(), Fail>>,
    lost: watch::Receiver<Option<Fail>>,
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
        let asked = Statement::new(&LOCK.into(), vec![name.as_str().into()]);
        let locked = session.link.run(&[asked]).await;
        locked.map_err(|fail| told(fail, Op::Claim, name, &session.label))?;
        Ok(Self::begin(session, name))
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
        let asked = Statement::new(&TRY_LOCK.into(), vec![name.as_str().into()]);
        let taken = query_int(&mut session.link, asked).await;
        let taken = taken.map_err(|fail| told(fail, Op::Claim, name, &session.label))?;
        Ok((taken == 1).then(|| Self::begin(session, name)))
    }

    fn begin(session: Session, name: &LockName) -> Self {
        let label = session.label.clone();
        let (end, ending) = oneshot::channel();
        let (losing, lost) = watch::channel(None);
        let unlock = Statement::new(&UNLOCK.into(), vec![name.as_str().into()]);
        let keeper = tokio::spawn(async move {
            let ended = keep(session, ending, unlock).await;
            if let Err(fail) = &ended {
                losing.send_replace(Some(fail.clone()));
            }
            ended
        });
        Self { name: name.clone(), label, end: Some(end), keeper, lost }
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
        let why = why.unwrap_or_else(|| Fail::away("the runtime that monitored the session has ended"));
        told(why, Op::Check, &self.name, &self.label)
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
        drop(self.end.take());
        let ended = (&mut self.keeper).await;
        let ended =
            ended.unwrap_or_else(|_| Err(Fail::away("the runtime that monitored the session has ended")));
        ended.map_err(|fail| told(fail, Op::Release, &self.name, &self.label))
    }
}

impl Drop for SessionLock {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

fn told(fail: Fail, op: Op, name: &LockName, label: &str) -> Error {
    fail.into_error(op, Some(name), label)
}

/// A connection with a dedicated server session.
struct Session {
    link: Link,
    /// The process id of the session's backend.
    backend: i64,
    label: String,
}

impl Session {
    async fn open(url: &StoreUrl, name: &LockName) -> Result<Self> {
        let postgres = Postgres::from_url(url)?;
        let opened = async {
            let (mut link, mut other) = (postgres.connect().await?, postgres.connect().await?);
            let backend = own(&mut link, &mut other).await?;
            // Ignore errors: some platforms cannot check the client's connection, and reject that setting.
            let _ = link.run(&[Statement::from(SETTINGS)]).await;
            Ok((link, backend))
        };
        let opened = tokio::time::timeout(postgres.timeout(), opened).await;
        let opened = opened.unwrap_or_else(|_| Err(Fail::away("the server does not respond")));
        let (link, backend) = opened.map_err(|fail| told(fail, Op::Claim, name, postgres.label()))?;
        Ok(Self { link, backend, label: postgres.label().to_owned() })
    }
}

/// Returns the backend's process id, after checking that it serves only this connection.
///
/// This detects both kinds of transaction pooler. One that reuses the most recently freed backend gives
/// `other` the backend that just served `link`. A round-robin pooler gives `link` different backends for
/// consecutive queries.
async fn own(link: &mut Link, other: &mut Link) -> Result<i64, Fail> {
    let (mine, theirs) = (backend(link).await?, backend(other).await?);
    for _ in 0..ROUNDS {
        let before = [backend(link).await?, backend(link).await?];
        other.run(&[Statement::from("BEGIN")]).await?;
        let (beside, after) = (backend(other).await?, backend(link).await?);
        other.run(&[Statement::from("COMMIT")]).await?;
        if mine == theirs || before != [mine; 2] || after != mine || beside != theirs {
            return Err(lent_by_the_transaction());
        }
    }
    Ok(mine)
}

fn lent_by_the_transaction() -> Fail {
    let message = "cannot use a session lock behind a pooler in transaction mode: other clients would \
                   share the session";
    Fail::new(StoreErrorKind::Protocol, message).code(Code::UNSUPPORTED).help(
        "connect directly to the server, or set the pooler to session mode; leases work behind any pooler",
    )
}

/// Monitors a session that holds the lock, until the lock is released or the session ends.
async fn keep(session: Session, mut ending: oneshot::Receiver<()>, unlock: Statement) -> Result<(), Fail> {
    let Session { mut link, backend: held_by, label: _ } = session;
    loop {
        tokio::select! {
            _ = &mut ending => {
                return match query_int(&mut link, unlock).await? {
                    1 => Ok(()),
                    _ => Err(Fail::away("the session no longer held the lock")),
                };
            }
            () = link.ended() => return Err(Fail::away("the session has ended")),
            () = tokio::time::sleep(LOOK) => {
                let asked = tokio::time::timeout(ANSWER, backend(&mut link)).await;
                let now = asked.unwrap_or_else(|_| Err(Fail::away("the server does not respond")))?;
                if now != held_by {
                    return Err(lent_by_the_transaction());
                }
            }
        }
    }
}

async fn backend(link: &mut Link) -> Result<i64, Fail> {
    query_int(link, Statement::from("SELECT pg_backend_pid()::bigint")).await
}

async fn query_int(link: &mut Link, query: Statement) -> Result<i64, Fail> {
    link.query_row(query).await?.int()
}
