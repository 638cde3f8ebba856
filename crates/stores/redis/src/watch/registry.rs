//! Tracks this client's waiters and delivers notifications to them, using one Pub/Sub connection per server.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId, fault};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::conn::cluster::NodeObserver;
use crate::conn::router::Node;
use crate::error::{Failure, Result};
use crate::schema::keys::{parse_id, tag_for};
use crate::watch::keyspace::{self, KeyspaceCommand, KeyspaceSubscriptions};
use crate::watch::pubsub::{self, Event, Sink, Stream};

/// How often a Pub/Sub connection is pinged, because a quiet connection may be dead.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// A waiter registration that has not been used for this long is removed.
const STALE_AFTER: Duration = Duration::from_secs(60);
/// A slot's channel is unsubscribed after this many ping intervals without a waiter.
const MAX_IDLE_INTERVALS: u32 = 12;
const MIN_WAITERS_TO_SWEEP: usize = 64;

/// The waiter registry of one store.
#[derive(Debug)]
pub(crate) struct Waiters {
    /// A random client id that makes this client's channel names unique.
    client_id: String,
    /// The notification channel on a server that is not part of a cluster.
    channel: Arc<str>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    by_claim: HashMap<ClaimId, Waiter>,
    last_sequence: u64,
    /// The Pub/Sub connections, by node id.
    subscribers: HashMap<u64, Subscriber>,
}

/// A Pub/Sub connection to one server.
#[derive(Debug)]
struct Subscriber {
    /// The subscribed channels, each with its number of consecutive ping intervals without a waiter.
    channels: HashMap<Arc<str>, u32>,
    keyspace: KeyspaceSubscriptions,
    requests: UnboundedSender<SubscribeRequest>,
    task: Option<tokio::task::AbortHandle>,
}

/// A request to subscribe to a channel, with a sender for the result.
type SubscribeRequest = (Arc<str>, oneshot::Sender<Result<()>>);

/// The destination of a claim's notifications: a channel on the server that stores the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Inbox {
    node: u64,
    pub(crate) channel: Arc<str>,
}

#[derive(Debug)]
struct Waiter {
    notifications: watch::Sender<u64>,
    /// The notification count just before the claim was sent.
    before: u64,
    /// The deadline for the next poll.
    until: Option<BootTime>,
    touched: BootTime,
    /// The sequence number of the latest claim request, used to detect stale cursors.
    sequence: u64,
    /// Where notifications arrive, if this client sent the claim and expects any.
    inbox: Option<Inbox>,
}

/// A receiver for one claim's notifications.
#[derive(Debug)]
pub(crate) struct Notifications {
    receiver: watch::Receiver<u64>,
    before: u64,
    pub(crate) until: Option<BootTime>,
    /// The sequence number of the latest claim request.
    pub(crate) sequence: u64,
}

impl Notifications {
    /// Waits until a notification has arrived since the claim was sent, or the claim is unregistered.
    pub(crate) async fn next(&mut self) {
        let before = self.before;
        drop(self.receiver.wait_for(|notifications| *notifications != before).await);
    }
}

impl Waiters {
    pub(crate) fn new() -> Result<Self> {
        let mut bytes = [0; 8];
        getrandom::fill(&mut bytes).map_err(|error| {
            Failure::new(
                leasehold_core::StoreErrorKind::Unexpected,
                format!("cannot generate random bytes: {error}"),
            )
        })?;
        let client_id = format!("{:016x}", u64::from_be_bytes(bytes));
        // Start at a random sequence number, so that another client's cursor is not mistaken for one of this
        // client's.
        let inner = Inner { last_sequence: u64::from_be_bytes(bytes), ..Inner::default() };
        Ok(Self { channel: format!("lh:wake:{client_id}").into(), client_id, inner: Mutex::new(inner) })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().ignore_poison()
    }

    /// Returns the notification channel for a lock on `node`. `slot` is the lock's slot in a cluster, where
    /// scripts publish to a shard channel of that slot and learn whether it has a subscriber. Without shard
    /// channels, notifications are broadcast to all nodes and scripts cannot tell whether they were received.
    pub(crate) fn inbox(&self, node: &Node, slot: Option<u16>) -> Inbox {
        let channel = match slot {
            _ if node.uses_broadcast.load(Ordering::SeqCst) => format!("lh:wake:~{}", self.client_id).into(),
            None => self.channel.clone(),
            Some(slot) => format!("lh:wake:{{{}}}:{}", tag_for(slot), self.client_id).into(),
        };
        Inbox { node: node.id, channel }
    }

    /// Returns whether the channel is subscribed.
    pub(crate) fn is_subscribed(&self, inbox: &Inbox) -> bool {
        self.lock().is_subscribed(inbox)
    }

