//! Wakes waiters through Pub/Sub: the waiter registry, its connections and keyspace events.

pub(crate) mod channels;
pub(crate) mod keyspace;
pub(crate) mod pubsub;
pub(crate) mod registry;
