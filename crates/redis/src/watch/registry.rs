//! Tracks this client's waiters and delivers notifications to them, using one Pub/Sub connection per server.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, ClaimId, Grant, ServerTime, fault};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::conn::cluster::NodeObserver;
use crate::conn::link::Live;
use crate::conn::router::Node;
use crate::error::{Fail, Result};
use crate::schema::keys::tag_for;
use crate::watch::handoff::{Handed, Stood};
use crate::watch::keyspace::{self, Ears, Order};
use crate::watch::pubsub::{self, Heard, Sink, Stream};

/// How often a Pub/Sub connection is pinged, because a quiet connection may be dead.
const TRY_EVERY: Duration = Duration::from_secs(5);
/// A waiter registration that has not been used for this long is removed.
const STALE: Duration = Duration::from_secs(60);
/// A slot's channel is unsubscribed after this many ping intervals without a waiter.
const IDLE: u32 = 12;
const MANY: usize = 64;

/// The waiter registry of one store.
#[derive(Debug)]
pub(crate) struct Wakes {
    /// A random client id that makes this client's channel names unique.
    me: String,
    /// The notification channel on a server that is not part of a cluster.
    channel: Arc<str>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    waits: HashMap<ClaimId, Registered>,
    claims: u64,
    /// The Pub/Sub connections, by node number.
    hearings: HashMap<u64, Hearing>,
}

/// A Pub/Sub connection to one server.
#[derive(Debug)]
struct Hearing {
    /// The subscribed channels, each with its number of consecutive ping intervals without a waiter.
    channels: HashMap<Arc<str>, u32>,
    ears: Ears,
    joins: UnboundedSender<Join>,
    task: Option<tokio::task::AbortHandle>,
}

/// A request to subscribe to a channel, with a sender for the result.
type Join = (Arc<str>, oneshot::Sender<Result<()>>);

/// The destination of a claim's notifications: a channel on the server that stores the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ear {
    node: u64,
    pub(crate) channel: Arc<str>,
}

#[derive(Debug)]
struct Registered {
    pushes: watch::Sender<u64>,
    /// The notification count just before the claim was sent.
    before: u64,
    /// The deadline for the next poll.
    until: Option<BootTime>,
    touched: BootTime,
    /// The sequence number of the latest claim request, used to detect stale cursors.
    claimed: u64,
    /// Where notifications arrive, if this client sent the claim and expects any.
    ear: Option<Ear>,
    /// The response to the latest request. Cleared before the next one is sent.
    stood: Option<Stood>,
    /// The grant from a direct handoff, if a notification carried one.
    handed: Option<Handed>,
}

/// A receiver for one claim's notifications.
#[derive(Debug)]
pub(crate) struct Pushes {
    heard: watch::Receiver<u64>,
    before: u64,
    pub(crate) until: Option<BootTime>,
    /// The sequence number of the latest claim request.
    pub(crate) claimed: u64,
}

impl Pushes {
    /// Waits until a notification has arrived since the claim was sent, or the claim is unregistered.
    pub(crate) async fn next(&mut self) {
        let before = self.before;
        drop(self.heard.wait_for(|pushes| *pushes != before).await);
    }
}

