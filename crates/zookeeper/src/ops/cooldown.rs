//! Deferred cooldowns, which implement the lock delay and `at_least` for a lease that ends without a release.
//!
//! A deferred cooldown is a persistent node. It has no effect while the lease's node exists, and blocks the
//! lock from that node's removal until it expires by the server's clock. A release deletes both nodes
//! atomically.

use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Cooldown, LockDelay, LockName, Note, fault};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

use crate::fail::Result;
use crate::line::{Shut, View};
use crate::node::{id_of, parent};
use crate::session::Session;
use crate::store::ZooKeeperStore;

impl ZooKeeperStore {
    /// Writes or refreshes a lease's deferred cooldown. Must be called before the grant or renewal is
    /// reported.
    pub(crate) async fn leaves(&self, session: &Session, claim: &Claim) -> Result<()> {
        let LockDelay { delay, at_least } = claim.aftermath;
        // A minimum that ends before the lease needs no node. An unrenewed lease ends at its TTL even if its session lives on.
        let leaves = !delay.is_zero() || at_least > claim.ttl.min(session.life);
        if !leaves || fault!("zookeeper_leaves_nothing") {
            return Ok(());
        }
        if !self.0.holds.change(claim.id, |hold| hold.leaves = true) {
            return Ok(());
        }
        let path = self.0.paths.after(&claim.name, claim.id);
        let data = Shut::left(at_least, delay, session.life, &claim.owner, &Note::NONE);
        let client = session.client();
        let stays = CreateMode::Persistent.with_acls(session.acls());
        let container = CreateMode::Container.with_acls(session.acls());
        loop {
            match session.try_ask(client.create(&path, &data, &stays)).await? {
                Ok(_) => return Ok(()),
                Err(Error::NoNode) => session.ask(client.mkdir(parent(&path), &container)).await?,
                // A renewal moves the start of the lock delay, while `at_least` still counts from the grant.
                Err(Error::NodeExists) if delay.is_zero() => return Ok(()),
                Err(Error::NodeExists) => match session.try_ask(client.set_data(&path, &data, None)).await? {
                    Ok(_) => return Ok(()),
                    Err(Error::NoNode) => {}
                    Err(error) => return Err(error.into()),
                },
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Adds to `view` the deferred cooldowns of leases that are no longer in the queue.
    pub(crate) async fn see_left(
        &self,
        session: &Session,
        name: &LockName,
        left: Result<Vec<String>, Error>,
        view: &mut View,
    ) -> Result<()> {
        let left = match left {
            Ok(left) => left,
            Err(Error::NoNode) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let mut ids: Vec<ClaimId> = left.iter().filter_map(|node| id_of(node)).collect();
        ids.retain(|id| view.place_of(*id).is_none());
        if ids.is_empty() {
            return Ok(());
        }
        // A deferred cooldown is created after its lease's node, so read the queue again to see leases
        // granted since.
        let line = self.0.paths.line(name);
        let now = View::parse(&line, Ok(self.children(session, &line).await?), Err(Error::NoNode))?;
        for id in ids.into_iter().filter(|id| now.place_of(*id).is_none()) {
            let path = self.0.paths.after(name, id);
            if let Some((data, stat)) = session.read(&path).await? {
                view.left.push(Shut::of(path, &data, &stat)?);
            }
        }
        Ok(())
    }

    /// Returns the longest active cooldown and its path. Deletes expired ones.
    pub(crate) async fn closed(&self, session: &Session, view: &View) -> Result<Option<(Cooldown, String)>> {
        let mut longest: Option<(Cooldown, String)> = None;
        for shut in view.shut.iter().chain(&view.left) {
            let now = self.server_time(session).await?;
            let closure = match shut.ended(now) {
                // The first client to see that the lease is gone records the time, and the delay counts from
                // then.
                Some(data) => {
                    let ended = session.client().set_data(shut.path(), &data, Some(shut.version));
                    match session.try_ask(ended).await? {
                        Ok(stat) => Shut::of(shut.path().to_owned(), &data, &stat)?.closure(now),
                        // Another client got there first.
                        Err(Error::BadVersion | Error::NoNode) => shut.closure(now),
                        Err(error) => return Err(error.into()),
                    }
                }
                None => shut.closure(now),
            };
            match closure {
                Some(closure) if longest.as_ref().is_none_or(|(other, _)| other.left < closure.left) => {
                    longest = Some((closure, shut.path().to_owned()));
                }
                Some(_) => {}
                None => {
                    // Ignore a rejection, because another client may have deleted or restarted the cooldown.
                    let over = session.client().delete(shut.path(), Some(shut.version));
                    drop(session.try_ask(over).await?);
                }
            }
        }
        Ok(longest)
    }

    /// Deletes a node and its deferred cooldown atomically.
    pub(crate) async fn take_all_away(&self, session: &Session, path: &str, left: &str) -> Result<bool> {
        let mut step = session.client().new_multi_writer();
        step.add_delete(path, None)?;
        step.add_delete(left, None)?;
        match session.try_ask(step.commit()).await? {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoNode }) => Ok(false),
            Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => {
                self.take_away(session, path).await
            }
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Err(source.into()),
        }
    }
}

/// Returns an upper bound on the time from a lease's last recorded write to its end. The session gets
/// heartbeats for a while after the last renewal, and then lasts for one more timeout.
pub(crate) fn latest_end(life: Duration) -> Duration {
    2 * life
}
