//! Reads and writes a job's entry, and its marker in the index.

use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all, try_join_all};
use leasehold_core::{
    Ledger, LockName, Marker, MarkerKind, NameError, RecordId, RecordKind, Removal, Result,
};

use super::format::{Dated, Fact, RetireReason, marker};
use super::merged::Entry;
use super::replacement::is_replaced_by;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::history::{RecordText, WINDOW, digest, millis};
use crate::jobs::facts::retry::may_pass;
use crate::markers::{Put, Transaction, new_key};

/// The most keys that one marker names. Any others wait for a later marker.
const MAX_REPLACED: usize = 64;

/// Returns the names under which a namespace has its index. Several keep each read and write small.
pub(crate) fn index_names(client: &Leasehold) -> impl Iterator<Item = Result<LockName, NameError>> {
    (0..16).map(|part| index_name(client, &format!("{part:x}")))
}

/// Returns the part of the index that has a job.
fn index_part(job: &LockName) -> String {
    digest(job.as_str()).split_off(15)
}

fn index_name(client: &Leasehold, part: &str) -> Result<LockName, NameError> {
    LockName::parse(&format!("lh:jobs:{part}"))?.within(client.namespace())
}

/// Where a job is stored.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    pub(crate) short: LockName,
    pub(crate) full: LockName,
    index: LockName,
    key: String,
}

impl Names {
    pub(crate) fn new(client: &Leasehold, name: &LockName) -> Result<Self, NameError> {
        let key = digest(name.as_str());
        Ok(Self {
            short: name.clone(),
            full: name.within(client.namespace())?,
            index: index_name(client, &index_part(name))?,
            key,
        })
    }
}

/// Reads the entry of a job, with retries. Its name has no namespace.
pub(crate) async fn read(client: &Leasehold, job: &LockName) -> Result<Entry> {
    client.read_ledger(Read(job.within(client.namespace())?)).await
}

/// Like [`read`], in one request.
pub(crate) async fn try_read(client: &Leasehold, job: &LockName) -> Result<Entry> {
    client.with_ledger(Read(job.within(client.namespace())?)).await
}

/// Removes a job from the list. Its entry was read as `known`.
pub(crate) async fn retire(
    client: &Leasehold,
    job: &LockName,
    known: Entry,
    reason: RetireReason,
) -> Result<()> {
    let facts = vec![Fact::Retired { reason }.dated(Duration::ZERO)];
    Write { name: Names::new(client, job)?, by: client.owner().id(), known, facts }.send(client).await
}

/// Withdraws the start with this key, in one request. Unlike a removal, that also covers a start that arrives later.
pub(crate) async fn withdraw_start(client: &Leasehold, job: &LockName, start_key: &str) -> Result<()> {
    let dated = Dated { replaces: vec![start_key.to_owned()], ..Fact::Withdrawn.dated(Duration::ZERO) };
    let text = serde_json::to_string(&dated).unwrap_or_default();
    let withdrawal = marker(job.within(client.namespace())?, client.owner().id(), new_key(), text);
    client.with_ledger(Put(withdrawal)).await.map(drop)
}

/// Reads the entry of the job with this full name.
#[derive(Debug, Clone)]
pub(crate) struct Read(pub(crate) LockName);

impl AsyncLedger<Entry> for Read {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Entry>> {
        Box::pin(async move { Ok(Entry::of(&ledger.markers(MarkerKind::Job, &self.0).await?)) })
    }
}

/// Adds facts to the entry that was read as `known`, and returns the result.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) name: Names,
    pub(crate) by: String,
    pub(crate) known: Entry,
    pub(crate) facts: Vec<Dated>,
}

impl Write {
    /// Sends it. It goes on in the background if the future is dropped.
    pub(crate) async fn send(self, client: &Leasehold) -> Result<()> {
        client.with_ledger(self).await.map(drop)
    }

    /// Returns the markers of these facts, and makes each fact name those of `entry` that it replaces.
    fn markers(&self, entry: &Entry, facts: &mut [Dated]) -> Vec<Marker> {
        let is_retired = facts.iter().any(|dated| matches!(dated.fact, Fact::Retired { .. }));
        let ended = entry.ended_to_repeat();
        let to_marker = |dated: &mut Dated| {
            let replaced =
                entry.keys.iter().filter(|(kind, key)| is_retired || is_replaced_by(dated, kind, key, entry));
            dated.replaces = replaced.map(|(_, key)| key.clone()).take(MAX_REPLACED).collect();
            dated.ended.extend(&ended);
            dated.namespace = self.namespace_for(&dated.fact, entry);
            dated.in_force_ms = entry.in_force_for(&dated.fact).map(millis).or(dated.in_force_ms);
            let key = dated.fact.start_key().cloned().unwrap_or_else(new_key);
            let text = serde_json::to_string(dated);
            marker(self.name.full.clone(), self.by.clone(), key, text.unwrap_or_default())
        };
        facts.iter_mut().map(to_marker).collect()
    }