impl Wakes {
    pub(crate) fn new() -> Result<Self> {
        let mut bytes = [0; 8];
        getrandom::fill(&mut bytes).map_err(|error| {
            Fail::new(
                leasehold_core::StoreErrorKind::Unexpected,
                format!("cannot generate random bytes: {error}"),
            )
        })?;
        let me = format!("{:016x}", u64::from_be_bytes(bytes));
        // Start at a random sequence number, so that another client's cursor is not mistaken for one of this
        // client's.
        let inner = Inner { claims: u64::from_be_bytes(bytes), ..Inner::default() };
        Ok(Self { channel: format!("lh:wake:{me}").into(), me, inner: Mutex::new(inner) })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the notification channel for a lock on `node`. `slot` is the lock's slot in a cluster, where
    /// scripts publish to a shard channel of that slot and learn whether it has a subscriber. Without shard
    /// channels, notifications are broadcast to all nodes and scripts cannot tell whether they were received.
    pub(crate) fn ear(&self, node: &Node, slot: Option<u16>) -> Ear {
        let channel = match slot {
            None => self.channel.clone(),
            Some(_) if node.tells_all.load(Ordering::SeqCst) => format!("lh:wake:~{}", self.me).into(),
            Some(slot) => format!("lh:wake:{{{}}}:{}", tag_for(slot), self.me).into(),
        };
        Ear { node: node.number, channel }
    }

    /// Returns whether the channel is subscribed.
    pub(crate) fn hears(&self, ear: &Ear) -> bool {
        self.lock().hears(ear)
    }

    /// Registers a claim before it is sent, so that no notification is missed. Returns the request's sequence
    /// number.
    pub(crate) fn expect(&self, id: ClaimId, now: BootTime, ear: Option<&Ear>) -> u64 {
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.claims = inner.claims.wrapping_add(1);
        // Sweep only occasionally. Otherwise the cost of a claim would grow with the number of waiters.
        if inner.waits.len() >= MANY
            && inner.claims.is_multiple_of(inner.waits.len().next_power_of_two() as u64)
        {
            let stale =
                |wait: &Registered| now.since(wait.touched) >= STALE && wait.pushes.receiver_count() == 0;
            let gone: Vec<ClaimId> =
                inner.waits.iter().filter(|(_, wait)| stale(wait)).map(|(id, _)| *id).collect();
            gone.into_iter().for_each(|id| inner.forget(id));
        }
        let claimed = inner.claims;
        let pushes = || watch::Sender::new(0);
        let fresh = || Registered {
            pushes: pushes(),
            before: 0,
            until: None,
            touched: now,
            claimed,
            ear: None,
            stood: None,
            handed: None,
        };
        if inner.waits.get(&id).is_some_and(|wait| wait.ear.is_some() && wait.ear.as_ref() != ear) {
            inner.unhear(id);
        }
        let wait = inner.waits.entry(id).or_insert_with(fresh);
        wait.before = *wait.pushes.borrow();
        (wait.until, wait.touched, wait.claimed) = (None, now, claimed);
        wait.ear = ear.cloned();
        wait.stood = None;
        claimed
    }

    /// Returns whether the claim is registered as a waiter.
    pub(crate) fn expects(&self, id: ClaimId) -> bool {
        self.lock().waits.contains_key(&id)
    }

    /// Records the response to a waiting claim, and when to poll if no notification arrives.
    pub(crate) fn look_at(&self, id: ClaimId, stood: Stood, until: Option<BootTime>) {
        if let Some(wait) = self.lock().waits.get_mut(&id) {
            (wait.until, wait.stood) = (until, Some(stood));
        }
    }

    /// Returns the grant from a direct handoff and the server time of the last response, if the handoff can
    /// be verified.
    pub(crate) fn handed(&self, claim: &Claim, by: &Arc<Live>, now: BootTime) -> Option<(Grant, ServerTime)> {
        let inner = self.lock();
        let Registered { stood: Some(stood), handed: Some(handed), .. } = inner.waits.get(&claim.id)? else {
            return None;
        };
        Some((handed.left(claim, stood, by, now)?, stood.at))
    }

    /// Returns a receiver for a registered claim's notifications.
    pub(crate) fn pushes(&self, id: ClaimId) -> Option<Pushes> {
        let inner = self.lock();
        let wait = inner.waits.get(&id)?;
        let heard = wait.pushes.subscribe();
        Some(Pushes { heard, before: wait.before, until: wait.until, claimed: wait.claimed })
    }

    /// Returns whether the claim's channel is subscribed.
    pub(crate) fn hears_of(&self, id: ClaimId) -> bool {
        let inner = self.lock();
        inner.waits.get(&id).and_then(|wait| wait.ear.as_ref()).is_some_and(|ear| inner.hears(ear))
    }

    /// Sets or clears the keyspace channel of a third-party key for which this claim is the first waiter. If
    /// the server sends keyspace events, the claim is woken when the key is removed.
    pub(crate) fn mind(&self, id: ClaimId, foreign: Option<String>) {
        let mut inner = self.lock();
        let Some(channel) = foreign else { return inner.unhear(id) };
        let node = inner.waits.get(&id).and_then(|wait| wait.ear.as_ref()).map(|ear| ear.node);
        if let Some(hearing) = node.and_then(|node| inner.hearings.get_mut(&node)) {
            hearing.ears.hear(id, channel);
        }
    }

    /// Unregisters a claim and wakes any task that is still waiting on it.
    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().forget(id);
    }

    fn heard(&self, node: u64, heard: Heard) {
        let mut inner = self.lock();
        match heard {
            Heard::Nothing => {}
            Heard::Ended(_) if fault!("cluster_forgets_waiters") => {}
            Heard::Ended(channel) => {
                if let Some(hearing) = inner.hearings.get_mut(&node) {
                    hearing.channels.remove(channel.as_str());
                }
                // Notifications may have been missed.
                inner.push_those(|wait| {
                    wait.ear.as_ref().is_some_and(|ear| ear.node == node && *ear.channel == *channel)
                });
            }
            Heard::Message { channel, text } => {
                if !keyspace::is_of_events(&channel) {
                    let told = Handed::parse(&text);
                    if let Some((wait, handed)) =
                        told.and_then(|(id, got)| Some((inner.waits.get_mut(&id)?, got)))
                    {
                        wait.handed = handed;
                        wait.push();
                    }
                } else if keyspace::is_end(&text) {
                    inner.push_listeners(node, &channel);
                }
            }
        }
    }

