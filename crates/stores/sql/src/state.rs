//! Lock state on the client: queues as they are read and written back, and this client's waiting claims.

pub(crate) mod contention;
pub(crate) mod known_locks;
pub(crate) mod lease_ids;
pub(crate) mod position;
pub(crate) mod read;
pub(crate) mod status;
pub(crate) mod ungranted;
pub(crate) mod waiters;
pub(crate) mod writes;
