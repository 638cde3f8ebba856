//! Runs the most common requests in one round trip, on databases that have statements for them.
//!
//! A request that its statement declines has had no effect, and goes on to a full transaction. So does one that
//! fails with [`Recovery::Again`], which means that it was turned away at the [gate](super::gate).

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::claim_status;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, ClaimStatus, Grant, LockMode, LockName, Notification, QueuePolicy,
    Release, ReleaseMode, ServerTime, State, Token, WaiterTag,
};
use tokio::sync::OnceCell;

use crate::conn::database::{Connection as _, Database};
use crate::conn::pipeline::Kind;
use crate::conn::pool::Priority;
use crate::error::{Recovery, Result};
use crate::ops::Context;
use crate::ops::gate::Passage;
use crate::ops::request::{Request, Response};
use crate::ops::transaction::Role;
use crate::schema::rows::decode_token;
use crate::schema::shortcuts::{BEHIND_ROW_LOCK, ShortcutQueries, SingleQueries};
use crate::schema::statement::{Row, Statement};
use crate::state::contention::{ContendedLocks, Contention};
use crate::state::lease_ids::LeaseIds;
use crate::state::status::{MAX_WAITER_POLL, TimedStatus};

/// How long shortcuts are not tried after the server has refused one. Each refusal costs a connection.
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) enum Statements {
    Batched(ShortcutQueries),
    /// They wait for the lock's row, so they serve only a request that is alone.
    Single(SingleQueries),
}

/// The time after a refusal during which some statements are not tried.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    until: Mutex<BootTime>,
}

impl Pause {
    pub(crate) fn begin(&self, now: BootTime, length: Duration) {
        *self.until.lock().ignore_poison() = now.after(length);
    }

    pub(crate) fn is_over(&self, now: BootTime) -> bool {
        now >= *self.until.lock().ignore_poison()
    }
}

/// The statements, and what decides whether they are tried.
#[derive(Debug)]
pub(crate) struct ShortcutState {
    pub(crate) statements: Statements,
    pub(crate) contended: ContendedLocks,
    /// The leases whose releases are never settled, but worth a statement too: anchored ones that a statement has
    /// granted, and those that were granted after a wait or taken over.
    unsettled: LeaseIds,
    /// The leases that are not exclusive.
    pub(super) shared_leases: LeaseIds,
    pause: Pause,
    /// Set once transactions are known to work.
    has_transactions: OnceCell<()>,
}

impl ShortcutState {
    /// Returns `None` if the database has no shortcuts.
    pub(crate) fn new<D: Database>(tables: &str, listener_id: Option<&str>) -> Option<Self> {
        let statements = match D::SHORTCUTS {
            Some(sql) => Statements::Batched(ShortcutQueries::new(&sql, &D::DIALECT, tables, listener_id)),
            None => Statements::Single(SingleQueries::new(
                &D::SINGLE_SHORTCUTS?,
                &D::DIALECT,
                tables,
                listener_id,
            )),
        };
        Some(Self {
            statements,
            contended: ContendedLocks::default(),
            unsettled: LeaseIds::default(),
            shared_leases: LeaseIds::default(),
            pause: Pause::default(),
            has_transactions: OnceCell::new(),
        })
    }

    /// Returns whether a request is one for [`Context::run_batched`].
    pub(crate) fn suits_batch(&self, request: &Request) -> bool {
        let contention = self.contended.get(request.name());
        match request {
            Request::Claim { claim, kind, is_fresh, role: _ } => {
                // The first attempt of an anchored claim is never fresh. The statement declines any repeat.
                let is_likely_new =
                    *is_fresh || claim.anchored && *kind != ClaimKind::Woken && claim.mode_sequence == 0;
                is_likely_new
                    && claim.succeeds.is_none()
                    && claim.proposed.is_none()
                    && contention == Contention::None
            }
            Request::Release { name: _, id, mode, is_settled, role: _ } => {
                let suits = *is_settled || *mode == ReleaseMode::Open && self.unsettled.contains(*id);
                suits && matches!(contention, Contention::None | Contention::Exclusive)
            }
        }
    }

