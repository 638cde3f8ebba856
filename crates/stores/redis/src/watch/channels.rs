//! Subscribes to the channels of single locks, on which Redisson's layout announces releases.
//!
//! Each server has one task with one connection. The task ends when it has no channels left or its connection fails,
//! which wakes all its listeners.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::conn::router::Node;
use crate::error::{Failure, Result};
use crate::watch::pubsub::{self, Event, Sink};

/// How often the connection is pinged and unused channels are dropped. Also the timeout of its commands.
const TICK: Duration = Duration::from_secs(5);
/// How long listeners poll after a connection could not be opened.
const REOPEN_DELAY: Duration = Duration::from_secs(2);

/// Changes when a message arrives, and closes when the subscription ends.
pub(crate) type Listener = watch::Receiver<()>;

/// A channel to listen to. The sender is dropped if it cannot be subscribed.
type Request = (String, oneshot::Sender<Listener>);

/// The subscriptions of one store, by node id.
#[derive(Debug, Default)]
pub(crate) struct Channels(Mutex<HashMap<u64, UnboundedSender<Request>>>);

impl Channels {
    /// Returns a listener that misses no later message, or `None` if the caller has to poll.
    pub(crate) async fn listen(&self, node: Arc<Node>, channel: String) -> Option<Listener> {
        let (reply, listener) = oneshot::channel();
        {
            let mut tasks = self.lock();
            tasks.retain(|_, requests| !requests.is_closed());
            let requests = tasks.entry(node.id).or_insert_with(|| {
                let (sender, receiver) = mpsc::unbounded_channel();
                tokio::spawn(serve(node, channel.clone(), receiver));
                sender
            });
            requests.send((channel, reply)).ok()?;
        }
        listener.await.ok()
    }

    /// Ends all subscriptions.
    pub(crate) fn close(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, UnboundedSender<Request>>> {
        self.0.lock().ignore_poison()
    }
}

async fn serve(node: Arc<Node>, first_channel: String, mut requests: UnboundedReceiver<Request>) {
    let opened = pubsub::open(&node, &first_channel).await;
    drop(node);
    let Ok((sink, mut stream)) = opened else {
        let _elapsed = timeout(REOPEN_DELAY, async { while requests.recv().await.is_some() {} }).await;
        return;
    };
    let mut subscriber = Subscriber { sink, channels: HashMap::new() };
    let mut ticks = interval(TICK);
    ticks.reset();
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut running = Some(());
    while running.is_some() {
        running = tokio::select! {
            event = stream.next() => event.map(|event| subscriber.on_event(event)),
            request = requests.recv() => match request {
                Some(request) => subscriber.add_listener(request).await,
                None => None,
            },
            _ = ticks.tick() => subscriber.drop_unused().await,
        };
    }
}

/// One connection and its channels. Its methods return `None` when the task should end.
struct Subscriber {
    sink: Sink,
    channels: HashMap<String, Channel>,
}

struct Channel {
    /// `None` once the server has ended the subscription to the shard channel.
    listeners: Option<watch::Sender<()>>,
    /// Whether a listener was added since the last tick.
    is_recent: bool,
}

impl Subscriber {
    fn on_event(&mut self, event: Event) {
        match event {
            Event::Message { channel, .. } => {
                if let Some(Channel { listeners: Some(listeners), .. }) = self.channels.get(&channel) {
                    listeners.send_replace(());
                }
            }
            Event::Unsubscribed(channel) => {
                self.channels.entry(channel).and_modify(|channel| channel.listeners = None);
            }
            Event::Ignored => {}
        }
    }

    async fn add_listener(&mut self, (name, reply): Request) -> Option<()> {
        if self.channels.get(&name).is_none_or(|channel| channel.listeners.is_none()) {
            // In a cluster, Redisson's settings decide which kind of channel it publishes to.
            let is_plain = accepted(self.sink.subscribe(&name)).await?;
            let is_sharded = self.sink.has_shards() && accepted(self.sink.subscribe_shard(&name)).await?;
            if !is_plain && !is_sharded {
                return Some(());
            }
        }
        let channel = self.channels.entry(name).or_insert(Channel { listeners: None, is_recent: true });
        channel.is_recent = true;
        drop(reply.send(channel.listeners.get_or_insert_with(|| watch::Sender::new(())).subscribe()));
        Some(())
    }

    async fn drop_unused(&mut self) -> Option<()> {
        let mut unused = Vec::new();
        self.channels.retain(|name, Channel { listeners, is_recent }| {
            let is_used = std::mem::take(is_recent) || listeners.as_ref().is_some_and(|all| !all.is_closed());
            unused.extend((!is_used).then(|| name.clone()));
            is_used
        });
        if self.channels.is_empty() {
            return None;
        }
        for name in unused {
            accepted(self.sink.unsubscribe(&name)).await?;
            accepted(self.sink.unsubscribe_shard(&name)).await?;
        }
        timeout(TICK, self.sink.ping()).await.ok()?.then_some(())
    }
}

/// Returns whether the server accepted a command, or `None` if the connection is unusable.
async fn accepted(command: impl Future<Output = Result<()>>) -> Option<bool> {
    let result = timeout(TICK, command).await.ok()?;
    (!result.as_ref().is_err_and(Failure::is_unknown)).then_some(result.is_ok())
}
