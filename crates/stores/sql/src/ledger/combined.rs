//! The requests that concern a lock and one of its markers. They extend the [shortcuts](crate::ops::shortcuts).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, LockName, Marker, MarkerOutcome, UnlessMarked};
use tokio::sync::oneshot;

use super::{decode_marker, marker_id, put_statements, write};
use crate::conn::database::Database;
use crate::conn::lane::{Lane, MAX_BATCH};
use crate::conn::pipeline::Kind;
use crate::conn::pool::Priority;
use crate::error::{Failure, Recovery, Result};
use crate::ops::Context;
use crate::ops::shortcuts::{Pause, ShortcutState, Statements, granted_status};
use crate::schema::rows::decode_token;
use crate::schema::statement::{Row, Statement, Value};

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
            let any_claim = Statement::new(&client.queries.any_claim, vec![claim.name.as_str().into()]);
            let mut results = client.read_all(&[self.read(marker), any_claim]).await?;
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
        let Some((statements, granting)) = self.statements(shortcuts, &jobs) else {
            conn.recycle();
            return Ok(BTreeMap::new());
        };
        let result = conn.run_once(&statements).await;
        conn.recycle();
        let results = match result {
            Ok(results) => results,
            Err(failure) if failure.recovery() == Recovery::Away => return Err(failure.unknown()),
            Err(failure) => {
                if failure.recovery() != Recovery::Again {
                    self.pause.begin(client.clock.now(), PAUSE);
                }
                return Ok(BTreeMap::new());
            }
        };
        let mut markers = Vec::new();
        let mut tokens = HashMap::new();
        for (statement, mut rows) in statements.iter().zip(results) {
            if Arc::ptr_eq(&statement.text, &client.queries.read_marker) {
                markers.push(rows.pop());
            } else if Arc::ptr_eq(&statement.text, &granting) {
                for mut row in rows {
                    let name = row.text().map_err(Failure::unknown)?;
                    tokens.insert(name, row.int().and_then(decode_token).map_err(Failure::unknown)?);
                }
            }
        }
        let respond = |(Job { claim, marker, .. }, row): (&Job, _)| {
            let granted = tokens.get(claim.name.as_str()).map(|token| granted_status(claim, *token));
            (
                claim.name.clone(),
                granted.map_or_else(|| found(row, marker), |it| Ok(UnlessMarked::Granted(it))),
            )
        };
        Ok(jobs.into_iter().zip(markers).map(respond).collect())
    }

    /// Returns the transaction for claims with distinct and sorted names, and the text of the statements that return grants.
    fn statements(&self, shortcuts: &ShortcutState, jobs: &[&Job]) -> Option<(Vec<Statement>, Arc<str>)> {
        let client = &self.context.client;
        let mut body = Vec::new();
        let reads = jobs.iter().map(|job| self.read(&job.marker));
        match &shortcuts.statements {
            Statements::Batched(queries) => {
                body.extend(reads);
                body.push(
                    queries.grant_unless_marked(jobs.iter().map(|job| &job.claim), &jobs.first()?.marker),
                );
            }
            Statements::Single(queries) => {
                body.extend(
                    client.lock_name_rows(&jobs.iter().map(|job| &job.claim.name).collect()).chain(reads),
                );
                body.extend(jobs.iter().flat_map(|job| queries.grant_unless_marked(&job.claim, &job.marker)));
            }
        }
        let granting = body.last()?.text.clone();
        body.extend(jobs.iter().map(|job| self.reserve(job)));
        let mut body = client.with_commit(body, Vec::new());
        if let Statements::Single(_) = shortcuts.statements {
            body = client.pool.database.with_short_lock_waits(body);
        }
        Some(([client.begin(), body].concat(), granting))
    }

    fn read(&self, Marker { kind, name, key, .. }: &Marker) -> Statement {
        Statement::new(&self.context.client.queries.read_marker, marker_id(*kind, name, key))
    }

    /// An expired row keeps the room, until the marker replaces it or a sweep removes it.
    fn reserve(&self, Job { claim, marker, .. }: &Job) -> Statement {
        let Marker { kind, name, key, by, text, .. } = marker;
        let filler = "-".repeat(text.len());
        let mut values: Vec<Value> = vec![kind.word().into(), key.into(), by.into(), (&filler).into()];
        values.extend([name.as_str().into(), claim.id.to_bytes().into()]);
        values.extend(marker_id(*kind, name, key));
        Statement::new(&self.context.client.queries.reserve_marker, values)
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

pub(crate) async fn mark_and_release<D: Database>(
    context: &Context<D>,
    marker: &Marker,
    id: ClaimId,
) -> Result<(MarkerOutcome, bool)> {
    let client = &context.client;
    let name = &marker.name;
    let Some(shortcuts) = context.usable_shortcuts() else {
        return Ok((super::put_marker(client, marker).await?, false));
    };
    let mut statements = Vec::from(put_statements(&client.queries, marker)?);
    match &shortcuts.statements {
        Statements::Batched(queries) => statements.push(queries.release([(name, id, false)].into_iter())),
        Statements::Single(queries) => statements.extend(queries.release(name, id, false)),
    }
    let last = statements.len() - 1;
    let mut written = write(client, Kind::Write, slice::from_ref(name), statements).await?;
    let outcome = written.outcome(0, marker).map_err(Failure::unknown)?;
    let Some(mut row) = written.take_row(last) else {
        let is_certain = written.repeated_since.is_none();
        let uncertain = || Failure::disconnected("the reply to the release was lost").unknown();
        return if is_certain { Ok((outcome, false)) } else { Err(uncertain()) };
    };
    let noted = row.text().and_then(|_| context.note_release(shortcuts, name, id, row));
    noted.map(|()| (outcome, true)).map_err(Failure::unknown)
}
