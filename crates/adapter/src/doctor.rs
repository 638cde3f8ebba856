//! Health checks, and the baseline for benchmarks.

use std::sync::Arc;

use leasehold_core::{BootTime, Check, LockName, Op, ServerTime, StoreErrorKind};

use crate::backend::{Backend, Connection as _, Key, Kind, Write};
use crate::conn::Lane;
use crate::error::{Failure, Result};
use crate::schema::{self, lock::Lock};
use crate::state::Client;

pub(crate) async fn greet<B: Backend>(client: &Client<B>) -> Result<String> {
    let describe = |connection: Arc<B::Connection>| async move { connection.describe().await };
    Ok(client.link.read(Lane::Ordinary, describe).await?.value)
}

pub(crate) async fn ping<B: Backend>(client: &Client<B>) -> Result<ServerTime> {
    let key = Key { kind: Kind::Lock, name: "leasehold-doctor".to_owned() };
    Ok(ServerTime::from_micros(schema::micros(client.read(&key, Lane::Ordinary, true).await?.now)))
}

pub(crate) async fn checkup<B: Backend>(client: &Client<B>) -> Vec<Check> {
    let checkup = |connection: Arc<B::Connection>| async move { connection.checkup().await };
    match client.link.read(Lane::Ordinary, checkup).await {
        Ok(checks) => checks.value,
        Err(failure) => vec![Check::inconclusive("server", &client.error(Op::Check, None)(failure))],
    }
}

/// Makes the two writes that any lock needs.
pub(crate) async fn create_and_delete<B: Backend>(client: &Client<B>, name: &LockName) -> Result<()> {
    let (key, write) =
        (Key::of(Kind::Lock, name), Write::of(schema::encode(&Lock::default(), BootTime::default())));
    let Some(created) = client.write(&key, Lane::Ordinary, None, write).await?.and_then(|it| it.document)
    else {
        return Err(Failure::new(StoreErrorKind::Unavailable, "the lock is in use")
            .help("choose an unused lock name"));
    };
    client.delete(&key, &created.version).await.map(drop)
}