    /// Remembers which statement the release of a granted claim should try.
    pub(crate) fn note_grant(&self, claim: &Claim, kind: ClaimKind) {
        if kind == ClaimKind::Woken || claim.succeeds.is_some() {
            self.unsettled.insert(claim.id);
        }
        if claim.lock_mode == LockMode::EXCLUSIVE {
            self.shared_leases.remove(claim.id);
        } else {
            self.shared_leases.insert(claim.id);
        }
    }
}

impl<D: Database> Context<D> {
    /// Returns the shortcuts, if they are worth trying.
    pub(crate) fn usable_shortcuts(&self) -> Option<&ShortcutState> {
        self.shortcuts.as_ref().filter(|it| it.pause.is_over(self.client.clock.now()))
    }

    /// Fails unless the tables exist and transactions work. A pooler in statement mode would let a shortcut grant a
    /// lease that cannot be renewed.
    pub(crate) async fn prepare_shortcuts(
        &self,
        shortcuts: &ShortcutState,
        priority: Priority,
    ) -> Result<()> {
        let client = &self.client;
        let probe = || async move {
            let mut conn = client.pool.checkout(priority).await?;
            if conn.connection()?.may_be_pooled() {
                conn.run(&client.with_commit(client.begin())).await?;
            }
            conn.recycle();
            Ok(())
        };
        shortcuts.has_transactions.get_or_try_init(|| Box::pin(client.retry(probe))).await.copied()
    }

    /// Runs either claims or releases in one round trip. The names must be distinct, and sorted to avoid deadlocks.
    /// Returns the response to each, or `None` if it was declined.
    pub(crate) async fn run_batched(
        &self,
        shortcuts: &ShortcutState,
        requests: &[&Request],
    ) -> Result<Vec<Option<Response>>> {
        let Some(first) = requests.first() else { return Ok(Vec::new()) };
        let each = requests.iter();
        for request in requests.iter().filter(|it| it.as_claim().is_none() && !it.is_settled()) {
            shortcuts.unsettled.remove(request.id());
        }
        let rows = match (&shortcuts.statements, first) {
            (Statements::Batched(queries), Request::Claim { .. }) => {
                let statement = queries.grant(each.filter_map(|it| it.as_claim()));
                self.send(shortcuts, None, vec![statement], 0).await?
            }
            (Statements::Batched(queries), Request::Release { .. }) => {
                let statement = queries.release(each.map(|it| (it.name(), it.id(), !it.is_settled())));
                let result = self.client.send(Kind::Release, &[], vec![statement.into()]).await?;
                self.rows_of(shortcuts, None, result, 0)?
            }
            (Statements::Single(queries), _) if requests.len() == 1 => {
                let statements = match first.as_claim() {
                    Some(claim) => queries.grant(claim),
                    None => queries.release(first.name(), first.id(), !first.is_settled()),
                };
                self.send_single(shortcuts, first, statements).await?
            }
            (Statements::Single(_), _) => Vec::new(),
        };
        let mut done = HashMap::with_capacity(requests.len());
        for mut row in rows {
            done.insert(row.text()?, row);
        }
        let respond = |request: &&Request| {
            let Some(mut row) = done.remove(request.name().as_str()) else { return Ok(None) };
            Ok(Some(match request.as_claim() {
                Some(claim) => {
                    if claim.anchored {
                        shortcuts.unsettled.insert(claim.id);
                    }
                    granted(claim, decode_token(row.int()?)?)
                }
                None => {
                    self.note_release(shortcuts, request.name(), request.id(), row)?;
                    Response::Released(Release::Released)
                }
            }))
        };
        requests.iter().map(respond).collect()
    }

