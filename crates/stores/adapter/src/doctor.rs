//! Health checks, and the baseline for benchmarks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, try_join};
use leasehold_core::store_support::hex_id;
use leasehold_core::{BootTime, Check, ClaimId, Code, LockName, Op, ServerTime, StoreErrorKind};

use crate::backend::{Backend, Connection as _, Key, Kind, Write};
use crate::conn::Lane;
use crate::error::{Failure, Result};
use crate::schema::{self, lock::Lock};
use crate::state::{Client, Version};

pub(crate) async fn describe<B: Backend>(client: &Client<B>) -> Result<String> {
    let describe = |connection: Arc<B::Connection>| async move { connection.describe().await };
    Ok(client.link.read(Lane::Ordinary, describe).await?.value)
}

pub(crate) async fn ping<B: Backend>(client: &Client<B>) -> Result<ServerTime> {
    let loaded = client.read(&Key::probe(), Lane::Ordinary, true).await?;
    Ok(ServerTime::from_micros(schema::micros(loaded.now)))
}

pub(crate) async fn checkup<B: Backend>(client: &Client<B>) -> Vec<Check> {
    let checkup = |connection: Arc<B::Connection>| async move { connection.checkup().await };
    let (server, conditions) =
        join(client.link.read(Lane::Ordinary, checkup), check_conditions(client)).await;
    let inconclusive = |name, failure| Check::inconclusive(name, &client.error(Op::Check, None)(failure));
    let mut checks =
        server.map_or_else(|failure| vec![inconclusive("server", failure)], |checks| checks.value);
    checks.push(conditions.unwrap_or_else(|failure| inconclusive("conditions", failure)));
    checks
}

/// Checks that the database refuses each kind of write whose condition fails. Exclusion depends on nothing else.
async fn check_conditions<B: Backend>(client: &Client<B>) -> Result<Check> {
    let id =
        ClaimId::random().map_err(|error| Failure::new(StoreErrorKind::Unexpected, error.to_string()))?;
    let key = Key { kind: Kind::Lock, name: format!("leasehold-doctor-{}", hex_id(id)) };
    let now = schema::time(client.link.clock.wall_micros());
    // A database may keep the version if the text does not change.
    let key = &key;
    let write = |previous: Option<Version<B>>, number: u64| async move {
        let text = schema::encode(&Lock::default(), now.after(Duration::from_micros(number)));
        let written = client.write(key, Lane::Ordinary, previous, Write::of(text)).await?;
        Ok::<_, Failure>(written.and_then(|written| written.document).map(|document| document.version))
    };
    let refused = || Failure::new(StoreErrorKind::Protocol, "it has refused a write whose condition holds");
    let first = write(None, 1).await?.ok_or_else(refused)?;
    let second = write(Some(first.clone()), 2).await?.ok_or_else(refused)?;
    let (created, replaced) = try_join(write(None, 3), write(Some(first.clone()), 4)).await?;
    let is_deleted = client.delete(key, &first).await?;
    let accepted = [
        (created.is_some(), "created a document that existed"),
        (replaced.is_some(), "replaced a document that had changed"),
        (is_deleted, "deleted a document that had changed"),
    ];
    for version in [Some(second), created, replaced].iter().flatten() {
        client.delete(key, version).await?;
    }
    let Some((_, what)) = accepted.into_iter().find(|(is_accepted, _)| *is_accepted) else {
        return Ok(Check::ok("conditions", "a write whose condition fails is refused"));
    };
    let says = format!("the store has {what}, so two clients can hold one lock");
    Ok(Check::failed(
        "conditions",
        Code::PROMISE,
        says,
        "use a server or proxy that supports conditional writes",
    ))
}

/// Makes the two writes that any lock needs.
pub(crate) async fn create_and_delete<B: Backend>(client: &Client<B>, name: &LockName) -> Result<()> {
    let key = Key::of(Kind::Lock, name);
    let write = Write::of(schema::encode(&Lock::default(), BootTime::default()));
    let Some(created) = client.write(&key, Lane::Ordinary, None, write).await?.and_then(|it| it.document)
    else {
        return Err(Failure::new(StoreErrorKind::Unavailable, "the lock is in use")
            .help("choose an unused lock name"));
    };
    client.delete(&key, &created.version).await.map(drop)
}
