//! Deferred cooldowns, which implement the lock delay and `at_least` for a lease that ends without a release.
//!
//! A deferred cooldown is a persistent node. It has no effect while the lease's node exists, and blocks the
//! lock from that node's removal until it expires by the server's clock. A release deletes both nodes
//! atomically.

use leasehold_core::{Claim, LockDelay, Note, fault};

use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, MultiWriteError, Permission};
use crate::error::Result;
use crate::schema::paths::parent;
use crate::state::Context;
use crate::state::cooldown::CooldownEntry;

/// Writes or refreshes a lease's deferred cooldown. Must be called before the grant or renewal is
/// reported.
pub(crate) async fn write_deferred_cooldown(cx: &Context, session: &Session, claim: &Claim) -> Result<()> {
    let LockDelay { delay, at_least } = claim.lock_delay;
    // A minimum that ends before the lease needs no node. An unrenewed lease ends at its TTL even if its
    // session lives on.
    let has_deferred = !delay.is_zero() || at_least > claim.ttl.min(session.lifetime);
    if !has_deferred || fault!("zookeeper_skips_lock_delay") {
        return Ok(());
    }
    if !cx.claims.update(claim.id, |local| local.has_deferred = true) {
        return Ok(());
    }
    let path = cx.paths.deferred_cooldown(&claim.name, claim.id);
    let data = CooldownEntry::encode_deferred(at_least, delay, session.lifetime, &claim.owner, &Note::NONE);
    let client = session.client();
    let persistent = CreateMode::Persistent.with_acls(session.acls());
    loop {
        match session.try_call(client.create(&path, &data, &persistent)).await? {
            Ok(_) => return Ok(()),
            Err(Error::NoNode) => session.ensure_container(parent(&path), Permission::NONE).await?,
            // A renewal moves the start of the lock delay, while `at_least` still counts from the grant.
            Err(Error::NodeExists) if delay.is_zero() => return Ok(()),
            Err(Error::NodeExists) => match session.try_call(client.set_data(&path, &data, None)).await? {
                Ok(_) => return Ok(()),
                Err(Error::NoNode) => {}
                Err(error) => return Err(error.into()),
            },
            Err(error) => return Err(error.into()),
        }
    }
}

/// Deletes a node and its deferred cooldown atomically.
pub(crate) async fn delete_with_deferred(session: &Session, path: &str, deferred: &str) -> Result<bool> {
    let mut multi = session.client().new_multi_writer();
    multi.add_delete(path, None);
    multi.add_delete(deferred, None);
    match session.try_call(multi.commit()).await? {
        Ok(_) => Ok(true),
        Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoNode }) => Ok(false),
        Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => session.delete(path).await,
        Err(MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source }) => {
            Err(source.into())
        }
    }
}
