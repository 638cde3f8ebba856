//! The `Store` implementation: runs operations as transactions and waits for changes.

use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, BatchState, BootTime, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Cursor, Doctor,
    Error, Expiry, Fencing, Ledger, LockModeSupport, LockName, Moment, Op, Owner, Queue, Queueing, Reach,
    Readiness, Release, ReleaseMode, Renew, Renewal, Result, Snapshot, State, Store, StoreUrl, SuspectedLoss,
    TokenSource, WaiterRegistry, WaiterTag, Wake, Watch,
};
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;

use crate::database::Database;
use crate::fail::{self, Fail};
use crate::hearing::{Hearing, listen};
use crate::lane::{Answer, Lanes, Order};
use crate::names::Known;
use crate::news::LOOKS_ANYWAY;
use crate::places::{Places, Since};
use crate::pool::{Haste, Pool, lock};
use crate::rows::{self, Loaded};
use crate::schema::{Setup, setup};
use crate::shedlock::{Beside, Shedlock};
use crate::step::Asked;
use crate::texts::Texts;

/// Maximum renewals per transaction. More would hold row locks for too long.
const MOST_AT_ONCE: usize = 64;
/// The page size of `list`.
const PAGE: i64 = 1000;
/// The fallback poll interval while notifications work.
const NET: Duration = Duration::from_secs(5);
/// The first waiter's poll interval without notifications. Waiters further back poll less often.
const FIRST_LOOK: Duration = Duration::from_millis(25);
const SELDOM: Duration = Duration::from_millis(500);

/// A store that keeps locks in SQL tables. Clones share one connection pool.
pub struct SqlStore<D: Database>(Arc<Shared<D>>);

/// The state that is dropped with the last clone.
struct Shared<D: Database> {
    core: Arc<Core<D>>,
    /// The listener task. It runs on the runtime of the first wait.
    ear: Mutex<Option<JoinHandle<()>>>,
}

/// The state shared by the store and its listener.
#[derive(Debug)]
pub(crate) struct Core<D: Database> {
    pub(crate) pool: Pool<D>,
    pub(crate) texts: Texts,
    pub(crate) shedlock: Option<Shedlock>,
    pub(crate) prepared: OnceCell<()>,
    pub(crate) waits: Arc<WaiterRegistry>,
    pub(crate) hearing: Hearing,
    pub(crate) places: Places,
    pub(crate) lanes: Lanes,
    /// The listener id, to which other clients address notifications.
    pub(crate) ear: Arc<str>,
    /// Operations since the last cleanup.
    pub(crate) steps: std::sync::atomic::AtomicU32,
    /// When this client last cleaned up.
    pub(crate) tidied: Mutex<BootTime>,
    pub(crate) known: Known,
    pub(crate) clock: Clock,
}

