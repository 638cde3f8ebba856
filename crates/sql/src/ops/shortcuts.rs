//! Runs the most common requests in one round trip, on databases that have statements for them.
//!
//! A request that its statement declines has had no effect, and goes on to a full transaction.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::store_support::claim_status;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Grant, LockName, Notification, Release, ReleaseMode, ServerTime,
    State, Token, WaiterTag,
};
use tokio::sync::OnceCell;

use crate::conn::database::{Connection as _, Database};
use crate::conn::pipeline::Kind;
use crate::conn::pool::{Priority, lock};
use crate::error::{Recovery, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response};
use crate::schema::contact::Offer;
use crate::schema::rows::decode_token;
use crate::schema::shortcuts::{ShortcutQueries, SingleQueries};
use crate::schema::statement::{Row, Statement};
use crate::state::contention::{ContendedLocks, Contention};
use crate::state::status::{MAX_WAITER_POLL, TimedStatus};

/// How long shortcuts are not tried after the server has refused one. Each refusal costs a connection.
const PAUSE: Duration = Duration::from_secs(60);
/// Maximum anchored leases remembered.
const MAX_ANCHORED: usize = 10_000;

#[derive(Debug)]
enum Statements {
    Batched(ShortcutQueries),
    /// They wait for the lock's row, so they serve only a request that is alone.
    Single(SingleQueries),
}

/// The statements, and what decides whether they are tried.
#[derive(Debug)]
pub(crate) struct ShortcutState {
    statements: Statements,
    pub(crate) contended: ContendedLocks,
    /// The anchored leases that a statement has granted. Their releases are never settled, but worth a statement too.
    anchored: Mutex<HashSet<ClaimId>>,
    paused_until: Mutex<BootTime>,
    /// Set once transactions are known to work.
    has_transactions: OnceCell<()>,
}

impl ShortcutState {
    /// Returns `None` if the database has no shortcuts.
    pub(crate) fn new<D: Database>(tables: &str, listener_id: &str) -> Option<Self> {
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
            anchored: Mutex::default(),
            paused_until: Mutex::default(),
            has_transactions: OnceCell::new(),
        })
    }

    /// Returns whether a request is one for [`Context::run_uncontended`].
    pub(crate) fn is_uncontended(&self, request: &Request) -> bool {
        let suits = match request {
            Request::Claim { claim, is_fresh, .. } => {
                // The first attempt of an anchored claim is never fresh. The statement declines any repeat.
                let is_likely_new = *is_fresh || claim.anchored && claim.reshape == 0;
                is_likely_new && claim.succeeds.is_none() && claim.proposed.is_none()
            }
            Request::Release { id, mode, is_settled, .. } => {
                *is_settled || *mode == ReleaseMode::Open && lock(&self.anchored).contains(id)
            }
        };
        suits && self.contended.get(request.name()) == Contention::None
    }

    fn note_grant(&self, claim: &Claim) {
        if claim.anchored {
            let mut anchored = lock(&self.anchored);
            if anchored.len() >= MAX_ANCHORED {
                anchored.clear();
            }
            anchored.insert(claim.id);
        }
    }
}

/// What a statement for a contended lock did.
enum Outcome {
    Done(Response),
    /// It needs a full transaction.
    Declined,
    /// It did nothing, probably because the queue changed after its snapshot.
    Outdated,
}

