//! The `Store` implementation: sends jobs to the worker thread and waits for changes.

use std::fmt;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, BatchState, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Code, Cursor, Doctor, Error,
    Expiry, Fencing, Ledger, LockModeSupport, LockName, Moment, Op, Owner, Queue, Queueing, Reach, Readiness,
    Rejection, Release, ReleaseMode, Renew, Renewal, Result, Snapshot, State, Store, StoreErrorKind,
    StoreUrl, Subscription, SuspectedLoss, TokenSource, WaiterRegistry, WaiterTag, Wake, Watch,
};
use tokio::task::JoinHandle;

use crate::config::Settings;
use crate::db::{Db, How, View};
use crate::fail::{self, Fail};
use crate::file::Identity;
use crate::notice::{Commits, Ends};
use crate::replaced::FileWatch;
use crate::retry::Gone;
use crate::round::Round;
use crate::schema::Schema;
use crate::shared::Step;
use crate::thread::Worker;
use crate::time::HostTime;
use crate::wake::receive;

/// Maximum renewals per transaction. More would block other processes for too long.
const MOST_AT_ONCE: usize = 128;
/// The page size of `list`.
const PAGE: usize = 1000;

/// A store that keeps locks in a SQLite file, for the processes of one host. Clones share one connection.
///
/// See the [crate] documentation for guarantees and limitations.
#[derive(Clone)]
pub struct SqliteStore(Arc<Shared>, Ties);

/// Whether a client's leases end with its process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ties {
    /// Leases end when the process exits or the TTL expires.
    Life,
    /// Leases outlive the process.
    None,
}

struct Shared {
    worker: Worker,
    time: HostTime,
    waits: Arc<WaiterRegistry>,
    /// The task that reads the notification socket. It runs on the runtime of the first wait.
    receiver: Mutex<Option<JoinHandle<()>>>,
    settings: Settings,
    files: FileWatch,
    label: String,
    created: bool,
    /// The process that opened the store. A forked child must not use the connection.
    pid: u32,
}

impl SqliteStore {
    /// Opens the database at a `sqlite:` URL with the system clock, creating the file if needed.
    ///
    /// Blocks for a few file operations: some milliseconds if the file is created, and up to 5 s if another
    /// process keeps writing to it.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is unusable or the group does not exist, or if the file belongs to
    /// another program or machine, has an incompatible newer schema, is on a network file system or is
    /// corrupt. Such a file is never modified.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), with the given clock.
    ///
    /// All processes that use a file must agree on the time, so use a clock other than the system's only in
    /// tests.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        Self::open_as(url, clock, Schema::PRESENT)
    }

    pub(crate) fn open_as(url: &StoreUrl, clock: Clock, schema: Schema) -> Result<Self> {
        let settings = Settings::parse(url)?;
        let label = format!("sqlite:{}", settings.path.display());
        let waits = Arc::new(WaiterRegistry::default());
        let opened = HostTime::new(clock).and_then(|time| {
            let (db, created) = Db::open(settings.clone(), schema, time.clone(), waits.clone())?;
            let files = FileWatch::new(db.files);
            Ok((Worker::start(db)?, time, files, created))
        });
        let (worker, time, files, created) =
            opened.map_err(|fail| fail.into_error(Op::Open, None, &label))?;
        let (receiver, pid) = (Mutex::default(), std::process::id());
        let shared = Shared { worker, time, waits, receiver, settings, files, label, created, pid };
        Ok(Self(Arc::new(shared), Ties::Life))
    }

    /// Returns whether opening this store created the file.
    #[must_use]
    pub fn created(&self) -> bool {
        self.0.created
    }

    /// Returns the absolute path of the database file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.settings.path
    }

    /// Returns a handle to the same store whose leases outlive this process. They end only when their TTL
    /// expires or they are released by id.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(self.0.clone(), Ties::None)
    }

    /// Runs a job on the worker thread.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        op: Op,
        name: Option<&LockName>,
        job: impl FnOnce(&mut Db, Gone<'_>) -> fail::Result<T> + Send + 'static,
    ) -> Result<T> {
        let done = match self.owned() {
            Ok(()) => self.0.worker.ask(job).await,
            Err(fork) => Err(fork),
        };
        done.map_err(|fail| fail.into_error(op, name, &self.0.label))
    }

    /// Runs an operation in a transaction shared with concurrent operations.
    async fn share<T: Send + 'static>(&self, op: Op, step: Step<T>) -> Result<T> {
        let name = step.name.clone();
        let done = match self.owned() {
            Ok(()) => self.0.worker.share(step).await,
            Err(fork) => Err(fork),
        };
        done.map_err(|fail| fail.into_error(op, Some(&name), &self.0.label))
    }

    /// Fails in a forked child, which has no worker thread.
    fn owned(&self) -> fail::Result<()> {
        if std::process::id() == self.0.pid {
            return Ok(());
        }
        let message = "this process is a fork of the one that opened the store";
        Err(Fail::new(StoreErrorKind::Unexpected, message)
            .code(Code::FORKED)
            .help("open the store after the fork"))
    }

    /// Starts the notification listener on the current runtime, unless it is already running.
    async fn listen(&self, op: Op, name: &LockName) -> Result<()> {
        if self.hears() {
            return Ok(());
        }
        let socket = self
            .ask(op, Some(name), |db, _| {
                db.lives.mine()?;
                let socket = db.lives.socket().map(|socket| socket.try_clone()).transpose();
                socket.map_err(|error| {
                    Fail::new(
                        StoreErrorKind::Full,
                        format!("cannot duplicate the notification socket: {error}"),
                    )
                })
            })
            .await?;
        let socket = socket.map(tokio::net::UnixDatagram::from_std).transpose().map_err(|error| {
            let fail =
                Fail::new(StoreErrorKind::Unexpected, format!("cannot listen for notifications: {error}"));
            fail.into_error(op, Some(name), &self.0.label)
        })?;
        let Some(socket) = socket else { return Ok(()) };
        let mut receiver = self.0.receiver.lock().unwrap_or_else(PoisonError::into_inner);
        if receiver.as_ref().is_none_or(JoinHandle::is_finished) {
            *receiver = Some(tokio::spawn(receive(self.0.waits.clone(), socket)));
        }
        Ok(())
    }

    /// Returns whether the notification listener is running.
    fn hears(&self) -> bool {
        let receiver = self.0.receiver.lock().unwrap_or_else(PoisonError::into_inner);
        receiver.as_ref().is_some_and(|task| !task.is_finished())
    }
}