    /// Registers a claim before it is sent, so that no notification is missed. Returns the request's sequence
    /// number.
    pub(crate) fn register(&self, id: ClaimId, now: BootTime, inbox: Option<&Inbox>) -> u64 {
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.last_sequence = inner.last_sequence.wrapping_add(1);
        // Sweep only occasionally. Otherwise the cost of a claim would grow with the number of waiters.
        if inner.by_claim.len() >= MIN_WAITERS_TO_SWEEP
            && inner.last_sequence.is_multiple_of(inner.by_claim.len().next_power_of_two() as u64)
        {
            let stale = |waiter: &Waiter| {
                now.since(waiter.touched) >= STALE_AFTER && waiter.notifications.receiver_count() == 0
            };
            let gone: Vec<ClaimId> =
                inner.by_claim.iter().filter(|(_, waiter)| stale(waiter)).map(|(id, _)| *id).collect();
            gone.into_iter().for_each(|id| inner.unregister(id));
        }
        let sequence = inner.last_sequence;
        let fresh = || Waiter {
            notifications: watch::Sender::new(0),
            before: 0,
            until: None,
            touched: now,
            sequence,
            inbox: None,
        };
        if inner
            .by_claim
            .get(&id)
            .is_some_and(|waiter| waiter.inbox.is_some() && waiter.inbox.as_ref() != inbox)
        {
            inner.unwatch_key(id);
        }
        let waiter = inner.by_claim.entry(id).or_insert_with(fresh);
        waiter.before = *waiter.notifications.borrow();
        waiter.until = None;
        waiter.touched = now;
        waiter.sequence = sequence;
        waiter.inbox = inbox.cloned();
        sequence
    }

    /// Records when a waiting claim must poll if no notification arrives.
    pub(crate) fn set_next_poll(&self, id: ClaimId, until: Option<BootTime>) {
        if let Some(waiter) = self.lock().by_claim.get_mut(&id) {
            waiter.until = until;
        }
    }

    /// Returns a receiver for a registered claim's notifications.
    pub(crate) fn notifications(&self, id: ClaimId) -> Option<Notifications> {
        let inner = self.lock();
        let waiter = inner.by_claim.get(&id)?;
        let receiver = waiter.notifications.subscribe();
        Some(Notifications {
            receiver,
            before: waiter.before,
            until: waiter.until,
            sequence: waiter.sequence,
        })
    }

    /// Returns whether the claim's channel is subscribed.
    pub(crate) fn has_subscription(&self, id: ClaimId) -> bool {
        let inner = self.lock();
        inner
            .by_claim
            .get(&id)
            .and_then(|waiter| waiter.inbox.as_ref())
            .is_some_and(|inbox| inner.is_subscribed(inbox))
    }

    /// Sets or clears the keyspace channel of a third-party key for which this claim is the first waiter. If
    /// the server sends keyspace events, the claim is woken when the key is removed.
    pub(crate) fn watch_key(&self, id: ClaimId, foreign: Option<String>) {
        let mut inner = self.lock();
        let Some(channel) = foreign else {
            inner.unwatch_key(id);
            return;
        };
        let node = inner.by_claim.get(&id).and_then(|waiter| waiter.inbox.as_ref()).map(|inbox| inbox.node);
        if let Some(subscriber) = node.and_then(|node| inner.subscribers.get_mut(&node)) {
            subscriber.keyspace.subscribe(id, channel);
        }
    }

    /// Unregisters a claim and wakes any task that is still waiting on it.
    pub(crate) fn unregister(&self, id: ClaimId) {
        self.lock().unregister(id);
    }

    fn on_event(&self, node: u64, event: Event) {
        let mut inner = self.lock();
        match event {
            Event::Ignored => {}
            Event::Unsubscribed(_) if fault!("cluster_skips_resubscribe") => {}
            Event::Unsubscribed(channel) => {
                if let Some(subscriber) = inner.subscribers.get_mut(&node) {
                    subscriber.channels.remove(channel.as_str());
                }
                // Notifications may have been missed.
                inner.notify_where(|waiter| {
                    waiter
                        .inbox
                        .as_ref()
                        .is_some_and(|inbox| inbox.node == node && *inbox.channel == *channel)
                });
            }
            Event::Message { channel, text } => {
                if !keyspace::is_keyspace_channel(&channel) {
                    if let Some(waiter) = parse_id(&text).and_then(|id| inner.by_claim.get(&id)) {
                        waiter.notify();
                    }
                } else if keyspace::is_removal(&text) {
                    inner.notify_key_watchers(node, &channel);
                }
            }
        }
    }

