//! Watches the one key that an exclusive waiter stands behind, so that a release wakes one process, not all.

use std::time::Duration;

use leasehold_core::LockMode;

use crate::conn::Connection;
use crate::conn::proto::watch_create_request::FilterType;
use crate::conn::proto::{RangeRequest, WatchCreateRequest};
use crate::conn::txn::single_key;
use crate::error::Result;
use crate::schema::value::ClaimValue;
use crate::state::waiters::Predecessor;
use crate::watch::stream::WatchStream;

/// How long a waiter far from the front puts off checking that the key outlived the start of the watch. etcd
/// takes as long to serve a watch that starts in the past.
const CHECK_DELAY: Duration = Duration::from_millis(100);

/// Waits until the predecessor is gone. Returns `true` if no other claim can be left ahead.
pub(super) async fn follow(conn: &Connection, predecessor: &Predecessor) -> Result<bool> {
    let Predecessor { key, read_at, ahead } = predecessor;
    let filters = vec![FilterType::Noput.into()];
    let create = WatchCreateRequest { key: key.clone(), filters, prev_kv: true, ..Default::default() };
    let mut stream = WatchStream::open(conn, create).await?;
    let opened_at = stream.next_uncancelled().await?.header.map_or(0, |header| header.revision);
    let gone_before = async {
        if opened_at == *read_at {
            return Ok(false);
        }
        // Claims usually leave one per revision.
        if usize::try_from(opened_at - read_at).is_ok_and(|missed| missed < *ahead) {
            tokio::time::sleep(CHECK_DELAY).await;
        }
        let found = conn.range(RangeRequest { keys_only: true, ..single_key(key) }).await?;
        Result::Ok(found.kvs.iter().all(|kv| kv.create_revision > *read_at))
    };
    let deleted = async {
        loop {
            if let Some(event) = stream.next_uncancelled().await?.events.into_iter().next() {
                let value = event.prev_kv.and_then(|kv| ClaimValue::parse(&kv.value));
                return Ok(value.is_some_and(|value| value.is_granted() && value.mode == LockMode::EXCLUSIVE));
            }
        }
    };
    let mut deleted = std::pin::pin!(deleted);
    let was_sole_holder: Result<bool> = tokio::select! {
        deleted = &mut deleted => deleted,
        gone = gone_before => if gone? { Ok(false) } else { deleted.await },
    };
    Ok(was_sole_holder? || *ahead == 1)
}
