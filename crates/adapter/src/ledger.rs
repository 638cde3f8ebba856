//! Markers. A lock's markers of one kind share a document, so one read finds them all.

pub(crate) mod history;
pub(crate) mod sweep;

use leasehold_core::{BootTime, LockName, Marker, MarkerKind, MarkerOutcome};

use crate::backend::{Backend, Key, Kind, Write};
use crate::conn::Lane;
use crate::error::Result;
use crate::schema::{self, ledger::StoredMarker};
use crate::state::{Client, Loaded, Step};

fn key(kind: MarkerKind, name: &LockName) -> Key {
    Key { kind: Kind::Markers, name: format!("{}/{name}", kind.word()) }
}

/// Returns the unexpired markers, and the number of the others.
fn load<V>(loaded: &Loaded<V>) -> Result<(Vec<StoredMarker>, usize)> {
    let (mut markers, _) = schema::decode::<Vec<StoredMarker>>(loaded.text())?;
    let stored = markers.len();
    markers.retain(|marker| marker.is_live(loaded.now));
    let expired = stored - markers.len();
    Ok((markers, expired))
}

fn save<T>(markers: &Vec<StoredMarker>, now: BootTime, result: T) -> Step<T> {
    if markers.is_empty() {
        Step::Delete(result)
    } else {
        Step::Write(Write::of(schema::encode(markers, now)), result)
    }
}

pub(crate) async fn mark<B: Backend>(client: &Client<B>, marker: &Marker) -> Result<MarkerOutcome> {
    let key = key(marker.kind, &marker.name);
    let updated = client.update(&key, Lane::Ordinary, |loaded| {
        let (mut markers, _) = load(loaded)?;
        if let Some(existing) = markers.iter().find(|existing| existing.key == marker.key) {
            let existing = existing.to_marker(marker.kind, &marker.name, loaded.now);
            return Ok(Step::Keep(MarkerOutcome::Already(Box::new(existing))));
        }
        markers.push(StoredMarker::new(marker, loaded.now));
        Ok(save(&markers, loaded.now, MarkerOutcome::Made))
    });
    Ok(updated.await?.0)
}

pub(crate) async fn marks<B: Backend>(
    client: &Client<B>,
    kind: MarkerKind,
    name: &LockName,
) -> Result<Vec<Marker>> {
    let loaded = client.read(&key(kind, name), Lane::Ordinary, false).await?;
    Ok(load(&loaded)?.0.iter().rev().map(|marker| marker.to_marker(kind, name, loaded.now)).collect())
}

pub(crate) async fn unmark<B: Backend>(
    client: &Client<B>,
    kind: MarkerKind,
    name: &LockName,
    which: &str,
) -> Result<bool> {
    let key = key(kind, name);
    let updated = client.update(&key, Lane::Ordinary, |loaded| {
        let (mut markers, _) = load(loaded)?;
        let Some(index) = markers.iter().position(|marker| marker.key == which) else {
            return Ok(Step::Keep(false));
        };
        markers.remove(index);
        Ok(save(&markers, loaded.now, true))
    });
    Ok(updated.await?.0)
}