    /// Subscribes to or unsubscribes from a keyspace channel. Returns whether the connection is still usable.
    /// A rejected subscription is not an error, because waiters also poll.
    async fn run_keyspace_command(&self, node: u64, command: KeyspaceCommand, sink: &mut Sink) -> bool {
        let done = match &command {
            KeyspaceCommand::Subscribe(channel) => timeout(PING_INTERVAL, sink.subscribe(channel)).await,
            KeyspaceCommand::Unsubscribe(channel) => timeout(PING_INTERVAL, sink.unsubscribe(channel)).await,
        };
        match (done, command) {
            (Ok(Ok(())), KeyspaceCommand::Subscribe(channel)) => {
                self.lock().notify_key_watchers(node, &channel)
            }
            (Ok(Ok(())), KeyspaceCommand::Unsubscribe(_)) => {}
            (Ok(Err(failure)), _) if !failure.is_unanswered() => {
                if let Some(subscriber) = self.lock().subscribers.get_mut(&node) {
                    subscriber.keyspace.disable();
                }
            }
            (Ok(Err(_)) | Err(_), _) => return false,
        }
        true
    }

    /// Subscribes to another notification channel. Returns whether the connection is still usable.
    async fn add_channel(
        &self,
        node: u64,
        (channel, result_sender): SubscribeRequest,
        sink: &mut Sink,
    ) -> bool {
        let done = match timeout(PING_INTERVAL, sink.subscribe(&channel)).await {
            Ok(done) => done,
            Err(_) => return false,
        };
        let usable = !done.as_ref().is_err_and(Failure::is_unknown);
        if done.is_ok()
            && let Some(subscriber) = self.lock().subscribers.get_mut(&node)
        {
            subscriber.channels.insert(channel, 0);
        }
        drop(result_sender.send(done));
        usable
    }

    /// Unsubscribes from idle slot channels. Returns whether the connection is still usable.
    async fn unsubscribe_idle(&self, node: u64, sink: &mut Sink) -> bool {
        let idle = self.lock().idle(node);
        for channel in idle {
            if !matches!(timeout(PING_INTERVAL, sink.unsubscribe(&channel)).await, Ok(Ok(()))) {
                return false;
            }
        }
        true
    }

    /// Forgets a server's subscription and wakes all its waiters, because notifications may have been missed.
    fn on_disconnect(&self, node: u64) {
        let mut inner = self.lock();
        inner.subscribers.remove(&node);
        inner.notify_where(|waiter| waiter.inbox.as_ref().is_some_and(|inbox| inbox.node == node));
    }

    /// Subscribes to the notification channel if necessary. Returns the channel in use, which is the
    /// broadcast channel if shard channels are unavailable.
    pub(crate) async fn subscribe(self: &Arc<Self>, node: &Node, slot: Option<u16>) -> Result<Inbox> {
        let _guard = node.subscribing.lock().await;
        let inbox = self.inbox(node, slot);
        if self.is_subscribed(&inbox) {
            return Ok(inbox);
        }
        if !self.lock().subscribers.contains_key(&node.id) {
            let (sink, stream) = pubsub::open(node, &inbox.channel).await?;
            self.spawn(node, &inbox, sink, stream);
        }
        if self.is_subscribed(&inbox) {
            return Ok(inbox);
        }
        match self.request_subscription(&inbox, node.link.request_timeout()).await {
            Err(failure) if failure.is("NOPERM") || failure.is_unknown_command() => {
                node.uses_broadcast.store(true, Ordering::SeqCst);
                let inbox = self.inbox(node, slot);
                if !self.is_subscribed(&inbox) {
                    self.request_subscription(&inbox, node.link.request_timeout()).await?;
                }
                Ok(inbox)
            }
            result => result.map(|()| inbox),
        }
    }

    async fn request_subscription(&self, inbox: &Inbox, limit: Duration) -> Result<()> {
        let (result_sender, reply) = oneshot::channel();
        if let Some(subscriber) = self.lock().subscribers.get(&inbox.node) {
            drop(subscriber.requests.send((inbox.channel.clone(), result_sender)));
        }
        let ended =
            || Failure::new(leasehold_core::StoreErrorKind::Unavailable, "the subscription has ended");
        timeout(limit, reply).await.ok().and_then(std::result::Result::ok).unwrap_or_else(|| Err(ended()))
    }