#[async_trait]
impl Store for SqliteStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            minting: TokenSource::Counter,
            shares: LockModeSupport::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: Wake::Push,
            closing: true,
            together: true,
            reshaping: true,
            succession: true,
            aftermath: true,
            reach: Reach::Host,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let (asked, ties) = (claim.clone(), self.1);
        let work = move |round: &mut Round<'_>| {
            let life = round.life()?;
            round.step(&asked.name, Some(asked.id), |line, at, counter| {
                let state = line.claim(at, &asked, counter, Some(life.clone()))?;
                tie(line, asked.id, &life, ties);
                Ok(standing(line, asked.id, state, at))
            })
        };
        let how = How::claiming([claim]);
        let step = Step { name: claim.name.clone(), how, lives: true, work: Box::new(work) };
        let standing = self.share(Op::Claim, step).await?;
        standing.map_err(|overruled: Rejection| overruled.into_error(&self.0.label, claim))
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        let (asked, ties) = (claims.to_vec(), self.1);
        let together = self
            .ask(Op::Claim, None, move |db, gone| {
                let life = db.lives.mine()?;
                let done = db.write(How::claiming(&asked), gone, |round| {
                    round.step_all(&asked, |pairs, at, counter| {
                        Ok(match Queue::claim_all(at, pairs, counter, Some(&life))? {
                            BatchState::All(states) => BatchResult::All(
                                pairs
                                    .iter_mut()
                                    .zip(states)
                                    .map(|((line, claim), state)| {
                                        tie(line, claim.id, &life, ties);
                                        standing(line, claim.id, state, at)
                                    })
                                    .collect(),
                            ),
                            BatchState::None { index, state } => {
                                let (line, claim) = &pairs[index];
                                BatchResult::None { index, standing: standing(line, claim.id, state, at) }
                            }
                        })
                    })
                });
                db.tidy_seldom();
                done
            })
            .await?;
        together.map_err(|(index, overruled): (usize, Rejection)| {
            overruled.into_error(&self.0.label, &claims[index])
        })
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        let mut mailbox = None;
        let mut commits = None;
        match watch {
            Watch::Turn(id) | Watch::Hold(id) => {
                mailbox = Some(self.0.waits.begin(WaiterTag::of(id)));
                self.listen(Op::Wait, name).await?;
            }
            Watch::Any(_) => commits = Some(Commits::watch(&self.0.settings.path)),
        }
        let mut ends = Ends::default();
        loop {
            let mark = mailbox.as_ref().map(Subscription::mark);
            let asked = name.clone();
            let (view, dir) = self
                .ask(Op::Wait, Some(name), move |db, gone| {
                    Ok((db.look(&asked, watch, gone)?, db.lives.dir().clone()))
                })
                .await?;
            let View { ruling, lives, alone } = view;
            if alone && commits.is_none() {
                commits = Some(Commits::watch(&self.0.settings.path));
                // Poll again to catch commits made before the watch started.
                continue;
            }
            let until = match ruling {
                Readiness::Ready => return Ok(()),
                Readiness::NotBefore(until) => Some(until),
                Readiness::NotYet => None,
            };
            if ends.watch(&dir, &lives) {
                continue;
            }
            tokio::select! {
                go = async {
                    match (&mut mailbox, mark) {
                        (Some(mailbox), Some(mark)) => mailbox.heard(mark).await,
                        _ => std::future::pending().await,
                    }
                } => if go { return Ok(()) },
                () = async {
                    match &commits {
                        Some(commits) => commits.next().await,
                        None => std::future::pending().await,
                    }
                } => {}
                () = ends.any() => {}
                () = async {
                    match until {
                        Some(until) => self.0.time.sleep_until(until).await,
                        None => std::future::pending().await,
                    }
                } => {}
            }
        }
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let mut answers = Vec::with_capacity(batch.len());
        for part in batch.chunks(MOST_AT_ONCE) {
            let owned = part.to_vec();
            let name = part.first().map(|renew| &renew.claim.name).filter(|_| part.len() == 1);
            let done = self
                .ask(Op::Renew, name, move |db, gone| {
                    let how = How::claiming(owned.iter().map(|renew| &*renew.claim));
                    db.write(how, gone, |round| {
                        let renew = |Renew { claim, tenure, .. }: &Renew| {
                            // Keep the liveness id. The renewing process may be short-lived, like `renew` in
                            // a script.
                            round.step(&claim.name, Some(claim.id), |line, at, _| {
                                line.renew(at, claim.id, tenure)
                            })
                        };
                        owned.iter().map(renew).collect::<fail::Result<Vec<_>>>()
                    })
                })
                .await;
            match done {
                Ok(done) => answers.extend(done.into_iter().map(Ok)),
                // The file is gone, perhaps with its directory, and cannot be recreated. Its leases are lost.
                Err(_) if matches!(Identity::of(self.path()), Ok(None)) => {
                    answers.extend(part.iter().map(|_| Ok(Renewal::Lost)));
                }
                Err(error) => answers.extend(part.iter().map(|renew| Err(about(&error, &renew.claim.name)))),
            }
        }
        answers
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        let asked = name.clone();
        // A cooldown must survive a power cut. A plain release need not.
        let how = How { durable: matches!(leave, ReleaseMode::Closed { .. }), gives: true };
        let work = move |round: &mut Round<'_>| {
            round.step(&asked, Some(id), |line, at, _| line.release(at.boot, id, leave.clone()))
        };
        self.share(Op::Release, Step { name: name.clone(), how, lives: false, work: Box::new(work) }).await
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let (asked, by) = (name.clone(), by.clone());
        self.ask(Op::Release, Some(name), move |db, gone| {
            db.write(How::DURABLE, gone, |round| {
                round.step(&asked, None, |line, _, _| line.end_cooldown(&by))
            })
        })
        .await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let asked = name.clone();
        self.ask(Op::Inspect, Some(name), move |db, gone| {
            db.read(gone, |db, at| Ok(db.line(&asked, at)?.snapshot(at, &asked)))
        })
        .await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let (prefix, after) = (prefix.to_owned(), after.cloned());
        self.ask(Op::List, None, move |db, gone| {
            db.read(gone, |db, at| db.names(&prefix, after.as_ref(), at, PAGE))
        })
        .await
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.ask(Op::Open, None, |db, _| db.lives.anchor().map(Some)).await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.0.files.changed(&self.0.worker, &self.0.time).await;
        // The renewal that follows gives a definite answer at once, so holders need no warning before it.
        SuspectedLoss::Cut
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        let receiver = self.0.receiver.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(receiver) = receiver {
            receiver.abort();
        }
        if std::process::id() != self.0.pid {
            return Ok(());
        }
        self.0.worker.close().await.map_err(|fail| fail.into_error(Op::Close, None, &self.0.label))
    }
}

/// Builds the status of a claim after an operation.
fn standing(line: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: line.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Ties a claim to the liveness of the client that last sent it. A detached claim is tied only while it
/// waits, because notifications are addressed by liveness id.
fn tie(line: &mut Queue, id: ClaimId, life: &Arc<str>, ties: Ties) {
    if let Some(member) = line.members.iter_mut().find(|member| member.id == id) {
        let life = (ties == Ties::Life || member.held.is_none()).then_some(life);
        if member.life.as_ref() != life {
            member.life = life.cloned();
        }
    }
}

/// Copies a batch's error for one lock in the batch.
fn about(error: &Error, name: &LockName) -> Error {
    match error {
        Error::Store(error) => Error::Store(Box::new((**error).clone().about(name))),
        other => other.clone(),
    }
}

impl fmt::Display for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.label)
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore").field("path", &self.0.settings.path).finish_non_exhaustive()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(receiver) = self.receiver.get_mut().unwrap_or_else(PoisonError::into_inner).take() {
            receiver.abort();
        }
    }
}