    /// Returns the namespace to store with a fact. Only a start changes it, because a reader in another namespace may
    /// write a definition too.
    fn namespace_for(&self, fact: &Fact, entry: &Entry) -> Option<String> {
        let full = self.name.full.as_str();
        if !full.contains(':') {
            return None;
        }
        let prefix = full.strip_suffix(self.name.short.as_str())?;
        let own = prefix.strip_suffix(':').unwrap_or_default().to_owned();
        if let Fact::Known(definition) = fact {
            let is_first = entry.namespace.is_none() && !definition.is_inferred;
            return if is_first { Some(own) } else { entry.namespace.clone() };
        }
        if matches!(fact, Fact::Started { .. }) { Some(own) } else { None }
    }

    /// Returns whether it adds to the history too.
    pub(crate) fn has_records(&self) -> bool {
        self.facts.iter().any(|dated| dated.record.is_some())
    }

    /// Records a run that has vanished, unless another writer has just done so.
    async fn record(&self, ledger: &dyn Ledger, text: &RecordText) -> Result<()> {
        let records = ledger.records(Some(&self.name.full), RecordId(0), WINDOW).await?;
        let texts: Vec<_> = records.iter().map(|(_, record)| RecordText::of(record)).collect();
        if texts.iter().any(|other| other.is_of_same_run(text)) {
            return Ok(());
        }
        // Readers take the job's other locks from its newest record.
        let newest = texts.iter().rfind(|other| other.is_for_listed_period());
        let text = RecordText { also: newest.and_then(|newest| newest.also.clone()), ..text.clone() };
        ledger.record(&text.record(RecordKind::Run, self.name.full.clone(), self.by.clone())).await.map(drop)
    }

    /// Returns it as a transaction. Its facts must not add the job to the list, retire it, or have records.
    pub(crate) fn to_transaction(&self) -> Transaction {
        let removal = |key: &String| Removal::of_key(MarkerKind::Job, self.name.full.clone(), key.clone());
        let removals = self.known.redundant.iter().take(MAX_REPLACED).map(removal).collect();
        Transaction { removals, markers: self.markers(&self.known, &mut self.facts.clone()) }
    }

    /// Adds the job to the index, which changes nothing if it is there.
    pub(crate) async fn index(&self, ledger: &dyn Ledger) -> Result<()> {
        let Names { short, index, key, full: _ } = &self.name;
        ledger.mark(&marker(index.clone(), self.by.clone(), key.clone(), short.to_string())).await.map(drop)
    }

    /// A marker that stays is harmless, and the next writer removes it.
    async fn remove_redundant(&self, ledger: &dyn Ledger, entry: &mut Entry) {
        let keys = std::mem::take(&mut entry.redundant);
        join_all(keys.iter().map(|key| ledger.unmark(MarkerKind::Job, &self.name.full, key))).await;
    }
}

impl AsyncLedger<Entry> for Write {
    fn run(mut self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Entry>> {
        Box::pin(async move {
            let mut facts = std::mem::take(&mut self.facts);
            let mut entry = std::mem::take(&mut self.known);
            let has = |is_wanted: fn(&Fact) -> bool| facts.iter().any(|dated| is_wanted(&dated.fact));
            // First, so that a job with a definition is always in the index.
            if has(|fact| matches!(fact, Fact::Known(_))) {
                self.index(ledger).await?;
            }
            let is_retired = has(|fact| matches!(fact, Fact::Retired { .. }));
            // Before the facts, which keep anybody else from writing them. A refusal must not prevent an alert.
            for text in facts.iter().filter_map(|dated| dated.record.as_deref()) {
                if let Err(error) = self.record(ledger, text).await
                    && may_pass(&error)
                {
                    return Err(error);
                }
            }
            let markers = self.markers(&entry, &mut facts);
            let marked = try_join_all(markers.iter().map(|marker| ledger.mark(marker)));
            join(marked, self.remove_redundant(ledger, &mut entry)).await.0?;
            for (marker, dated) in markers.into_iter().zip(facts) {
                entry.add(marker.key, dated, Duration::ZERO);
            }
            // A retired job has no next writer.
            if is_retired {
                self.remove_redundant(ledger, &mut entry).await;
                drop(ledger.unmark(MarkerKind::Job, &self.name.index, &self.name.key).await);
            }
            Ok(entry)
        })
    }
}
