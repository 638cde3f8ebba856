//! The requests that concern a lock and one of its markers. They extend the [shortcuts](crate::ops::shortcuts).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, LockName, Marker, MarkerOutcome, UnlessMarked};
use tokio::sync::oneshot;

use super::parts::Parts;
use super::{decode_marker, write};
use crate::conn::database::Database;
use crate::conn::lane::{Lane, MAX_BATCH};
use crate::conn::pipeline::Kind;
use crate::conn::pool::Priority;
use crate::error::{Failure, Recovery, Result};
use crate::ops::Context;
use crate::ops::shortcuts::{Pause, ShortcutState, Statements, granted_status};
use crate::schema::arrays::Plan;
use crate::schema::rows::decode_token;
use crate::schema::statement::{Row, Statement};

/// How long claims are declined after the server has refused a batch of them. Each refusal costs a connection.
const PAUSE: Duration = Duration::from_secs(10);

/// The claims that wait to be sent.
#[derive(Debug)]
pub(crate) struct MarkedClaims<D: Database> {
    context: Arc<Context<D>>,
    lane: Lane<Job>,
    /// It is not that of the shortcuts: a user without the grants for markers keeps those for plain locks.
    pause: Pause,
}

#[derive(Debug)]
struct Job {
    claim: Claim,
    marker: Marker,
    reply: oneshot::Sender<Result<UnlessMarked>>,
}

/// The transaction of a batch. Its first parts read the marker of each claim.
struct Transaction {
    statements: Vec<Statement>,
    /// The index of the plan's first statement.
    first_result: usize,
    plan: Plan,
    /// The parts that return grants.
    grants: Vec<usize>,
}

impl<D: Database> MarkedClaims<D> {
    pub(crate) fn new(context: Arc<Context<D>>) -> Arc<Self> {
        Arc::new(Self { context, lane: Lane::default(), pause: Pause::default() })
    }

    pub(crate) async fn claim(self: &Arc<Self>, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        let client = &self.context.client;
        let is_plain = claim.succeeds.is_none() && claim.proposed.is_none();
        if !is_plain || !self.pause.is_over(client.clock.now()) {
            return Ok(UnlessMarked::Declined);
        }
        let Some(shortcuts) = self.context.usable_shortcuts() else {
            return Ok(UnlessMarked::Declined);
        };
        client.pool.keep_connection(true);
        // These statements write the lock's row and wait for it, even if they grant nothing.
        if let Statements::Single(_) = shortcuts.statements {
            let mut parts = Parts::new(client);
            parts.read_marker(marker.kind, &marker.name, &marker.key);
            parts.push(Statement::new(&client.queries.any_claim, vec![claim.name.as_str().into()]));
            let mut results = client.read_all(parts.all).await?;
            let is_busy = results.pop().is_some_and(|rows| !rows.is_empty());
            match found(results.pop().and_then(|mut rows| rows.pop()), marker)? {
                UnlessMarked::Declined if !is_busy => {}
                found => return Ok(found),
            }
        }
        let (reply, response) = oneshot::channel();
        if self.lane.push(Job { claim: claim.clone(), marker: marker.clone(), reply }) {
            let claims = self.clone();
            tokio::spawn(
                async move { claims.lane.serve(take_batch, |batch| claims.clone().run(batch)).await },
            );
        }
        response.await.unwrap_or_else(|_| Err(Failure::shut_down()))
    }

    async fn run(self: Arc<Self>, mut batch: Vec<Job>) {
        let Some(shortcuts) = &self.context.shortcuts else { return };
        match self.send(shortcuts, &mut batch).await {
            Ok(mut responses) => {
                for Job { claim, marker: _, reply } in batch {
                    let response = match responses.get_mut(&claim.name) {
                        Some(Ok(first @ UnlessMarked::Granted(_))) => {
                            Ok(std::mem::replace(first, UnlessMarked::Declined))
                        }
                        Some(response) => response.clone(),
                        None => Ok(UnlessMarked::Declined),
                    };
                    // A caller that went away releases by id.
                    drop(reply.send(response));
                }
            }
            Err(failure) => batch.into_iter().for_each(|job| drop(job.reply.send(Err(failure.clone())))),
        }
    }

