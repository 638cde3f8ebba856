//! Removes idle locks and expired markers, and finds old history.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{LockName, Swept};

use super::history;
use crate::backend::{Backend, Key, Kind, Query, Timing};
use crate::conn::Lane;
use crate::error::Result;
use crate::schema::{self, ledger::StoredMarker};
use crate::state::observed::KEEP_IDLE;
use crate::state::view::View;
use crate::state::{Client, Loaded, Step, Version};

/// How long an unused lock is kept if tokens come from the clock. It exceeds the longest TTL, so a lease that is created
/// after the deletion, by a write from before, has expired.
const KEEP_COUNTER: Duration = Duration::from_secs(25 * 3600);
/// How long a document without markers is kept for the run that has made room in it.
const KEEP_EMPTY: Duration = Duration::from_secs(24 * 3600);

/// A position is a kind, a colon and the backend's own position.
fn parse(position: &str, kinds: &[Kind]) -> Query {
    let query = position.split_once(':').and_then(|(word, from)| {
        let kind = kinds.iter().find(|kind| kind.as_str() == word)?;
        Some(Query::of(*kind, (!from.is_empty()).then(|| from.to_owned())))
    });
    query.unwrap_or_else(|| Query::of(kinds[0], None))
}

fn position(kind: Kind, from: &str) -> String {
    format!("{}:{from}", kind.as_str())
}

pub(crate) async fn step<B: Backend>(client: &Client<B>, from: &str, dry_run: bool) -> Result<Swept> {
    let query = parse(from, &[Kind::Lock, Kind::Markers]);
    let (documents, next) = client.list(&query).await?;
    let kind = query.kind;
    let examined = documents.len() as u64;
    let mut sweeps = Vec::new();
    for (name, loaded) in documents {
        sweeps.push(async move {
            let key = Key { kind, name };
            match kind {
                Kind::Lock => sweep_lock(client, &key, &loaded, dry_run).await,
                _ => sweep_markers(client, &key, &loaded, dry_run).await,
            }
        });
    }
    let removed = try_join_all(sweeps).await?.into_iter().sum();
    let next = next
        .map(|next| position(kind, &next))
        .or_else(|| (kind == Kind::Lock).then(|| position(Kind::Markers, "")));
    Ok(Swept::new(examined, removed, next))
}

async fn sweep_lock<B: Backend>(
    client: &Client<B>,
    key: &Key,
    loaded: &Loaded<Version<B>>,
    dry_run: bool,
) -> Result<u64> {
    let Some(document) = loaded.document.as_ref().filter(|document| !document.text.is_empty()) else {
        return Ok(0);
    };
    let Ok(mut view) = View::load(client, &key.name, loaded) else { return Ok(0) };
    view.queue.sweep(loaded.now, |_| false);
    let (used, keep) = match client.link.profile.timing {
        Timing::StoreClock => (view.written.max(schema::time(view.counter.last)), KEEP_COUNTER),
        Timing::Observed | Timing::CoarseClock => (view.written, KEEP_IDLE),
    };
    let is_idle = view.queue.is_empty() && loaded.now.since(used) >= keep;
    Ok(u64::from(is_idle && (dry_run || client.delete(key, &document.version).await?)))
}

async fn sweep_markers<B: Backend>(
    client: &Client<B>,
    key: &Key,
    loaded: &Loaded<Version<B>>,
    dry_run: bool,
) -> Result<u64> {
    let Ok((markers, expired)) = super::load(key, loaded) else { return Ok(0) };
    if let Some(document) = loaded.document.as_ref().filter(|_| markers.is_empty() && expired == 0) {
        let (_, written) = schema::decode::<Vec<StoredMarker>>(&document.text)?;
        let is_unused = loaded.now.since(written) >= KEEP_EMPTY;
        return Ok(u64::from(is_unused && (dry_run || client.delete(key, &document.version).await?)));
    }
    if expired == 0 || dry_run {
        return Ok(expired as u64);
    }
    let updated = client.update(key, Lane::Ordinary, |loaded| {
        Ok(match super::load(key, loaded)? {
            (_, 0) => Step::Keep(0),
            (markers, expired) => super::save(&markers, loaded.now, expired as u64),
        })
    });
    Ok(updated.await?.0)
}

pub(crate) async fn old_records<B: Backend>(
    client: &Client<B>,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let (documents, next) = client.list(&parse(from, &[Kind::History])).await?;
    let old = documents.iter().filter_map(|(name, loaded)| {
        let history = history::load(loaded).ok()?;
        let oldest = history.archived_from.or(history.records.first().map(|oldest| oldest.id))?;
        LockName::parse(name).ok().filter(|_| loaded.now.since(schema::time(oldest)) >= age)
    });
    Ok((old.collect(), next.map(|next| position(Kind::History, &next))))
}