    /// Runs [single statements](SingleQueries) behind the lock's row lock, and returns the rows of the last.
    async fn send_single(
        &self,
        shortcuts: &ShortcutState,
        request: &Request,
        statements: Vec<Statement>,
    ) -> Result<Vec<Row>> {
        let client = &self.client;
        let mut conn = client.pool.checkout(request.priority()).await?;
        match client.test_if_idle(&mut conn).await {
            Err(failure) if failure.recovery() == Recovery::Again => return Ok(Vec::new()),
            tested => tested?,
        }
        let passage = self.passage(request);
        let mut batch = client.begin();
        if let Some(passage) = &passage {
            passage.enter(&mut batch);
        }
        batch.extend(client.queries.insert_locks.of_each([request.name().as_str().into()]));
        batch.extend(statements);
        let last = batch.last().map(|statement| statement.text.clone());
        let mut batch = client.with_commit(batch);
        batch.extend(passage.as_ref().and_then(Passage::leave));
        if request.as_claim().is_some() {
            batch = client.pool.database.with_short_lock_waits(batch);
        }
        let wanted = batch.iter().position(|statement| Some(&statement.text) == last.as_ref());
        let result = conn.run_once(&batch).await;
        conn.recycle();
        self.rows_of(shortcuts, passage.as_ref(), result, wanted.unwrap_or(batch.len()))
    }

    /// Runs a request that may wait for its lock's row. Returns `None` if it needs a full transaction.
    pub(crate) async fn run_contended(&self, request: &Request) -> Result<Option<Response>> {
        let Some(shortcuts) = self.usable_shortcuts() else { return Ok(None) };
        if shortcuts.suits_shared(request) {
            return Ok(self.run_shared(shortcuts, &[request]).await?.pop().flatten());
        }
        let Request::Claim { claim, kind, is_fresh, role } = request else { return Ok(None) };
        if !is_plain_waiter(claim) {
            return Ok(None);
        }
        // The next waiter would have to be told of a lease that ends before its next poll.
        if *kind == ClaimKind::Woken && *role == Role::Holder && claim.ttl >= MAX_WAITER_POLL {
            return self.take_turn(shortcuts, request, claim).await;
        }
        match &shortcuts.statements {
            Statements::Batched(queries) if *is_fresh => {
                let expected = shortcuts.contended.get(&claim.name);
                let joined = self.join(shortcuts, queries, request, claim).await?;
                if joined.is_some() || expected == Contention::None || !shortcuts.suits_batch(request) {
                    return Ok(joined);
                }
                // The other claims have gone.
                Ok(self.run_batched(shortcuts, &[request]).await?.pop().flatten())
            }
            Statements::Batched(_) | Statements::Single(_) => Ok(None),
        }
    }

    async fn take_turn(
        &self,
        shortcuts: &ShortcutState,
        request: &Request,
        claim: &Claim,
    ) -> Result<Option<Response>> {
        let mut rows = match &shortcuts.statements {
            Statements::Batched(queries) => {
                self.send(shortcuts, None, queries.take_turn(claim).into(), BEHIND_ROW_LOCK).await?
            }
            Statements::Single(queries) => {
                self.send_single(shortcuts, request, queries.take_turn(claim)).await?
            }
        };
        let Some(mut row) = rows.pop() else { return Ok(None) };
        let _name = row.text()?;
        Ok(Some(granted(claim, decode_token(row.int()?)?)))
    }

    async fn join(
        &self,
        shortcuts: &ShortcutState,
        queries: &ShortcutQueries,
        request: &Request,
        claim: &Claim,
    ) -> Result<Option<Response>> {
        let mut rows =
            self.send(shortcuts, self.passage(request), queries.join(claim).into(), BEHIND_ROW_LOCK).await?;
        let Some(mut row) = rows.pop() else { return Ok(None) };
        let now: u64 = row.count()?;
        let ahead: u32 = row.count()?;
        if ahead == 0 {
            shortcuts.contended.set(&claim.name, Contention::None);
            return Ok(None);
        }
        let first_end: u64 = row.count()?;
        let contention = if row.int()? == 0 { Contention::Mixed } else { Contention::Exclusive };
        shortcuts.contended.set(&claim.name, contention);
        let has_joined = row.int()? != 0;
        let retry_after = Duration::from_micros(first_end.saturating_sub(now));
        let state = State::Waiting { ahead: Some(ahead), retry_after: Some(retry_after) };
        let timed = TimedStatus::of(status(claim, state, now), retry_after.min(MAX_WAITER_POLL));
        Ok(has_joined.then(|| Response::Claimed(Box::new(Ok(timed)))))
    }

