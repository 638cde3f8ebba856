//! Releases: delete the claim's node, optionally start a cooldown, and write a tombstone for an unknown id.

use std::time::Duration;

use leasehold_core::{
    ClaimId, LockName, Note, Owner, Release, ReleaseMode, StoreErrorKind, TOMBSTONE_TTL, Verdict, admit,
    fault,
};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

use crate::fail::{Fail, Result};
use crate::holds::Hold;
use crate::line::{Shut, View};
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

const ROUNDS: usize = 8;
/// How long beyond its TTL this client remembers a released id.
const REMEMBERED: Duration = Duration::from_secs(60);
/// The age in milliseconds after which tombstones are deleted. Each sweep checks `SWEPT` of them.
const SIGNS_KEPT: i64 = 3_600_000;
const SWEPT: usize = 16;

impl ZooKeeperStore {
    pub(crate) async fn end(&self, name: &LockName, id: ClaimId, leave: &ReleaseMode) -> Result<Release> {
        let hold = self.0.holds.get(id);
        let known = hold.as_ref().is_some_and(|hold| hold.node.is_some() && !hold.session.has_ended());
        // Prefer the claim's own session. It orders requests, so no earlier request of the claim can take
        // effect later.
        let session = match &hold {
            Some(hold) if !hold.session.has_ended() => hold.session.clone(),
            _ => self.0.sessions.any().await?,
        };
        let ttl = session.life.max(TOMBSTONE_TTL);
        self.0.holds.end(id, self.0.clock.now(), ttl + REMEMBERED);
        let ended = match hold {
            Some(Hold { node: Some(node), granted, leaves, .. }) if known => {
                let held = granted.is_some();
                let left = leaves.then(|| self.0.paths.after(name, id));
                let gone = self.go(&session, name, &node.path, left.as_deref(), held, leave).await?;
                match (gone, held) {
                    (false, _) => Release::NotHeld,
                    (true, true) => Release::Released,
                    (true, false) => Release::Withdrawn,
                }
            }
            hold => self.end_found(&session, name, id, hold.is_some(), leave).await?,
        };
        self.0.sessions.forget(id);
        Ok(ended)
    }

    /// Releases a claim whose node must be looked up, because another client submitted it or its response was
    /// lost.
    async fn end_found(
        &self,
        session: &Session,
        name: &LockName,
        id: ClaimId,
        ours: bool,
        leave: &ReleaseMode,
    ) -> Result<Release> {
        if !ours && !fault!("zookeeper_no_tombstone") {
            // Write the tombstone before reading, so that a claim in flight either sees it or is seen.
            self.sign(session, id).await?;
        }
        let view = self.look_surely(session, name).await?;
        let place = match view.place_of(id) {
            None if !ours => self.place_of_stranger(session, name, &view, id).await?,
            place => place,
        };
        let Some(place) = place else { return Ok(Release::NotHeld) };
        let held = !view.is_shut() && admit(&view.shares(place), view.members[place].share) == Verdict::Admit;
        let path = format!("{}/{}", self.0.paths.line(name), view.members[place].node);
        let left = self.0.paths.after(name, id);
        let leaves = session.ask(session.client().check_stat(&left)).await?.is_some();
        let gone = self.go(session, name, &path, leaves.then_some(&*left), held, leave).await?;
        // Delete any duplicates created by retries after a lost response.
        let rest = View { members: view.members.iter().skip(place + 1).cloned().collect(), ..view.clone() };
        self.remove(session, name, &rest, id).await?;
        Ok(match (gone, held) {
            (false, _) => Release::NotHeld,
            (true, true) => Release::Released,
            (true, false) => Release::Withdrawn,
        })
    }

    /// Deletes a node and its deferred cooldown. If a holder asks for a cooldown, starts it in the same
    /// operation.
    async fn go(
        &self,
        session: &Session,
        name: &LockName,
        path: &str,
        left: Option<&str>,
        held: bool,
        leave: &ReleaseMode,
    ) -> Result<bool> {
        match leave {
            ReleaseMode::Closed { lasting, note } if held && !lasting.is_zero() => {
                self.go_and_shut(session, name, path, left, *lasting, note).await
            }
            ReleaseMode::Open | ReleaseMode::Closed { .. } => self.go_openly(session, path, left).await,
        }
    }

