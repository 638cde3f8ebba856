//! Begins or forgets an idempotent call with `db`, for which the row is the truth.
//!
//! | The lock store says | The call |
//! |---|---|
//! | free | takes the lease, and claims the row |
//! | done, by a marker that names no row | replays the marker |
//! | done, by a marker that names a row | replays the row. If that is missing, it takes the lease and claims it. |
//! | busy | replays a finished row, or else waits |
//! | nothing, because it is down | replays a finished row, or else fails |
//!
//! Only a claim under the lease decides that work runs. Inside the caller's transaction, whose snapshot may be old, the claim
//! also takes the place of the read, unless the store is down.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Error, Result};
use leasehold_fence::work::{Database, Placeholders, Row, RowAccess, RowKey, Stop};

use super::guard::connection_wait;
use super::holder::key_text;
use super::tenant;
use crate::jobs::idempotent::stored::Replay;
use crate::jobs::idempotent::{Idempotent, IdempotentRun};
use crate::jobs::run::row_lookup::{LookupOptions, RowLookup};
use crate::markers;

/// How far the begin of a call has got.
#[derive(Debug)]
pub(crate) enum Begun {
    Run(IdempotentRun),
    Replay(Replay),
    Lookup(Box<Lookup>),
}

/// A call that must read its row before it goes on. It holds no lease.
#[derive(Debug)]
pub(crate) struct Lookup {
    call: Idempotent,
    is_joined: bool,
    reason: Reason,
    /// When the call began to wait.
    since: BootTime,
}

/// What the lock store has said.
#[derive(Debug)]
enum Reason {
    /// A marker names the row with this `run`.
    Marked(String),
    /// The key is busy, and the call has yet to wait.
    Busy,
    /// The wait has run out.
    StillBusy(Error),
    Down(Error),
}

/// Asks the lock store for the first time. The call `is_joined` if its connection has an open transaction.
pub(crate) async fn begin(call: &Idempotent, is_joined: bool) -> Result<Begun> {
    let is_probe = !is_joined && call.may_wait();
    ask(
        call,
        is_joined,
        LookupOptions { is_probe, overrules_marker: is_joined, waited: Duration::ZERO },
        None,
    )
    .await
}

async fn ask(
    call: &Idempotent,
    is_joined: bool,
    options: LookupOptions,
    since: Option<BootTime>,
) -> Result<Begun> {
    let row_lookup = Arc::new(RowLookup::new(options, call.keeps_row_forever()));
    let reason = match Box::pin(call.begin_with(Some(&row_lookup))).await {
        Ok(ControlFlow::Continue(run)) => return Ok(Begun::Run(run)),
        Ok(ControlFlow::Break(remembered)) => match row_lookup.row() {
            Some(run) => Reason::Marked(run),
            None => return call.replay(remembered.as_deref()).map(Begun::Replay),
        },
        Err(Error::Busy(_)) if options.is_probe => Reason::Busy,
        Err(error @ Error::Busy(_)) if !is_joined => Reason::StillBusy(error),
        Err(error) if is_outage(&error) => Reason::Down(error),
        Err(error) => return Err(error),
    };
    let since = since.unwrap_or_else(|| call.client().clock().now());
    Ok(Begun::Lookup(Box::new(Lookup { call: call.clone(), is_joined, reason, since })))
}

impl Lookup {
    /// Prepares the read of the row.
    pub(crate) fn access(&self, placeholders: Placeholders) -> Result<RowAccess> {
        access(&self.call, placeholders, self.is_joined)
    }

    /// Returns how long the read may wait for a connection of a pool.
    pub(crate) fn connection_wait(&self) -> Result<Duration> {
        Ok(connection_wait(Some(self.call.resolved_wait()?), Duration::ZERO))
    }

    /// Goes on with the finished row that the read has found, if any.
    pub(crate) async fn go_on(self, row: Option<Row>) -> Result<Begun> {
        if let Some(row) = row
            && self.counts(&row).await?
        {
            tenant::check_row(self.call.name(), &row, row.schema.as_ref())?;
            return self.call.replay(Some(&row.result)).map(Begun::Replay);
        }
        let Self { call, is_joined, reason, since } = self;
        let overrules_marker = match reason {
            Reason::Marked(_) => true,
            Reason::Busy => false,
            Reason::StillBusy(error) | Reason::Down(error) => return Err(error),
        };
        let waited = call.client().clock().now().since(since);
        ask(&call, is_joined, LookupOptions { is_probe: false, overrules_marker, waited }, Some(since)).await
    }

    /// Returns whether a finished row is replayed. It is, unless the store says that it was forgotten.
    async fn counts(&self, row: &Row) -> Result<bool> {
        match &self.reason {
            Reason::Marked(run) if *run == row.run => return Ok(true),
            Reason::Down(_) => return Ok(true),
            Reason::Marked(_) | Reason::Busy | Reason::StillBusy(_) => {}
        }
        let client = self.call.client();
        match Box::pin(markers::is_forgotten(client, self.call.full_name()?, &row.run)).await {
            Err(error) if is_outage(&error) => Ok(true),
            is_forgotten => Ok(!is_forgotten?),
        }
    }
}

fn is_outage(error: &Error) -> bool {
    matches!(error, Error::Store(_)) && (error.is_retryable() || error.outcome_unknown())
}

/// Prepares the access to a call's row.
pub(crate) fn access(call: &Idempotent, placeholders: Placeholders, is_joined: bool) -> Result<RowAccess> {
    let slot = key_text(call.slot()?.key())?;
    let key = RowKey { name: key_text(call.full_name()?.as_str())?, slot, keep: Duration::ZERO };
    Ok(RowAccess::new(key, placeholders, is_joined))
}

/// Removes the marker, and expires the row in this database. Returns whether the key was done.
///
/// The marker may name the row of another database, so no row is recorded as forgotten.
pub(crate) async fn forget<D: Database>(
    call: &Idempotent,
    access: &mut RowAccess,
    database: &mut D,
) -> Result<bool, Stop<D::Error>> {
    // The row comes last, because it decides. An error after its expiry would lead to a second `forget`, and a second run.
    let remove = async { markers::forget_hint(call.client(), call.full_name()?, &call.slot()?).await };
    let was_done_without_row = Box::pin(remove).await.map_err(Stop::Refused)?;
    let had_row = access.expire(database).await?;
    Ok(had_row || was_done_without_row)
}