    /// Ends this client's waits after a statement has released a lease: on that lease, and for the turn of the next entry,
    /// whose id is the next column of `row`.
    pub(crate) fn note_release(
        &self,
        shortcuts: &ShortcutState,
        name: &LockName,
        id: ClaimId,
        mut row: Row,
    ) -> Result<()> {
        let next = row.maybe_id()?.map(ClaimId::from_bytes);
        let contention = if next.is_some() { Contention::Exclusive } else { Contention::None };
        shortcuts.contended.set(name, contention);
        for id in [id].into_iter().chain(next) {
            self.end_wait(id);
        }
        Ok(())
    }

    /// Ends this client's wait on a claim, if it has one.
    pub(super) fn end_wait(&self, id: ClaimId) {
        self.watcher.registry.notify(WaiterTag::of(id), Notification::Go);
    }

    /// Sends a batch that commits claims, and returns the rows of one statement. There are none if the server refused it.
    async fn send(
        &self,
        shortcuts: &ShortcutState,
        passage: Option<Passage>,
        mut batch: Vec<Statement>,
        mut wanted: usize,
    ) -> Result<Vec<Row>> {
        if let Some(passage) = &passage {
            passage.enter(&mut batch);
            batch.extend(passage.leave());
            wanted += 1;
        }
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        let result = conn.run_once(&batch).await;
        conn.recycle();
        self.rows_of(shortcuts, passage.as_ref(), result, wanted)
    }

    pub(super) fn rows_of(
        &self,
        shortcuts: &ShortcutState,
        passage: Option<&Passage>,
        result: Result<Vec<Vec<Row>>>,
        wanted: usize,
    ) -> Result<Vec<Row>> {
        match result {
            Ok(results) => Ok(results.into_iter().nth(wanted).unwrap_or_default()),
            Err(failure) if failure.recovery() == Recovery::Away => Err(failure.unknown()),
            Err(failure) if passage.is_some_and(|passage| passage.was_turned_away(&failure)) => Err(failure),
            // Conflicts count too: they are frequent if the database's default isolation level is stricter.
            Err(failure) => {
                shortcuts.pause.begin(self.client.clock.now(), PAUSE);
                tracing::debug!(
                    target: "leasehold_sql::pool",
                    why = failure.message(),
                    "the server refused a statement: using full transactions for a while"
                );
                // A proxy may have failed after the commit.
                if failure.is_unrecognized() { Err(failure) } else { Ok(Vec::new()) }
            }
        }
    }
}

/// Returns whether a claim is an exclusive one that may wait, and that neither converts nor takes over a lease.
fn is_plain_waiter(claim: &Claim) -> bool {
    claim.lock_mode == LockMode::EXCLUSIVE
        && claim.queue_policy != QueuePolicy::Now
        && claim.mode_sequence == 0
        && claim.succeeds.is_none()
        && claim.proposed.is_none()
}

/// Returns the status of a claim that a statement has granted. Its token is the server's time.
pub(crate) fn granted_status(claim: &Claim, token: Token) -> ClaimStatus {
    let grant = Grant { token, tokens: claim.tokens.max(1), ttl: claim.ttl };
    status(claim, State::Granted(grant), token.get())
}

pub(super) fn granted(claim: &Claim, token: Token) -> Response {
    Response::Claimed(Box::new(Ok(TimedStatus::of(granted_status(claim, token), Duration::ZERO))))
}

fn status(claim: &Claim, state: State, now: u64) -> ClaimStatus {
    ClaimStatus { server_time: Some(ServerTime::from_micros(now)), ..claim_status(claim.id, state) }
}
