//! A Pub/Sub connection, with support for shard channels in a cluster.

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use leasehold_core::StoreErrorKind;
use redis::aio::{MultiplexedConnection, PubSubSink};
use redis::{FromRedisValue as _, Msg, PushInfo, PushKind, Value};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::conn::router::Node;
use crate::error::{Failure, Result};

/// The prefix of slot channels. A hash tag follows, as in a key.
const SHARD_PREFIX: &str = "lh:wake:{";

/// Returns whether this is a slot's shard channel.
pub(crate) fn is_shard_channel(channel: &str) -> bool {
    channel.starts_with(SHARD_PREFIX)
}

/// The sending half of the connection, which manages subscriptions.
pub(crate) enum Sink {
    Server(PubSubSink),
    Cluster(MultiplexedConnection),
}

/// The receiving half of the connection.
pub(crate) enum Stream {
    Server(BoxStream<'static, Msg>),
    Cluster(UnboundedReceiver<PushInfo>),
}

/// An event received on the connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Message {
        channel: String,
        text: String,
    },
    /// The server ended this subscription, as it does when the slot moves.
    Unsubscribed(String),
    /// A message that can be ignored.
    Ignored,
}

/// Opens a Pub/Sub connection. Subscribes to `channel` on a single server, and to nothing in a cluster.
pub(crate) async fn open(node: &Node, channel: &str) -> Result<(Sink, Stream)> {
    if node.address.is_none() {
        let (sink, stream) = node.link.subscribe(channel).await?;
        return Ok((Sink::Server(sink), Stream::Server(stream)));
    }
    let (connection, pushes) = node.link.open_push().await?;
    Ok((Sink::Cluster(connection), Stream::Cluster(pushes)))
}

impl Sink {
    pub(crate) async fn subscribe(&mut self, channel: &str) -> Result<()> {
        match self {
            Self::Server(sink) => Ok(sink.subscribe(channel).await?),
            Self::Cluster(_) if is_shard_channel(channel) => self.subscribe_shard(channel).await,
            Self::Cluster(connection) => {
                send_confirmed(connection, "SUBSCRIBE", channel, &PushKind::Subscribe).await
            }
        }
    }

    pub(crate) async fn unsubscribe(&mut self, channel: &str) -> Result<()> {
        match self {
            Self::Server(sink) => Ok(sink.unsubscribe(channel).await?),
            Self::Cluster(_) if is_shard_channel(channel) => self.unsubscribe_shard(channel).await,
            Self::Cluster(connection) => {
                send_confirmed(connection, "UNSUBSCRIBE", channel, &PushKind::Unsubscribe).await
            }
        }
    }

    /// Returns whether this is a connection to a cluster node, which may have shard channels.
    pub(crate) fn has_shards(&self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    /// Subscribes to a shard channel of any name. Does nothing outside a cluster.
    pub(crate) async fn subscribe_shard(&mut self, channel: &str) -> Result<()> {
        let Self::Cluster(connection) = self else { return Ok(()) };
        send_confirmed(connection, "SSUBSCRIBE", channel, &PushKind::SSubscribe).await
    }

    /// Unsubscribes from a shard channel of any name. Does nothing outside a cluster.
    pub(crate) async fn unsubscribe_shard(&mut self, channel: &str) -> Result<()> {
        let Self::Cluster(connection) = self else { return Ok(()) };
        send_confirmed(connection, "SUNSUBSCRIBE", channel, &PushKind::SUnsubscribe).await
    }

    /// Pings the server and returns whether it responded.
    pub(crate) async fn ping(&mut self) -> bool {
        match self {
            Self::Server(sink) => sink.ping::<Value>().await.is_ok(),
            Self::Cluster(connection) => {
                let response = connection.send_packed_command(&redis::cmd("PING")).await;
                // An unsolicited push message may have been mistaken for the response.
                matches!(response, Ok(Value::SimpleString(_) | Value::Okay | Value::BulkString(_)))
            }
        }
    }
}

/// Sends a subscription command and checks its confirmation. Commands must be sent one at a time. An
/// unsolicited unsubscribe message looks like a response; if one is received in its place, the connection is
/// out of sync and unusable.
async fn send_confirmed(
    connection: &mut MultiplexedConnection,
    command: &str,
    channel: &str,
    kind: &PushKind,
) -> Result<()> {
    let response = connection.send_packed_command(redis::cmd(command).arg(channel)).await?.extract_error()?;
    match response {
        Value::Push { kind: received, data }
            if received == *kind && first(&data).as_deref() == Some(channel) =>
        {
            Ok(())
        }
        _ => {
            let message = "a response on the subscription connection does not match its request";
            Err(Failure::new(StoreErrorKind::Unavailable, message).unknown())
        }
    }
}

fn first(data: &[Value]) -> Option<String> {
    data.first().and_then(|value| String::from_redis_value_ref(value).ok())
}

impl Stream {
    /// Returns the next event, or `None` once the connection has closed.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        match self {
            Self::Server(stream) => {
                let message = stream.next().await?;
                let channel = message.get_channel_name().to_owned();
                Some(message.get_payload().map_or(Event::Ignored, |text| Event::Message { channel, text }))
            }
            Self::Cluster(pushes) => to_event(&pushes.recv().await?),
        }
    }
}

fn to_event(push: &PushInfo) -> Option<Event> {
    let PushInfo { kind, data } = push;
    Some(match kind {
        PushKind::Disconnection => return None,
        PushKind::Message | PushKind::SMessage => {
            let text = data.get(1).and_then(|value| String::from_redis_value_ref(value).ok());
            match first(data).zip(text) {
                Some((channel, text)) => Event::Message { channel, text },
                None => Event::Ignored,
            }
        }
        PushKind::SUnsubscribe => first(data).map_or(Event::Ignored, Event::Unsubscribed),
        _ => Event::Ignored,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(kind: PushKind, items: &[&str]) -> PushInfo {
        let data = items.iter().map(|word| Value::BulkString((*word).into())).collect();
        PushInfo { kind, data }
    }

    #[test]
    fn converts_push_messages() {
        let message = Event::Message { channel: "c".to_owned(), text: "t".to_owned() };
        assert_eq!(to_event(&push(PushKind::SMessage, &["c", "t"])), Some(message));
        assert_eq!(
            to_event(&push(PushKind::SUnsubscribe, &["c", "0"])),
            Some(Event::Unsubscribed("c".to_owned()))
        );
        assert_eq!(to_event(&push(PushKind::SSubscribe, &["c", "1"])), Some(Event::Ignored));
        assert_eq!(to_event(&push(PushKind::Message, &["c"])), Some(Event::Ignored));
        assert_eq!(to_event(&push(PushKind::Disconnection, &[])), None);
    }
}
