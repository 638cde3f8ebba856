//! The locking primitives that users call. Each adds its constructor to [`Leasehold`](crate::Leasehold) or
//! [`Lock`](crate::Lock), and is built on leases.

pub(crate) mod election;
pub(crate) mod fallback;
pub(crate) mod kept;
pub(crate) mod multi;
pub(crate) mod mutex;
pub(crate) mod pair;
pub(crate) mod reentrant;
pub(crate) mod run;
pub(crate) mod rwlock;
mod semaphore;