impl<D: Database> SqlStore<D> {
    /// Creates a store for the database at `url`, and reads the files that the URL names. The first operation
    /// connects, and creates the tables if they are missing.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or a file that it names cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), with the given clock. Lease expiry still uses only the server's clock.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        let database = D::from_url(url)?;
        let texts = Texts::new(&D::DIALECT, D::SLOW_LINK, database.tables());
        let shedlock = database.shedlock().map(|table| Shedlock::new(&D::DIALECT.shedlock, &table));
        let ear = u64::from_be_bytes(ClaimId::random()?.to_bytes()[..8].try_into().unwrap_or_default());
        let core = Core {
            pool: Pool::new(Arc::new(database), clock.clone()),
            texts,
            shedlock,
            prepared: OnceCell::new(),
            waits: Arc::default(),
            hearing: Hearing::default(),
            places: Places::default(),
            lanes: Lanes::default(),
            ear: format!("{ear:016x}").into(),
            steps: std::sync::atomic::AtomicU32::new(0),
            tidied: Mutex::default(),
            known: Known::default(),
            clock,
        };
        Ok(Self(Arc::new(Shared { core: Arc::new(core), ear: Mutex::default() })))
    }

    /// Returns the SQL that an administrator runs to prepare the database: the statements that create the
    /// tables, and the grants for the URL's user. Does not connect.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), and if the URL has no user.
    pub fn setup(url: &StoreUrl) -> Result<Setup> {
        let database = D::from_url(url)?;
        Ok(setup(&database, url.user.as_deref().unwrap_or(""))?)
    }

    pub(crate) fn core(&self) -> &Arc<Core<D>> {
        &self.0.core
    }

    pub(crate) fn failed(&self, op: Op, name: Option<&LockName>) -> impl Fn(Fail) -> Error {
        let label = self.core().pool.database.label();
        move |fail| fail.into_error(op, name, label)
    }

    /// Starts the listener on the current runtime, unless it is already running.
    fn hear(&self) {
        let mut ear = lock(&self.0.ear);
        if ear.as_ref().is_none_or(JoinHandle::is_finished) {
            *ear = Some(tokio::spawn(listen(self.0.core.clone())));
        }
    }

    /// Reads a queue without locking or changing it. Also returns whether it has a ShedLock holder, whose
    /// release sends no notification.
    async fn look(&self, name: &LockName) -> fail::Result<(Loaded, bool)> {
        let core = self.core();
        let mut patience = core.patience().await?;
        loop {
            let mut lent = core.pool.lend(Haste::Usual).await?;
            let mut batch = vec![rows::look(&core.texts, name)];
            batch.extend(core.shedlock.iter().map(|table| table.look(name)));
            match lent.run(&batch).await {
                Ok(answers) => {
                    lent.give_back();
                    let mut answers = answers.into_iter();
                    let mut loaded = rows::load(answers.next().unwrap_or_default())?;
                    loaded.beside = Beside::read(answers.next(), name)?;
                    let mut line = loaded.present(loaded.at.boot);
                    let silent = loaded.join(&mut line, loaded.at.boot);
                    loaded.line = line;
                    return Ok((loaded, silent));
                }
                Err(fail) => patience.after(core.explain(fail)).await?,
            }
        }
    }

    async fn wait(&self, name: &LockName, watch: Watch) -> fail::Result<()> {
        let core = self.core();
        let (mut listening, mut since) = match watch {
            Watch::Turn(id) | Watch::Hold(id) => match core.places.since(id) {
                Some(Since { listening, told, stands }) => (Some(listening), Some((told, stands))),
                None => (Some(core.waits.begin(WaiterTag::of(id))), None),
            },
            // An observer is not in the queue, so it gets no notifications.
            Watch::Any(_) => (None, None),
        };
        if listening.is_some() {
            self.hear();
        }
        loop {
            // Skip the first poll if the subscription has been active since before the claim.
            let (told, next) = match since.take().filter(|_| core.hearing.hears()) {
                Some((told, stands)) => (Some(told), stands),
                None => {
                    let told = listening.as_ref().map(leasehold_core::Subscription::mark);
                    let (Loaded { line, at, .. }, silent) = self.look(name).await?;
                    let Some(ends) = ends(&line, watch, at) else { return Ok(()) };
                    let hears = listening.is_some() && core.hearing.hears() && !silent;
                    let pause = ends.min(if hears { NET } else { by_oneself(&line, watch) });
                    (told, core.clock.now().after(pause.max(Duration::from_millis(1))))
                }
            };
            tokio::select! {
                go = async {
                    match (&mut listening, told) {
                        (Some(listening), Some(told)) => listening.heard(told).await,
                        _ => std::future::pending().await,
                    }
                } => if go {
                    if let Watch::Turn(id) = watch {
                        // The waiter can be granted now. Skip the refresh fast path, which would leave the
                        // lock idle for an extra transaction.
                        core.places.forget(id);
                    }
                    return Ok(());
                },
                () = core.clock.sleep_until(next) => {}
            }
        }
    }

    async fn state(&self, claim: &Claim, allowance: Duration) -> fail::Result<Result<ClaimStatus>> {
        let core = self.core();
        let since = core.hears_since(claim);
        let done = match core.still_waits(claim, allowance).await? {
            Some(stands) => Ok(stands),
            None => {
                let Answer::Stands(done) = core.clone().ask(Order::Claim(claim.clone(), allowance)).await?
                else {
                    return Err(Fail::garbled("wrong response type"));
                };
                core.tidy_seldom().await;
                done
            }
        };
        core.places.note(claim, done.as_ref().ok(), since);
        let label = core.pool.database.label();
        Ok(done.map(|stands| stands.standing).map_err(|overruled| overruled.into_error(label, claim)))
    }

    async fn state_all(&self, claims: &[Claim]) -> fail::Result<Result<BatchResult>> {
        let core = self.core();
        let label = core.pool.database.label();
        let asked: Vec<Asked> = claims.iter().map(|claim| (claim.name.clone(), Some(claim.id))).collect();
        let done = core.step(Haste::Usual, &asked, |lines, at, counter| {
            let mut pairs: Vec<(Queue, &Claim)> = lines.iter().cloned().zip(claims).collect();
            let joint = Queue::claim_all(at, &mut pairs, counter, Some(&core.ear));
            let done = joint.map(|joint| match joint {
                BatchState::All(states) => {
                    let stand = pairs.iter_mut().zip(states).map(|((line, claim), state)| {
                        reach(line, claim.id, &core.ear);
                        standing(line, claim.id, state, at)
                    });
                    BatchResult::All(stand.collect())
                }
                BatchState::None { index, state } => {
                    let (line, claim) = &pairs[index];
                    BatchResult::None { index, standing: standing(line, claim.id, state, at) }
                }
            });
            for (line, (ruled, _)) in lines.iter_mut().zip(pairs) {
                *line = ruled;
            }
            done
        });
        Ok(done.await?.map_err(|(index, overruled)| overruled.into_error(label, &claims[index])))
    }

    async fn renew_some(&self, batch: &[Renew]) -> fail::Result<Vec<Renewal>> {
        let mut names: Vec<&LockName> = batch.iter().map(|renew| &renew.claim.name).collect();
        names.sort_unstable();
        names.dedup();
        let asked: Vec<Asked> = names.iter().map(|name| ((*name).clone(), None)).collect();
        let renewed = self.core().step(Haste::Urgent, &asked, |lines, at, _| {
            let renew = |Renew { claim, tenure, .. }: &Renew| {
                let line = names.binary_search(&&claim.name).ok().and_then(|index| lines.get_mut(index));
                line.map_or(Renewal::Lost, |line| line.renew(at, claim.id, tenure))
            };
            batch.iter().map(renew).collect()
        });
        renewed.await
    }
}

