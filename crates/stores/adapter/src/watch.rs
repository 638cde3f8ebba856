//! Waits for a lock to change: by the backend's notifications, which a lock's waiters share, or else by polling.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Backoff, BootTime, Cursor, LockName, Queue, Readiness, Wake, Watch};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::backend::{Backend, Connection as _, Key, Kind};
use crate::conn::{Lane, Link};
use crate::error::Result;
use crate::state::Client;
use crate::state::view::View;

/// The most locks with notifications. Each takes a connection.
const MAX_STREAMS: usize = 8;
/// How long a stream outlasts its waiters, who come back after each attempt. A failed one is retried after this long.
const LINGER: Duration = Duration::from_secs(5);
const POLL: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(250)).with_jitter(0.3);
/// The interval for polls beside notifications, and for holders, who also learn of a loss when they renew.
const SLOW_POLL: Duration = Duration::from_secs(3);
/// The waiters of a longer queue poll, because every stream costs the server work for each change of the lock.
const MAX_NOTIFIED: u32 = 3;
const MAX_POLL_PER_POSITION: Duration = Duration::from_millis(50);
/// Longer than the time between a waiter's refreshes, which also read the lock.
const MAX_POLL: Duration = Duration::from_secs(1);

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
        since: &Cursor,
    ) -> Result<()> {
        let Some((watch, delay)) = parse(since) else { return Ok(()) };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let key = Key::of(Kind::Lock, name);
        let clock = &client.link.clock;
        let mut backoff = POLL;
        loop {
            let mut changes = self.subscribe(&key);
            let is_notified = changes.as_mut().is_some_and(|changes| *changes.borrow_and_update());
            let loaded = client.read(&key, Lane::Ordinary, true).await?;
            let queue = View::load(client, &key.name, &loaded)?.queue;
            let expiry = match queue.readiness(loaded.now, watch) {
                Readiness::Ready => {
                    // The claim that follows then needs no read.
                    if let (Watch::Turn(_), Some(document)) = (watch, loaded.document) {
                        client.remember(&key, document);
                    }
                    return Ok(());
                }
                Readiness::NotBefore(until) => until.since(loaded.now),
                Readiness::NotYet => SLOW_POLL,
            };
            let interval = match long_queue_interval(&queue, watch, loaded.now) {
                Some(interval) => {
                    changes = None;
                    interval.max(loaded.received.since(loaded.sent))
                }
                None => {
                    changes = changes.or_else(|| self.open(&client.link, &key));
                    if is_notified || matches!(watch, Watch::Hold(_)) {
                        SLOW_POLL
                    } else {
                        backoff.next_delay()
                    }
                }
            };
            let changed = async { Some(changes.as_mut()?.changed().await) };
            tokio::select! {
                Some(Ok(())) = changed => {}
                () = tokio::time::sleep(interval) => {}
                () = clock.sleep_until(loaded.received.after(expiry)) => {}
            }
        }
    }

    fn subscribe(&self, key: &Key) -> Option<watch::Receiver<bool>> {
        let mut streams = self.0.lock().ignore_poison();
        streams.retain(|_, stream| !stream.1.is_finished());
        streams.get(key).map(|stream| stream.0.subscribe())
    }

    /// Starts a lock's stream. Its first notification comes when it is open.
    fn open<B: Backend>(&self, link: &Arc<Link<B>>, key: &Key) -> Option<watch::Receiver<bool>> {
        let mut streams = self.0.lock().ignore_poison();
        if link.profile.wake == Wake::Push && streams.len() < MAX_STREAMS && !streams.contains_key(key) {
            let sender = Arc::new(watch::Sender::new(false));
            let changes = sender.subscribe();
            let task = tokio::spawn(follow(link.clone(), key.clone(), sender.clone()));
            streams.insert(key.clone(), Stream(sender, task));
            return Some(changes);
        }
        // Another task has opened it since the read, and may already have been notified.
        let mut changes = streams.get(key)?.0.subscribe();
        changes.mark_changed();
        Some(changes)
    }

    pub(crate) fn close(&self) {
        self.0.lock().ignore_poison().clear();
    }
}

/// Returns the cursor for a wait. In a long queue it also has the milliseconds until the first poll.
pub(crate) fn cursor(queue: &Queue, watch: Watch, now: BootTime) -> Cursor {
    let Some(delay) = long_queue_interval(queue, watch, now) else { return watch.cursor() };
    let millis = u16::try_from(delay.as_millis()).unwrap_or(u16::MAX);
    Cursor::new([watch.cursor().as_bytes(), &millis.to_be_bytes()].concat())
}

fn parse(cursor: &Cursor) -> Option<(Watch, Duration)> {
    if let Some(watch) = Watch::parse(cursor) {
        return Some((watch, Duration::ZERO));
    }
    let (watch, millis) = cursor.as_bytes().split_last_chunk()?;
    Some((Watch::parse(&Cursor::new(watch))?, Duration::from_millis(u16::from_be_bytes(*millis).into())))
}

/// Returns when a waiter in a long queue should look again: halfway to its expected turn.
fn long_queue_interval(queue: &Queue, watch: Watch, now: BootTime) -> Option<Duration> {
    let waiters = || queue.members.iter().filter(|entry| entry.held.is_none());
    let length = u32::try_from(waiters().count()).ok().filter(|length| *length > MAX_NOTIFIED)?;
    let (position, _) = (1..).zip(waiters()).find(|(_, entry)| watch == Watch::Turn(entry.id))?;
    // The first waiter has moved up about the queue's length since it joined.
    let per_turn = now.since(waiters().next()?.since) / length;
    Some((per_turn * (2 * position - 1) / 4).min(MAX_POLL_PER_POSITION * position).min(MAX_POLL))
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