impl<D: Database> Context<D> {
    /// Returns the shortcuts, if they are worth trying.
    pub(crate) fn usable_shortcuts(&self) -> Option<&ShortcutState> {
        self.shortcuts.as_ref().filter(|it| self.client.clock.now() >= *lock(&it.paused_until))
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
                conn.run(&client.with_commit(client.begin(), Vec::new())).await?;
            }
            conn.recycle();
            Ok(())
        };
        shortcuts.has_transactions.get_or_try_init(|| Box::pin(client.retry(probe))).await.copied()
    }

    /// Runs either claims or releases in one round trip. The names must be distinct, and sorted to avoid deadlocks.
    /// Returns the response to each, or `None` if it was declined.
    pub(crate) async fn run_uncontended(
        &self,
        shortcuts: &ShortcutState,
        requests: &[&Request],
    ) -> Result<Vec<Option<Response>>> {
        let Some(first) = requests.first() else { return Ok(Vec::new()) };
        let each = requests.iter();
        for request in requests.iter().filter(|it| it.as_claim().is_none() && !it.is_settled()) {
            lock(&shortcuts.anchored).remove(&request.id());
        }
        let rows = match (&shortcuts.statements, first) {
            (Statements::Batched(queries), Request::Claim { .. }) => {
                let statement = queries.grant(each.filter_map(|it| it.as_claim()));
                self.send(shortcuts, first.priority(), &[statement], 0).await?
            }
            (Statements::Batched(queries), Request::Release { .. }) => {
                let statement = queries.release(each.map(|it| (it.name(), it.id(), !it.is_settled())));
                self.rows_of(shortcuts, self.client.send(Kind::Release, None, vec![statement]).await?, 0)?
            }
            (Statements::Single(queries), _) if requests.len() == 1 => {
                self.send_single(shortcuts, queries, first).await?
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
                    shortcuts.note_grant(claim);
                    granted(claim, decode_token(row.int()?)?)
                }
                None => self.released(request.id()),
            }))
        };
        requests.iter().map(respond).collect()
    }

    async fn send_single(
        &self,
        shortcuts: &ShortcutState,
        queries: &SingleQueries,
        request: &Request,
    ) -> Result<Vec<Row>> {
        let client = &self.client;
        let mut conn = client.pool.checkout(request.priority()).await?;
        match client.test_if_idle(&mut conn).await {
            Err(failure) if failure.recovery() == Recovery::Again => return Ok(Vec::new()),
            tested => tested?,
        }
        let (mut batch, name) = (client.begin(), request.name());
        batch.extend(client.queries.insert_locks.of_each([name.as_str().into()]));
        batch.extend(match request.as_claim() {
            Some(claim) => queries.grant(claim),
            None => queries.release(name, request.id(), !request.is_settled()),
        });
        let last = batch.last().map(|statement| statement.text.clone());
        let mut batch = client.with_commit(batch, Vec::new());
        if request.as_claim().is_some() {
            batch = client.pool.database.with_short_lock_waits(batch);
        }
        let wanted = batch.iter().position(|statement| Some(&statement.text) == last.as_ref());
        let result = conn.run_once(&batch).await;
        conn.recycle();
        self.rows_of(shortcuts, result, wanted.unwrap_or(batch.len()))
    }

    /// Runs a request for a lock that others want too. Returns `None` if it needs a full transaction.
    pub(crate) async fn run_contended(&self, request: &Request) -> Result<Option<Response>> {
        let Some(shortcuts) = self.usable_shortcuts() else { return Ok(None) };
        let Statements::Batched(queries) = &shortcuts.statements else { return Ok(None) };
        let expected = shortcuts.contended.get(request.name());
        match request {
            Request::Claim { claim, offer: Some(offer), is_fresh: true, .. } => {
                let joined = self.join(shortcuts, queries, claim, *offer).await?;
                if joined.is_some() || expected == Contention::None || !shortcuts.is_uncontended(request) {
                    return Ok(joined);
                }
                // The other claims have gone.
                Ok(self.run_uncontended(shortcuts, &[request]).await?.pop().flatten())
            }
            Request::Release { name, id, mode: ReleaseMode::Open, was_waiting: false, .. }
                if expected == Contention::Handoffs =>
            {
                self.hand_off(shortcuts, queries, name, *id).await
            }
            _ => Ok(None),
        }
    }

    async fn join(
        &self,
        shortcuts: &ShortcutState,
        queries: &ShortcutQueries,
        claim: &Claim,
        offer: Offer,
    ) -> Result<Option<Response>> {
        let decode = |row: Option<Row>| {
            let Some(mut row) = row else { return Ok(Outcome::Declined) };
            let (now, ahead): (u64, u32) = (row.count()?, row.count()?);
            if ahead == 0 {
                shortcuts.contended.set(&claim.name, Contention::None);
                return Ok(Outcome::Declined);
            }
            let (first_end, suits, is_held): (u64, _, _) = (row.count()?, row.int()? != 0, row.int()? != 0);
            shortcuts
                .contended
                .set(&claim.name, if suits { Contention::Handoffs } else { Contention::Mixed });
            let Some(last_token) = row.maybe_int()?.map(i64::unsigned_abs) else {
                return Ok(if is_held && now < first_end { Outcome::Outdated } else { Outcome::Declined });
            };
            let retry_after = Duration::from_micros(first_end.saturating_sub(now));
            let state = State::Waiting { ahead: Some(ahead), retry_after: Some(retry_after) };
            let (status, valid_for) = (status(claim, state, now), retry_after.min(MAX_WAITER_POLL));
            Ok(Outcome::Done(Response::Claimed(Box::new(Ok(TimedStatus::of(status, valid_for, last_token))))))
        };
        let statement = || queries.join(claim, offer);
        self.send_contended(shortcuts, queries, Priority::Normal, &claim.name, statement, decode).await
    }

    async fn hand_off(
        &self,
        shortcuts: &ShortcutState,
        queries: &ShortcutQueries,
        name: &LockName,
        id: ClaimId,
    ) -> Result<Option<Response>> {
        let decode = |row: Option<Row>| {
            let Some(mut row) = row else { return Ok(Outcome::Outdated) };
            if row.int()? == 0 {
                shortcuts.contended.set(name, Contention::None);
            }
            Ok(Outcome::Done(self.released(id)))
        };
        let statement = || queries.hand_off(name, id);
        self.send_contended(shortcuts, queries, Priority::Urgent, name, statement, decode).await
    }

    /// Sends a statement alone, which costs the server much less than a transaction. If another client outdates its
    /// snapshot, sends it again behind the row lock.
    async fn send_contended(
        &self,
        shortcuts: &ShortcutState,
        queries: &ShortcutQueries,
        priority: Priority,
        name: &LockName,
        statement: impl Fn() -> Statement,
        decode: impl Fn(Option<Row>) -> Result<Outcome>,
    ) -> Result<Option<Response>> {
        let mut outcome = decode(self.send(shortcuts, priority, &[statement()], 0).await?.pop())?;
        if matches!(outcome, Outcome::Outdated) && self.usable_shortcuts().is_some() {
            let batch = queries.under_row_lock(name, statement());
            outcome = decode(self.send(shortcuts, priority, &batch, 2).await?.pop())?;
        }
        Ok(match outcome {
            Outcome::Done(response) => Some(response),
            Outcome::Declined | Outcome::Outdated => None,
        })
    }

    /// Ends a wait on a lease that a statement has released. Its listener is this client's.
    fn released(&self, id: ClaimId) -> Response {
        self.watcher.registry.notify(WaiterTag::of(id), Notification::Go);
        Response::Released(Release::Released)
    }

    /// Sends a batch that commits, and returns the rows of one statement. There are none if the server refused it.
    async fn send(
        &self,
        shortcuts: &ShortcutState,
        priority: Priority,
        batch: &[Statement],
        wanted: usize,
    ) -> Result<Vec<Row>> {
        let mut conn = self.client.pool.checkout(priority).await?;
        let result = conn.run_once(batch).await;
        conn.recycle();
        self.rows_of(shortcuts, result, wanted)
    }

    fn rows_of(
        &self,
        shortcuts: &ShortcutState,
        result: Result<Vec<Vec<Row>>>,
        wanted: usize,
    ) -> Result<Vec<Row>> {
        match result {
            Ok(results) => Ok(results.into_iter().nth(wanted).unwrap_or_default()),
            Err(failure) if failure.recovery() == Recovery::Away => Err(failure.unknown()),
            // Conflicts count too: they are frequent if the database's default isolation level is stricter.
            Err(failure) => {
                *lock(&shortcuts.paused_until) = self.client.clock.now().after(PAUSE);
                tracing::debug!(
                    target: "leasehold_sql::pool",
                    why = failure.message(),
                    "the server refused a statement: using full transactions for a while"
                );
                Ok(Vec::new())
            }
        }
    }
}

/// Returns the response to a claim that a statement has granted. Its token is the server's time.
fn granted(claim: &Claim, token: Token) -> Response {
    let grant = Grant { token, tokens: claim.tokens.max(1), ttl: claim.ttl };
    let status = status(claim, State::Granted(grant), token.get());
    let last_token = token.get() + u64::from(grant.tokens - 1);
    Response::Claimed(Box::new(Ok(TimedStatus::of(status, Duration::ZERO, last_token))))
}

fn status(claim: &Claim, state: State, now: u64) -> ClaimStatus {
    ClaimStatus { server_time: Some(ServerTime::from_micros(now)), ..claim_status(claim.id, state) }
}