    async fn go_openly(&self, session: &Session, path: &str, left: Option<&str>) -> Result<bool> {
        match left {
            Some(left) => self.take_all_away(session, path, left).await,
            None => self.take_away(session, path).await,
        }
    }

    async fn go_and_shut(
        &self,
        session: &Session,
        name: &LockName,
        path: &str,
        left: Option<&str>,
        lasting: Duration,
        note: &Note,
    ) -> Result<bool> {
        let mut left = left;
        let at = self.0.paths.shut(name);
        for _ in 0..ROUNDS {
            let Some((data, _)) = session.read(path).await? else { return Ok(false) };
            let by = Value::parse(&data).map_or_else(Owner::default, |value| value.owner);
            let view = self.look(session, name).await?;
            let closure = match &view.shut {
                Some(shut) => shut.closure(self.server_time(session).await?),
                None => None,
            };
            if closure.is_some_and(|closure| closure.left >= lasting) {
                // A shorter cooldown must not replace a longer one.
                return self.go_openly(session, path, left).await;
            }
            let data = Shut::data(lasting, &by, note);
            let stays = CreateMode::Persistent.with_acls(session.acls());
            let mut step = session.client().new_multi_writer();
            match &view.shut {
                Some(shut) => step.add_set_data(&at, &data, Some(shut.version))?,
                None => step.add_create(&at, &data, &stays)?,
            }
            step.add_delete(path, None)?;
            if let Some(left) = left {
                step.add_delete(left, None)?;
            }
            match session.try_ask(step.commit()).await? {
                Ok(_) => return Ok(true),
                Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoNode })
                    if view.shut.is_none() =>
                {
                    session.ask(session.client().mkdir(&self.0.paths.shuts(), &stays)).await?;
                }
                // The deferred cooldown node does not exist.
                Err(MultiWriteError::OperationFailed { index: 2, source: Error::NoNode }) => left = None,
                // Another client changed the cooldown or deleted the lease, so retry.
                Err(MultiWriteError::OperationFailed { .. }) => {}
                Err(MultiWriteError::RequestFailed { source }) => return Err(source.into()),
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the cooldown changed on every attempt to set it"))
    }

    /// Deletes the cooldown nodes that `by` started. Waiters watch those nodes.
    pub(crate) async fn end_cooldowns(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let session = self.0.sessions.any().await?;
        let mut ended = false;
        for _ in 0..ROUNDS {
            let view = self.look_anew(&session, name).await?;
            if !view.is_shut() {
                return Ok(ended);
            }
            let now = self.server_time(&session).await?;
            let mut changed = false;
            for shut in view.shut.iter().chain(&view.left) {
                if shut.closure(now).is_none_or(|closure| closure.by.id() != by.id()) {
                    continue;
                }
                match session.try_ask(session.client().delete(shut.path(), Some(shut.version))).await? {
                    Ok(()) => ended = true,
                    Err(Error::NoNode) => {}
                    Err(Error::BadVersion) => changed = true,
                    Err(error) => return Err(error.into()),
                }
            }
            if !changed {
                return Ok(ended);
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the cooldown changed on every attempt to end it"))
    }

    /// Writes a tombstone for `id` and deletes some old ones.
    async fn sign(&self, session: &Session, id: ClaimId) -> Result<()> {
        let now = match self.try_create(session, &self.0.paths.spent(id), b"").await? {
            Ok(stat) => stat.ctime,
            Err(Error::NodeExists) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let all = self.0.paths.spents();
        let signs = session.ask(session.client().list_children(&all)).await?;
        let from = fastrand::usize(..signs.len().max(1));
        for sign in signs.iter().cycle().skip(from).take(SWEPT.min(signs.len())) {
            let path = format!("{all}/{sign}");
            let Some(stat) = session.ask(session.client().check_stat(&path)).await? else { continue };
            if now.saturating_sub(stat.ctime) > SIGNS_KEPT {
                self.take_away(session, &path).await?;
            }
        }
        Ok(())
    }
}