    fn spawn(self: &Arc<Self>, node: &Node, inbox: &Inbox, mut sink: Sink, mut stream: Stream) {
        let node = node.id;
        let guard = DisconnectGuard(self.clone(), node);
        let (commands, mut command_receiver) = mpsc::unbounded_channel();
        let (requests, mut request_receiver) = mpsc::unbounded_channel();
        // Outside a cluster, the connection is already subscribed to the channel.
        let subscribed = matches!(sink, Sink::Server(_));
        let channels = subscribed.then(|| (inbox.channel.clone(), 0)).into_iter().collect();
        let subscriber =
            Subscriber { channels, keyspace: KeyspaceSubscriptions::new(commands), requests, task: None };
        self.lock().subscribers.insert(node, subscriber);
        let waiters = self.clone();
        let task = tokio::spawn(async move {
            let _guard = guard;
            let mut pings = tokio::time::interval(PING_INTERVAL);
            pings.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            // Skip the immediate first tick, because the server has just responded.
            pings.reset();
            loop {
                let usable = tokio::select! {
                    event = stream.next() => {
                        let Some(event) = event else { return };
                        waiters.on_event(node, event);
                        true
                    }
                    // The store owns the senders and aborts this task when it is dropped.
                    Some(command) = command_receiver.recv() => waiters.run_keyspace_command(node, command, &mut sink).await,
                    Some(request) = request_receiver.recv() => waiters.add_channel(node, request, &mut sink).await,
                    _ = pings.tick() => {
                        let pong = timeout(PING_INTERVAL, sink.ping()).await;
                        pong.is_ok_and(|pong| pong) && waiters.unsubscribe_idle(node, &mut sink).await
                    }
                };
                if !usable {
                    return;
                }
            }
        });
        let task = task.abort_handle();
        match self.lock().subscribers.get_mut(&node) {
            Some(subscriber) => subscriber.task = Some(task),
            None => task.abort(),
        }
    }

    /// Closes the subscription to one server, which wakes its waiters.
    pub(crate) fn disconnect(&self, node: u64) {
        let task = self.lock().subscribers.get_mut(&node).and_then(|subscriber| subscriber.task.take());
        if let Some(task) = task {
            task.abort();
        }
    }

    /// Closes all subscriptions.
    pub(crate) fn close(&self) {
        let nodes: Vec<u64> = self.lock().subscribers.keys().copied().collect();
        nodes.into_iter().for_each(|node| self.disconnect(node));
    }
}

impl Waiter {
    fn notify(&self) {
        self.notifications.send_modify(|notifications| *notifications += 1);
    }
}

impl Inner {
    fn is_subscribed(&self, inbox: &Inbox) -> bool {
        self.subscribers
            .get(&inbox.node)
            .is_some_and(|subscriber| subscriber.channels.contains_key(&inbox.channel))
    }

    fn notify_where(&mut self, which: impl Fn(&Waiter) -> bool) {
        self.by_claim.values().filter(|waiter| which(waiter)).for_each(Waiter::notify);
    }

    /// Wakes the claims that are waiting for a third-party key to be removed.
    fn notify_key_watchers(&self, node: u64, channel: &str) {
        let Some(subscriber) = self.subscribers.get(&node) else { return };
        subscriber
            .keyspace
            .listeners(channel)
            .filter_map(|id| self.by_claim.get(&id))
            .for_each(Waiter::notify);
    }

    /// Stops listening to keyspace events for this claim.
    fn unwatch_key(&mut self, id: ClaimId) {
        let node = self.by_claim.get(&id).and_then(|waiter| waiter.inbox.as_ref()).map(|inbox| inbox.node);
        if let Some(subscriber) = node.and_then(|node| self.subscribers.get_mut(&node)) {
            subscriber.keyspace.unsubscribe(id);
        }
    }

    fn unregister(&mut self, id: ClaimId) {
        self.unwatch_key(id);
        self.by_claim.remove(&id);
    }

    /// Removes and returns the slot channels that have had no waiter for too long.
    fn idle(&mut self, node: u64) -> Vec<Arc<str>> {
        let inboxes = self.by_claim.values().filter_map(|waiter| waiter.inbox.as_ref());
        let used: HashSet<&str> =
            inboxes.filter(|inbox| inbox.node == node).map(|inbox| &*inbox.channel).collect();
        let Some(subscriber) = self.subscribers.get_mut(&node) else { return Vec::new() };
        let mut idle = Vec::new();
        for (channel, idle_for) in &mut subscriber.channels {
            *idle_for = if used.contains(&**channel) { 0 } else { *idle_for + 1 };
            if *idle_for > MAX_IDLE_INTERVALS && pubsub::is_shard_channel(channel) {
                idle.push(channel.clone());
            }
        }
        subscriber.channels.retain(|channel, _| !idle.contains(channel));
        idle
    }
}

/// Wakes a subscription's waiters when its task ends for any reason, including runtime shutdown.
struct DisconnectGuard(Arc<Waiters>, u64);

impl Drop for DisconnectGuard {
    fn drop(&mut self) {
        self.0.on_disconnect(self.1);
    }
}

impl NodeObserver for Waiters {
    fn node_removed(&self, node: u64) {
        self.disconnect(node);
    }
}
