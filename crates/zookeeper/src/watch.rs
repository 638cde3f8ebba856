//! Waits for a lock to change. A waiter watches only the node that blocks it where possible, so that a
//! release wakes just one waiter.

use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{ClaimId, LockMode, LockName, Verdict, admit, fault};
use zookeeper_client::{Error, OneshotWatcher};

use crate::fail::Result;
use crate::holds::Hold;
use crate::line::View;
use crate::session::Session;
use crate::store::ZooKeeperStore;

/// The poll interval, as a fallback for watches.
const POLL: Duration = Duration::from_secs(5);

impl ZooKeeperStore {
    /// Waits until a claim may be admitted.
    pub(crate) async fn await_turn(&self, name: &LockName, id: ClaimId) -> Result<()> {
        // Keep the queue entry from expiring during the wait, and during the move, which may have to connect
        // first.
        let _stays = self.0.holds.stays(id);
        if !self.step_back(id).await? {
            return Ok(());
        }
        let Some(Hold { session, share, node, .. }) = self.0.holds.get(id) else { return Ok(()) };
        let line = self.0.paths.line(name);
        // Checking for cooldowns takes two more requests, so do it only near the front of the queue.
        let mut near = false;
        loop {
            if session.has_ended() {
                return Ok(());
            }
            let view = if near {
                self.look(&session, name).await?
            } else {
                View::parse(&line, Ok(self.children(&session, &line).await?), Err(Error::NoNode))?
            };
            let ahead = match view.place_of(id) {
                Some(ahead) => ahead,
                // The queue entry is gone.
                None if node.is_some() => return Ok(()),
                None => view.members.len(),
            };
            if let Some((closure, shut)) = self.closed(&session, &view).await? {
                let (stat, watcher) = session.ask(session.client().check_and_watch_stat(&shut)).await?;
                if stat.is_some() {
                    self.told(&session, watcher, closure.left).await;
                }
                continue;
            }
            match admit(&view.shares(ahead), share) {
                Verdict::Admit if !near => near = true,
                Verdict::Admit => {
                    let first =
                        node.filter(|_| ahead == 0 && share == LockMode::EXCLUSIVE).map(|node| node.token);
                    let _ = self.0.holds.change(id, |hold| hold.first = first);
                    return Ok(());
                }
                Verdict::Behind(at) => {
                    near = ahead == 1;
                    let before = if fault!("zookeeper_watches_the_first") { 0 } else { at };
                    let path = format!("{line}/{}", view.members[before].node);
                    let (stat, watcher) = session.ask(session.client().check_and_watch_stat(&path)).await?;
                    if stat.is_some() {
                        self.told(&session, watcher, POLL).await;
                    }
                }
                Verdict::Crowded => {
                    let watched = session.client().list_and_watch_children(&line);
                    let (mut children, watcher) = match session.try_ask(watched).await? {
                        Ok(watched) => watched,
                        Err(Error::NoNode) => continue,
                        Err(error) => return Err(error.into()),
                    };
                    children.sort_unstable();
                    let seen = |node: &String| children.binary_search(node).is_ok();
                    if view.members[..ahead].iter().all(|member| seen(&member.node)) {
                        self.told(&session, watcher, POLL).await;
                    }
                }
            }
        }
    }

    /// Waits until a claim no longer holds the lock.
    pub(crate) async fn await_end(&self, name: &LockName, id: ClaimId) -> Result<()> {
        let (session, node) = match self.0.holds.get(id) {
            Some(Hold { session, node: Some(node), .. }) => (session, node.path),
            _ => {
                let session = self.0.sessions.any().await?;
                let view = self.look_anew(&session, name).await?;
                let Some(place) = view.place_of(id) else { return Ok(()) };
                let node = format!("{}/{}", self.0.paths.line(name), view.members[place].node);
                (session, node)
            }
        };
        while !session.has_ended() {
            let (stat, watcher) = session.ask(session.client().check_and_watch_stat(&node)).await?;
            if stat.is_none() {
                break;
            }
            self.told(&session, watcher, POLL).await;
        }
        Ok(())
    }

    /// Waits until the lock's state differs from `version`.
    pub(crate) async fn await_change(&self, name: &LockName, version: u64) -> Result<()> {
        let session = self.0.sessions.any().await?;
        let (line, shut) = (self.0.paths.line(name), self.0.paths.shut(name));
        while !session.has_ended() {
            // Set the watches before reading, so that no change is missed.
            let children = session.client().list_and_watch_children(&line);
            let stat = session.client().check_and_watch_stat(&line);
            let shut = session.client().check_and_watch_stat(&shut);
            let all = async { Ok::<_, Error>(futures_util::future::join3(children, stat, shut).await) };
            let (children, stat, shut) = session.ask(all).await?;
            let view = self.look(&session, name).await?;
            if view.version() != version {
                break;
            }
            let left = match self.closed(&session, &view).await? {
                Some((closure, _)) => closure.left,
                None if view.is_shut() => break,
                None => POLL,
            };
            let ((_, line), (_, shut)) = (stat?, shut?);
            let children = async {
                match children {
                    Ok((_, watcher)) => drop(watcher.changed().await),
                    // The directory does not exist. The stat watch reports its creation.
                    Err(_) => std::future::pending().await,
                }
            };
            let any = async {
                tokio::select! {
                    () = children => {}
                    _ = line.changed() => {}
                    _ = shut.changed() => {}
                    () = session.ends() => {}
                }
            };
            let _ = self.0.clock.within(left.min(POLL), any).await;
        }
        Ok(())
    }

    /// Waits until the watch fires, the session ends, or it is time to poll.
    async fn told(&self, session: &Session, watcher: OneshotWatcher, most: Duration) {
        let any = async {
            tokio::select! {
                () = watcher.changed().map(drop) => {}
                () = session.ends() => {}
            }
        };
        let most = if fault!("zookeeper_trusts_watches") { Duration::MAX } else { most.min(POLL) };
        let _ = self.0.clock.within(most, any).await;
    }
}
