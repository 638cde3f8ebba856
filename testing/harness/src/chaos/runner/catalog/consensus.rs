//! The fault catalog for etcd and ZooKeeper.

use std::time::Duration;

use super::{ConsensusFault, Fault, Injection, Kind, fault};
use crate::servers::consensus::ConsensusKind;

/// A TTL that is no shorter than the test servers' minimum session or lease.
const SESSION: Duration = Duration::from_secs(2);

/// Sets the fault's TTL to the session timeout.
const fn with_session_ttl(fault: Fault) -> Fault {
    Fault { ttl: SESSION, ..fault }
}

const fn etcd(
    name: &'static str,
    about: &'static str,
    duration: (u64, u64),
    failure: ConsensusFault,
) -> Fault {
    with_session_ttl(fault(name, about, duration, Injection::Consensus(ConsensusKind::Etcd, failure)))
}

/// Faults of a three-member etcd cluster, or of the connections to a single server.
pub const ETCD: &[Fault] = &[
    etcd(
        "etcd_leader_killed",
        "SIGKILL of the leader, which comes back with its data",
        (50, 200),
        ConsensusFault::LeaderKilled,
    ),
    Fault {
        exclusion: false,
        ..etcd(
            "etcd_leader_stopped",
            "SIGSTOP of the leader: on resuming, etcd before 3.5.13 revokes leases that another leader \
             renewed, so holders may overlap until the first is notified",
            (50, 250),
            ConsensusFault::LeaderStopped,
        )
    },
    etcd("etcd_member_killed", "SIGKILL of a follower", (0, 150), ConsensusFault::MemberKilled),
    etcd("etcd_member_stopped", "SIGSTOP of a follower", (30, 200), ConsensusFault::MemberStopped),
    etcd("etcd_all_stopped", "SIGSTOP of all members for three ttl", (300, 300), ConsensusFault::AllStopped),
    etcd(
        "etcd_replies_dropped",
        "Replies of some clients are lost, with their connection",
        (30, 150),
        ConsensusFault::DropReplies,
    ),
    etcd(
        "etcd_frozen",
        "The connections of some clients stall for longer than the TTL, then deliver everything",
        (110, 250),
        ConsensusFault::Freeze,
    ),
    Fault {
        exclusion: false,
        loses_data: true,
        ..etcd("etcd_revoked", "All leases are revoked", (0, 0), ConsensusFault::Revoke)
    },
    etcd(
        "etcd_compacted",
        "The history is compacted while some clients are disconnected",
        (10, 80),
        ConsensusFault::Compact,
    ),
    with_session_ttl(fault(
        "etcd_split",
        "The network between three members and their clients is partitioned",
        (30, 400),
        Injection::Partition(Kind::Consensus(ConsensusKind::Etcd)),
    )),
];

const fn zookeeper(
    name: &'static str,
    about: &'static str,
    duration: (u64, u64),
    failure: ConsensusFault,
) -> Fault {
    with_session_ttl(fault(name, about, duration, Injection::Consensus(ConsensusKind::ZooKeeper, failure)))
}

/// Faults of a ZooKeeper ensemble, or of the connections to a single server.
pub const ZOOKEEPER: &[Fault] = &[
    zookeeper(
        "zookeeper_leader_killed",
        "SIGKILL of the leader, which comes back with its data",
        (50, 200),
        ConsensusFault::LeaderKilled,
    ),
    zookeeper("zookeeper_leader_stopped", "SIGSTOP of the leader", (50, 250), ConsensusFault::LeaderStopped),
    zookeeper("zookeeper_member_killed", "SIGKILL of a follower", (0, 150), ConsensusFault::MemberKilled),
    zookeeper("zookeeper_member_stopped", "SIGSTOP of a follower", (30, 200), ConsensusFault::MemberStopped),
    zookeeper(
        "zookeeper_all_stopped",
        "SIGSTOP of all members for three ttl",
        (300, 300),
        ConsensusFault::AllStopped,
    ),
    zookeeper(
        "zookeeper_replies_dropped",
        "Replies of some clients are lost, with their connection, including replies to node creation",
        (30, 150),
        ConsensusFault::DropReplies,
    ),
    zookeeper(
        "zookeeper_frozen",
        "The connections of some clients stall until their sessions expire, then deliver everything",
        (110, 250),
        ConsensusFault::Freeze,
    ),
    with_session_ttl(fault(
        "zookeeper_split",
        "The network between three members and their clients is partitioned",
        (30, 400),
        Injection::Partition(Kind::Consensus(ConsensusKind::ZooKeeper)),
    )),
];
