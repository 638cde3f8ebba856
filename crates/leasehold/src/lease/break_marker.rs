//! The marker of a break. It tells the holder why its lease has ended, and a job's standbys not to take over.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::{Ledger, LockName, Marker, MarkerKind, Owner, Result, Token};

use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::engine::ops::breaks;

/// The note of the breaks that `--busy replace` makes. The replacing run does the job, so they need no marker.
pub(crate) const REPLACE_NOTE: &str = "--busy replace";
/// It covers a monthly job. A holder that is alive also stores the break as the ending of its attempt.
const LIFETIME: Duration = Duration::from_secs(35 * 86_400);

/// Returns the name under which a lock has these markers.
pub(crate) fn name(client: &Leasehold, short_name: &LockName) -> Result<LockName> {
    breaks::markers_name(client.namespace(), short_name.as_str())
}

/// Stores the marker. It fails only if the store is down: a break needs no ledger, and no permission to use one.
pub(super) async fn store(client: &Leasehold, short_name: &LockName, token: Token, by: &Owner) -> Result<()> {
    let marker = Marker {
        kind: MarkerKind::Once,
        name: name(client, short_name)?,
        key: token.to_string(),
        by: by.id(),
        text: r#"{"v":1}"#.to_owned(),
        lasting: LIFETIME,
        age: Duration::ZERO,
    };
    match client.read_ledger(Store(marker)).await {
        Err(error) if error.is_interruption() => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// It may be repeated.
#[derive(Clone)]
struct Store(Marker);

impl AsyncLedger<()> for Store {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { ledger.mark(&self.0).await.map(drop) })
    }
}