/// Returns how long a response stays valid without a notification, or `None` if the caller should ask again
/// now.
fn ends(line: &Queue, watch: Watch, at: Moment) -> Option<Duration> {
    let most = if matches!(watch, Watch::Turn(_)) { LOOKS_ANYWAY } else { NET };
    match line.rule(at.boot, watch) {
        Readiness::Ready => None,
        Readiness::NotBefore(until) => Some(until.since(at.boot).min(most)),
        Readiness::NotYet => Some(most),
    }
}

/// A claim's status and how long it stays valid.
#[derive(Debug)]
pub(crate) struct Stands {
    pub(crate) standing: ClaimStatus,
    pub(crate) ends: Duration,
}

impl Stands {
    pub(crate) fn new(line: &Queue, id: ClaimId, state: State, at: Moment) -> Self {
        let ends = ends(line, line.watch(id, &state), at).unwrap_or_default();
        Self { standing: standing(line, id, state, at), ends }
    }
}

/// Builds the status of a claim after an operation.
fn standing(line: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: line.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Directs a claim's notifications to the client that last sent it.
pub(crate) fn reach(line: &mut Queue, id: ClaimId, ear: &Arc<str>) {
    if let Some(member) = line.members.iter_mut().find(|member| member.id == id) {
        member.life = Some(ear.clone());
    }
}

/// Returns the poll interval without notifications, with jitter. It grows with the waiter's position in the
/// queue.
fn by_oneself(line: &Queue, watch: Watch) -> Duration {
    let ahead = match watch {
        Watch::Turn(id) => {
            line.members.iter().filter(|member| member.held.is_none()).position(|member| member.id == id)
        }
        Watch::Hold(_) => return SELDOM,
        Watch::Any(_) => None,
    };
    let pause = FIRST_LOOK * u32::try_from(ahead.unwrap_or(0) + 1).unwrap_or(u32::MAX).min(20);
    pause.min(SELDOM).mul_f64(0.75 + fastrand::f64() / 2.0)
}

#[async_trait]
impl<D: Database> Store for SqlStore<D> {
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
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        self.claim_with_allowance(claim, Duration::ZERO).await
    }

    async fn claim_with_allowance(&self, claim: &Claim, allowance: Duration) -> Result<ClaimStatus> {
        self.state(claim, allowance).await.map_err(self.failed(Op::Claim, Some(&claim.name)))?
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if claims.is_empty() {
            return Ok(BatchResult::All(Vec::new()));
        }
        self.capabilities().check_all(claims)?;
        self.state_all(claims).await.map_err(self.failed(Op::Claim, None))?
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        self.wait(name, watch).await.map_err(self.failed(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let mut answers = Vec::with_capacity(batch.len());
        for part in batch.chunks(MOST_AT_ONCE) {
            match self.renew_some(part).await {
                Ok(renewed) => answers.extend(renewed.into_iter().map(Ok)),
                Err(fail) => answers.extend(
                    part.iter()
                        .map(|renew| Err(self.failed(Op::Renew, Some(&renew.claim.name))(fail.clone()))),
                ),
            }
        }
        answers
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        self.core().places.forget(id);
        let released = self.core().clone().ask(Order::Release(name.clone(), id, leave)).await;
        match released.map_err(self.failed(Op::Release, Some(name)))? {
            Answer::Released(released) => Ok(released),
            Answer::Stands(_) => Ok(Release::NotHeld),
        }
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let asked = [(name.clone(), None)];
        let ended = self.core().step(Haste::Usual, &asked, |lines, _, _| {
            lines.first_mut().is_some_and(|line| line.end_cooldown(by))
        });
        ended.await.map_err(self.failed(Op::Release, Some(name)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let looked = self.look(name).await.map_err(self.failed(Op::Inspect, Some(name)))?;
        let (Loaded { line, at, .. }, _) = looked;
        Ok(line.snapshot(at, name))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.core().names(prefix, after, PAGE).await.map_err(self.failed(Op::List, None))
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.core().pool.round_trip.extra_time()
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.core().pool.doubted().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.end();
        self.core().pool.close();
        Ok(())
    }
}

impl<D: Database> Clone for SqlStore<D> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<D: Database> fmt::Display for SqlStore<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.core().pool.database.label())
    }
}

impl<D: Database> fmt::Debug for SqlStore<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlStore")
            .field("database", &self.core().pool.database.label())
            .finish_non_exhaustive()
    }
}

impl<D: Database> Shared<D> {
    fn end(&self) {
        if let Some(ear) = lock(&self.ear).take() {
            ear.abort();
        }
    }
}

impl<D: Database> Drop for Shared<D> {
    fn drop(&mut self) {
        self.end();
    }
}
