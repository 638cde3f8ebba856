//! Waits for a lock to change: by the backend's notifications, which a lock's waiters share, or else by polling.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use leasehold_core::{Backoff, LockName, Readiness, Wake, Watch};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::backend::{Backend, Connection as _, Key, Kind};
use crate::conn::{Lane, Link};
use crate::error::Result;
use crate::state::view::View;
use crate::state::{Client, locked};

/// The most locks with notifications. Each takes a connection.
const MAX_STREAMS: usize = 8;
/// How long a stream outlasts its waiters, who come back after each attempt. A failed one is retried after this long.
const LINGER: Duration = Duration::from_secs(5);
const POLL: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(250)).with_jitter(0.3);
/// The interval for polls beside notifications, and for holders, who also learn of a loss when they renew.
const SLOW_POLL: Duration = Duration::from_secs(3);
/// The longest that a waiter at the back of the queue ignores notifications.
const MAX_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct Streams(Mutex<HashMap<Key, Stream>>);

/// The value says whether notifications work, and is sent again for each.
#[derive(Debug)]
struct Stream(Arc<watch::Sender<bool>>, JoinHandle<()>);

impl Drop for Stream {
    fn drop(&mut self) {
        self.1.abort();
    }
}

impl Streams {
    /// Waits until the caller should send its request again.
    pub(crate) async fn wait<B: Backend>(
        &self,
        client: &Client<B>,
        name: &LockName,
        watch: Watch,
    ) -> Result<()> {
        let (key, clock, mut backoff) =
            (Key { kind: Kind::Lock, name: name.to_string() }, &client.link.clock, POLL);
        loop {
            let mut changes = self.subscribe(&client.link, &key);
            let is_notified = changes.as_mut().is_some_and(|changes| *changes.borrow_and_update());
            let loaded = client.read(&key, Lane::Ordinary, true).await?;
            let queue = View::load(client, &key.name, &loaded)?.queue;
            let expiry = match queue.readiness(loaded.now, watch) {
                Readiness::Ready => return Ok(()),
                Readiness::NotBefore(until) => until.since(loaded.now),
                Readiness::NotYet => SLOW_POLL,
            };
            let is_slow = is_notified || matches!(watch, Watch::Hold(_));
            // Each waiter ahead needs a request of its own first, so a change concerns this one only later.
            let waiters = queue.members.iter().filter(|entry| entry.held.is_none());
            let ahead =
                (0..).zip(waiters).find(|(_, entry)| matches!(watch, Watch::Turn(id) if id == entry.id));
            let took = loaded.received.since(loaded.sent);
            let pause = ahead.map_or(Duration::ZERO, |(ahead, _)| took.saturating_mul(ahead).min(MAX_PAUSE));
            let changed = async {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                Some(changes.as_mut()?.changed().await)
            };
            tokio::select! {
                Some(Ok(())) = changed => {}
                () = tokio::time::sleep(if is_slow { SLOW_POLL } else { backoff.next_delay() }) => {}
                () = clock.sleep_until(loaded.received.after(expiry)) => {}
            }
        }
    }

    fn subscribe<B: Backend>(&self, link: &Arc<Link<B>>, key: &Key) -> Option<watch::Receiver<bool>> {
        let mut streams = locked(&self.0);
        streams.retain(|_, stream| !stream.1.is_finished());
        if link.profile.wake == Wake::Push && streams.len() < MAX_STREAMS && !streams.contains_key(key) {
            let sender = Arc::new(watch::Sender::new(false));
            streams.insert(
                key.clone(),
                Stream(sender.clone(), tokio::spawn(follow(link.clone(), key.clone(), sender))),
            );
        }
        streams.get(key).map(|stream| stream.0.subscribe())
    }

    pub(crate) fn close(&self) {
        locked(&self.0).clear();
    }
}

/// Passes on notifications for as long as there are waiters.
async fn follow<B: Backend>(link: Arc<Link<B>>, key: Key, sender: Arc<watch::Sender<bool>>) {
    let request = |connection: Arc<B::Connection>| {
        let key = key.clone();
        async move { connection.watch(&key).await }
    };
    let unused = async {
        while {
            sender.closed().await;
            tokio::time::sleep(LINGER).await;
            !sender.is_closed()
        } {}
    };
    let forward = async {
        let opened = link.read(Lane::Ordinary, request).await.ok().and_then(|opened| opened.value);
        if let Some(mut changes) = opened {
            sender.send_replace(true);
            while changes.next().await.is_some() {
                sender.send_replace(true);
            }
            sender.send_replace(false);
        }
        tokio::time::sleep(LINGER).await;
    };
    tokio::select! { () = forward => {}, () = unused => {} }
    sender.send_replace(false);
}
