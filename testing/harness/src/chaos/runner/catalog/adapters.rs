//! The fault catalog for Kubernetes and MongoDB. Exclusion is guaranteed under every fault.

use std::time::Duration;

use super::{AdapterFault, Fault, Injection, fault};
use crate::servers::standalone::Kind;

/// A longer TTL, since each write waits for the disk and each connection for a login.
const LEASE: Duration = Duration::from_secs(2);
const LOST_REPLIES: &str =
    "Replies of some clients are lost, with their connection, including replies to writes";
const FROZEN: &str = "The connections of some clients stall for longer than the TTL, then deliver everything";

const fn on(
    store: Kind,
    name: &'static str,
    about: &'static str,
    duration: (u64, u64),
    failure: AdapterFault,
) -> Fault {
    Fault { ttl: LEASE, ..fault(name, about, duration, Injection::Adapter(store, failure)) }
}

/// Faults of an API server, its etcd and the connections to it.
pub const KUBERNETES: &[Fault] = &[
    on(
        Kind::Kubernetes,
        "kubernetes_restarted",
        "SIGKILL of the API server, then a restart",
        (0, 50),
        AdapterFault::Killed,
    ),
    on(Kind::Kubernetes, "kubernetes_stopped", "SIGSTOP of the API server", (50, 250), AdapterFault::Stopped),
    on(
        Kind::Kubernetes,
        "kubernetes_etcd_stopped",
        "SIGSTOP of its etcd",
        (50, 250),
        AdapterFault::StorageStopped,
    ),
    on(Kind::Kubernetes, "kubernetes_replies_dropped", LOST_REPLIES, (30, 150), AdapterFault::DropReplies),
    on(Kind::Kubernetes, "kubernetes_frozen", FROZEN, (110, 250), AdapterFault::Freeze),
];

/// Faults of a replica set of three, or of the connections to a single member.
pub const MONGODB: &[Fault] = &[
    on(
        Kind::Mongodb,
        "mongodb_primary_killed",
        "SIGKILL of the primary, then a restart",
        (100, 200),
        AdapterFault::Killed,
    ),
    on(Kind::Mongodb, "mongodb_primary_stopped", "SIGSTOP of the primary", (50, 250), AdapterFault::Stopped),
    on(
        Kind::Mongodb,
        "mongodb_stepped_down",
        "The primary hands over to a secondary",
        (0, 0),
        AdapterFault::SteppedDown,
    ),
    on(Kind::Mongodb, "mongodb_replies_dropped", LOST_REPLIES, (30, 150), AdapterFault::DropReplies),
    on(Kind::Mongodb, "mongodb_frozen", FROZEN, (110, 250), AdapterFault::Freeze),
];
