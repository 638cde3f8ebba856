//! Wakes waiters through Pub/Sub: the waiter registry, its connections, keyspace events and direct handoffs.

pub(crate) mod channels;
pub(crate) mod handoff;
pub(crate) mod keyspace;
pub(crate) mod pubsub;
pub(crate) mod registry;