    /// Subscribes to or unsubscribes from a keyspace channel. Returns whether the connection is still usable.
    /// A rejected subscription is not an error, because waiters also poll.
    async fn obey(&self, node: u64, order: Order, sink: &mut Sink) -> bool {
        let done = match &order {
            Order::Hear(channel) => timeout(TRY_EVERY, sink.subscribe(channel)).await,
            Order::Forget(channel) => timeout(TRY_EVERY, sink.unsubscribe(channel)).await,
        };
        match (done, order) {
            (Ok(Ok(())), Order::Hear(channel)) => self.lock().push_listeners(node, &channel),
            (Ok(Ok(())), Order::Forget(_)) => {}
            (Ok(Err(fail)), _) if !fail.outcome_unknown() => {
                if let Some(hearing) = self.lock().hearings.get_mut(&node) {
                    hearing.ears.refused();
                }
            }
            (Ok(Err(_)) | Err(_), _) => return false,
        }
        true
    }

    /// Subscribes to another notification channel. Returns whether the connection is still usable.
    async fn join(&self, node: u64, (channel, joined): Join, sink: &mut Sink) -> bool {
        let done = match timeout(TRY_EVERY, sink.subscribe(&channel)).await {
            Ok(done) => done,
            Err(_) => return false,
        };
        let good = !done.as_ref().is_err_and(Fail::outcome_unknown);
        if done.is_ok()
            && let Some(hearing) = self.lock().hearings.get_mut(&node)
        {
            hearing.channels.insert(channel, 0);
        }
        drop(joined.send(done));
        good
    }

    /// Unsubscribes from idle slot channels. Returns whether the connection is still usable.
    async fn leave_idle(&self, node: u64, sink: &mut Sink) -> bool {
        let idle = self.lock().idle(node);
        for channel in idle {
            if !matches!(timeout(TRY_EVERY, sink.unsubscribe(&channel)).await, Ok(Ok(()))) {
                return false;
            }
        }
        true
    }

    /// Forgets a server's subscription and wakes all its waiters, because notifications may have been missed.
    fn deafen(&self, node: u64) {
        let mut inner = self.lock();
        inner.hearings.remove(&node);
        inner.push_those(|wait| wait.ear.as_ref().is_some_and(|ear| ear.node == node));
    }

    /// Subscribes to the notification channel if necessary. Returns the channel in use, which is the
    /// broadcast channel if shard channels are unavailable.
    pub(crate) async fn listen(self: &Arc<Self>, node: &Node, slot: Option<u16>) -> Result<Ear> {
        let _alone = node.subscribing.lock().await;
        let ear = self.ear(node, slot);
        if self.hears(&ear) {
            return Ok(ear);
        }
        if !self.lock().hearings.contains_key(&node.number) {
            let (sink, stream) = pubsub::open(node, &ear.channel).await?;
            self.spawn(node, &ear, sink, stream);
        }
        if self.hears(&ear) {
            return Ok(ear);
        }
        match self.ask_to_join(&ear, node.link.limit()).await {
            Err(fail) if fail.is("NOPERM") || fail.is_unknown_command() => {
                node.tells_all.store(true, Ordering::SeqCst);
                let ear = self.ear(node, slot);
                if !self.hears(&ear) {
                    self.ask_to_join(&ear, node.link.limit()).await?;
                }
                Ok(ear)
            }
            joined => joined.map(|()| ear),
        }
    }

    async fn ask_to_join(&self, ear: &Ear, limit: Duration) -> Result<()> {
        let (joined, answer) = oneshot::channel();
        if let Some(hearing) = self.lock().hearings.get(&ear.node) {
            drop(hearing.joins.send((ear.channel.clone(), joined)));
        }
        let ended = || Fail::new(leasehold_core::StoreErrorKind::Unavailable, "the subscription has ended");
        timeout(limit, answer).await.ok().and_then(std::result::Result::ok).unwrap_or_else(|| Err(ended()))
    }