    /// Sends the first claim of each lock, and returns the responses by name. The others share its marker, or are declined.
    async fn send(
        &self,
        shortcuts: &ShortcutState,
        batch: &mut Vec<Job>,
    ) -> Result<BTreeMap<LockName, Result<UnlessMarked>>> {
        let client = &self.context.client;
        self.context.prepare_shortcuts(shortcuts, Priority::Normal).await?;
        let mut conn = client.pool.checkout(Priority::Normal).await?;
        // A caller that gave up during the first connection was told that nothing had been sent.
        batch.retain(|job| !job.reply.is_closed());
        let firsts: BTreeMap<_, _> = batch.iter().rev().map(|job| (&job.claim.name, job)).collect();
        let jobs: Vec<&Job> = firsts.into_values().collect();
        let Some(transaction) = self.transaction(shortcuts, &jobs) else {
            conn.recycle();
            return Ok(BTreeMap::new());
        };
        let result = conn.run_once(&transaction.statements).await;
        conn.recycle();
        let results = match result {
            Ok(results) => results,
            Err(failure) if failure.recovery() == Recovery::Away => return Err(failure.unknown()),
            Err(failure) => {
                if failure.recovery() != Recovery::Again {
                    self.pause.begin(client.clock.now(), PAUSE);
                }
                // A proxy may have failed after the commit.
                return if failure.is_unrecognized() { Err(failure) } else { Ok(BTreeMap::new()) };
            }
        };
        let results = results.into_iter().skip(transaction.first_result);
        let mut results = transaction.plan.split(results).map_err(Failure::unknown)?;
        let mut tokens = HashMap::new();
        for grant in transaction.grants {
            for mut row in std::mem::take(&mut results[grant]) {
                let name = row.text().map_err(Failure::unknown)?;
                tokens.insert(name, row.int().and_then(decode_token).map_err(Failure::unknown)?);
            }
        }
        let markers = results.into_iter().map(|mut rows| rows.pop());
        let respond = |(Job { claim, marker, .. }, row): (&Job, _)| {
            let granted = tokens.get(claim.name.as_str()).map(|token| granted_status(claim, *token));
            (
                claim.name.clone(),
                granted.map_or_else(|| found(row, marker), |it| Ok(UnlessMarked::Granted(it))),
            )
        };
        Ok(jobs.into_iter().zip(markers).map(respond).collect())
    }

    /// Returns the transaction for claims with distinct and sorted names.
    fn transaction(&self, shortcuts: &ShortcutState, jobs: &[&Job]) -> Option<Transaction> {
        let client = &self.context.client;
        let mut parts = Parts::new(client);
        for Job { marker, .. } in jobs {
            parts.read_marker(marker.kind, &marker.name, &marker.key);
        }
        let mut grants = Vec::new();
        match &shortcuts.statements {
            Statements::Batched(queries) => {
                let claims = jobs.iter().map(|job| &job.claim);
                grants.push(parts.push(queries.grant_unless_marked(claims, &jobs.first()?.marker)));
            }
            Statements::Single(queries) => {
                for Job { claim, marker, .. } in jobs {
                    grants.push(parts.push_all(queries.grant_unless_marked(claim, marker)));
                }
            }
        }
        for Job { claim, marker, .. } in jobs {
            parts.reserve_marker(marker, claim.id);
        }
        let (plan, body) = Plan::of(&parts.all);
        let first = body.first()?.text.clone();
        let mut body = client.with_commit(body);
        if let Statements::Single(_) = shortcuts.statements {
            let mut locked = client.lock_name_rows(&jobs.iter().map(|job| &job.claim.name).collect());
            locked.extend(body);
            body = client.pool.database.with_short_lock_waits(locked);
        }
        let mut statements = client.begin();
        statements.extend(body);
        let first_result = statements.iter().position(|it| Arc::ptr_eq(&it.text, &first))?;
        Some(Transaction { statements, first_result, plan, grants })
    }
}

/// Takes the next batch. Its markers differ only in their names.
fn take_batch(backlog: &mut Vec<Job>) -> Vec<Job> {
    backlog.retain(|job| !job.reply.is_closed());
    let Some(first) = backlog.first().map(|job| (job.marker.kind, job.marker.key.clone())) else {
        return Vec::new();
    };
    let mut names = BTreeSet::new();
    let fits = |Job { claim, marker, .. }: &mut Job| {
        let is_alike = marker.kind == first.0 && marker.key == first.1;
        is_alike
            && (names.contains(&claim.name) || names.len() < MAX_BATCH && names.insert(claim.name.clone()))
    };
    backlog.extract_if(.., fits).collect()
}

fn found(row: Option<Row>, wanted: &Marker) -> Result<UnlessMarked> {
    let marker = row.map(|row| decode_marker(row, wanted.kind, &wanted.name)).transpose()?;
    Ok(marker.map_or(UnlessMarked::Declined, |marker| UnlessMarked::Marked(Box::new(marker))))
}

/// What a release does about the tombstone of its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tombstone {
    Written,
    Skipped,
}

pub(crate) async fn mark_and_release<D: Database>(
    context: &Context<D>,
    marker: &Marker,
    id: ClaimId,
    tombstone: Tombstone,
) -> Result<(MarkerOutcome, bool)> {
    let client = &context.client;
    let name = &marker.name;
    let Some(shortcuts) = context.usable_shortcuts() else {
        return Ok((super::put_marker(client, marker).await?, false));
    };
    let mut parts = Parts::new(client);
    let existing = parts.put_marker(marker)?;
    let needs_tombstone = tombstone == Tombstone::Written;
    let released = match &shortcuts.statements {
        Statements::Batched(queries) => parts.push(queries.release_item(name, id, needs_tombstone)),
        Statements::Single(queries) => parts.push_all(queries.release(name, id, needs_tombstone)),
    };
    let mut written = write(client, Kind::Write, slice::from_ref(name), parts.all).await?;
    let outcome = written.outcome(existing, marker).map_err(Failure::unknown)?;
    let Some(mut row) = written.take_row(released) else {
        let is_certain = written.repeated_since.is_none();
        let uncertain = || Failure::disconnected("the reply to the release was lost").unknown();
        return if is_certain { Ok((outcome, false)) } else { Err(uncertain()) };
    };
    let noted = row.text().and_then(|_| context.note_release(shortcuts, name, id, row));
    noted.map(|()| (outcome, true)).map_err(Failure::unknown)
}
