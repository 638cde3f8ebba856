//! Reads pauses. They are markers under one name per namespace, with a pattern as their key.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Error, LockName, Marker, MarkerKind, NameError, Result};
use serde_json::Value;

use crate::client::Leasehold;
use crate::client::shared_read::SharedRead;
use crate::config::Pattern;
use crate::markers;

/// How long a [`Cache`] may go on believing that a lock is not paused. A writer waits this long, so that its pause is in
/// effect everywhere when it returns.
pub const MAX_CACHE_AGE: Duration = Duration::from_millis(50);

/// Returns the name under which this namespace's pauses are stored.
pub fn name(client: &Leasehold) -> Result<LockName, NameError> {
    LockName::parse(Marker::PAUSES)?.within(client.namespace())
}

/// Returns the current pauses of the namespace. A store without a ledger has none.
pub async fn read(client: &Leasehold) -> Result<Vec<Marker>> {
    match markers::list(client, MarkerKind::Pause, &name(client)?).await {
        Err(Error::Unsupported(_)) => Ok(Vec::new()),
        result => result,
    }
}

/// Returns the pause of this lock that ends last.
#[must_use]
pub fn longest<'a>(pauses: &'a [Marker], name: &str) -> Option<&'a Marker> {
    let matches = |marker: &&Marker| Pattern::parse(&marker.key).is_ok_and(|pattern| pattern.matches(name));
    pauses.iter().filter(matches).max_by_key(|marker| marker.lasting)
}

fn field(marker: &Marker, key: &str) -> Option<String> {
    serde_json::from_str::<Value>(&marker.text).ok()?[key].as_str().map(str::to_owned)
}

/// Returns who created the pause: `alice@web-1`.
#[must_use]
pub fn paused_by(marker: &Marker) -> String {
    field(marker, "by").unwrap_or_else(|| marker.by.clone())
}

/// Returns the pause's note, if any.
#[must_use]
pub fn note(marker: &Marker) -> Option<String> {
    field(marker, "note")
}

/// Lets the many requests of a service share their reads.
#[derive(Debug, Default)]
pub struct Cache(SharedRead<Result<Arc<[Marker]>>>);

impl Cache {
    /// Returns the pause of a lock that ends last.
    pub async fn find(&self, client: &Leasehold, name: &str) -> Result<Option<Marker>> {
        if longest(&self.read(client, MAX_CACHE_AGE).await?, name).is_none() {
            return Ok(None);
        }
        // The pause may just have been resumed.
        Ok(longest(&self.read(client, Duration::ZERO).await?, name).cloned())
    }

    async fn read(&self, client: &Leasehold, max_age: Duration) -> Result<Arc<[Marker]>> {
        let clock = client.clock();
        self.0.get(clock, clock.now().before(max_age), || async { read(client).await.map(Arc::from) }).await
    }
}