    fn spawn(self: &Arc<Self>, node: &Node, ear: &Ear, mut sink: Sink, mut stream: Stream) {
        let node = node.number;
        let end = End(self.clone(), node);
        let (orders, mut given) = mpsc::unbounded_channel();
        let (joins, mut joining) = mpsc::unbounded_channel();
        // Outside a cluster, the connection is already subscribed to the channel.
        let listens = matches!(sink, Sink::Server(_));
        let channels = listens.then(|| (ear.channel.clone(), 0)).into_iter().collect();
        let hearing = Hearing { channels, ears: Ears::over(orders), joins, task: None };
        self.lock().hearings.insert(node, hearing);
        let wakes = self.clone();
        let task = tokio::spawn(async move {
            let _end = end;
            let mut tries = tokio::time::interval(TRY_EVERY);
            tries.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            // Skip the immediate first tick, because the server has just responded.
            tries.reset();
            loop {
                let good = tokio::select! {
                    heard = stream.next() => {
                        let Some(heard) = heard else { return };
                        wakes.heard(node, heard);
                        true
                    }
                    // The store owns the senders and aborts this task when it is dropped.
                    Some(order) = given.recv() => wakes.obey(node, order, &mut sink).await,
                    Some(join) = joining.recv() => wakes.join(node, join, &mut sink).await,
                    _ = tries.tick() => {
                        let answers = timeout(TRY_EVERY, sink.answers()).await;
                        answers.is_ok_and(|answers| answers) && wakes.leave_idle(node, &mut sink).await
                    }
                };
                if !good {
                    return;
                }
            }
        });
        let task = task.abort_handle();
        match self.lock().hearings.get_mut(&node) {
            Some(hearing) => hearing.task = Some(task),
            None => task.abort(),
        }
    }

    /// Closes the subscription to one server, which wakes its waiters.
    pub(crate) fn leave(&self, node: u64) {
        let task = self.lock().hearings.get_mut(&node).and_then(|hearing| hearing.task.take());
        if let Some(task) = task {
            task.abort();
        }
    }

    /// Closes all subscriptions.
    pub(crate) fn close(&self) {
        let nodes: Vec<u64> = self.lock().hearings.keys().copied().collect();
        nodes.into_iter().for_each(|node| self.leave(node));
    }
}

impl Registered {
    fn push(&self) {
        self.pushes.send_modify(|pushes| *pushes += 1);
    }
}

impl Inner {
    fn hears(&self, ear: &Ear) -> bool {
        self.hearings.get(&ear.node).is_some_and(|hearing| hearing.channels.contains_key(&ear.channel))
    }

    fn push_those(&mut self, which: impl Fn(&Registered) -> bool) {
        self.waits.values().filter(|wait| which(wait)).for_each(Registered::push);
    }

    /// Wakes the claims that are waiting for a third-party key to be removed.
    fn push_listeners(&self, node: u64, channel: &str) {
        let Some(hearing) = self.hearings.get(&node) else { return };
        hearing.ears.listeners(channel).filter_map(|id| self.waits.get(&id)).for_each(Registered::push);
    }

    /// Stops listening to keyspace events for this claim.
    fn unhear(&mut self, id: ClaimId) {
        let node = self.waits.get(&id).and_then(|wait| wait.ear.as_ref()).map(|ear| ear.node);
        if let Some(hearing) = node.and_then(|node| self.hearings.get_mut(&node)) {
            hearing.ears.forget(id);
        }
    }

    fn forget(&mut self, id: ClaimId) {
        self.unhear(id);
        self.waits.remove(&id);
    }

    /// Removes and returns the slot channels that have had no waiter for more than `IDLE` ping intervals.
    fn idle(&mut self, node: u64) -> Vec<Arc<str>> {
        let ears = self.waits.values().filter_map(|wait| wait.ear.as_ref());
        let used: HashSet<&str> = ears.filter(|ear| ear.node == node).map(|ear| &*ear.channel).collect();
        let Some(hearing) = self.hearings.get_mut(&node) else { return Vec::new() };
        let mut idle = Vec::new();
        for (channel, tries) in &mut hearing.channels {
            *tries = if used.contains(&**channel) { 0 } else { *tries + 1 };
            if *tries > IDLE && pubsub::is_of_a_slot(channel) {
                idle.push(channel.clone());
            }
        }
        hearing.channels.retain(|channel, _| !idle.contains(channel));
        idle
    }
}

/// Wakes a subscription's waiters when its task ends for any reason, including runtime shutdown.
struct End(Arc<Wakes>, u64);

impl Drop for End {
    fn drop(&mut self) {
        self.0.deafen(self.1);
    }
}

impl NodeObserver for Wakes {
    fn node_removed(&self, node: u64) {
        self.leave(node);
    }
}
