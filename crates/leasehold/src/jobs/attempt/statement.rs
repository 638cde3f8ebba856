//! How the holder of a job's lock tells other runs which slot it is working on.
//!
//! A job in the list says it in the fact of its start, which costs no request. Any other job with a key writes a marker
//! of the same kind, and removes it with the release.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::{Holder, Ledger, LockName, Marker, MarkerKind, Result, Token};
use serde::{Deserialize, Serialize};

use super::room::is_full;
use super::{Attempt, Runner};
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::jobs::series::Count;
use crate::markers::{self, Put, Work};

/// The lifetime of the marker of a run that dies. A run that lasts longer no longer says what it does.
const LIFETIME: Duration = Duration::from_secs(86_400);

/// What a run says about its work.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) token: u64,
    pub(crate) work: Work,
    /// Set if the job stores attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<Count>,
    /// The id of the run's owner, from the marker.
    #[serde(skip)]
    by: String,
}

#[derive(Serialize, Deserialize)]
struct Text {
    run: Statement,
}

impl Statement {
    /// A holder that has said nothing for this long after its grant will not say anything.
    pub(super) const DELAY: Duration = Duration::from_secs(1);

    pub(super) fn all(markers: &[Marker]) -> Vec<Self> {
        let parse = |marker: &Marker| {
            let Text { run } = serde_json::from_str(&marker.text).ok()?;
            Some(Self { by: marker.by.clone(), ..run })
        };
        markers.iter().filter_map(parse).collect()
    }

    /// Returns the statement of a holder. After local handoffs, the store may show the token of an earlier tenure.
    pub(super) fn of_holder<'a>(all: &'a [Self], holder: &Holder) -> Option<&'a Self> {
        let token = holder.token.get();
        let is_holders = |it: &&Self| it.token == token || (it.token > token && it.by == holder.id);
        all.iter().filter(is_holders).max_by_key(|it| it.token)
    }
}

impl Attempt {
    /// Returns what this run says about its work, if it has a slot.
    pub(in crate::jobs) fn statement(&self, token: Token) -> Option<Statement> {
        let work = self.slot.as_ref()?.work();
        Some(Statement { token: token.get(), work, count: self.count(), by: String::new() })
    }

    /// Returns the full name of the lock that it takes, and under which it writes its statement.
    pub(super) fn lock_name(&self, client: &Leasehold) -> Result<LockName> {
        Ok(self.nested_name.as_ref().unwrap_or(&self.name).within(client.namespace())?)
    }

    /// A user with an older version's permissions may be refused them.
    pub(super) async fn read_statements(&self, client: &Leasehold) -> Result<Vec<Statement>> {
        match markers::list(client, MarkerKind::Job, &self.lock_name(client)?).await {
            Err(error) if error.is_retryable() || error.outcome_unknown() => Err(error),
            read => Ok(Statement::all(&read.unwrap_or_default())),
        }
    }

    /// Writes the statement, unless the list of jobs has it. If that fails, other runs take it for their own work.
    /// Only a full store is an error, because that would refuse the slot's marker too.
    pub(super) async fn write_statement(&self, client: &Leasehold, runner: Runner<'_>) -> Result<()> {
        let is_needed = self.states_work && (self.listed_as.is_none() || self.nested_name.is_some());
        let (Some(run), Ok(name)) =
            (self.statement(runner.token).filter(|_| is_needed), self.lock_name(client))
        else {
            return Ok(());
        };
        let key = format!("run-{}", run.token);
        self.state().statement = Some(Withdraw(name.clone(), key.clone()));
        let by = runner.owner.id();
        let text = serde_json::to_string(&Text { run }).unwrap_or_default();
        let marker =
            Marker { kind: MarkerKind::Job, name, key, by, text, lasting: LIFETIME, age: Duration::ZERO };
        match client.with_ledger(Put(marker)).await {
            Err(error) if is_full(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Removes the marker of the statement, if there is one. It expires by itself if this fails.
    pub(super) async fn withdraw_statement(&self, client: &Leasehold) {
        let statement = self.state().statement.take();
        if let Some(request) = statement {
            drop(client.with_ledger(request).await);
        }
    }

    /// Tells a restored run of the statement that was written for it.
    pub(super) fn resume_statement(&self, client: &Leasehold, runner: Runner<'_>) -> Result<()> {
        if self.states_work && self.listed_as.is_none() {
            self.state().statement = Some(Withdraw(self.lock_name(client)?, format!("run-{}", runner.token)));
        }
        Ok(())
    }
}

/// Removes the marker with this name and key.
#[derive(Debug)]
pub(super) struct Withdraw(LockName, String);

impl AsyncLedger<bool> for Withdraw {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { ledger.unmark(MarkerKind::Job, &self.0, &self.1).await })
    }
}
