//! The fault catalog for etcd and ZooKeeper.

use std::time::Duration;

use super::{Blow, Fault, Harm, Kind, catalog};
use crate::servers::consensus::Maker;

/// A TTL that is no shorter than the test servers' minimum session or lease.
const SESSION: Duration = Duration::from_secs(2);

/// Sets the fault's TTL to the session timeout.
const fn of_session(fault: Fault) -> Fault {
    Fault { ttl: SESSION, ..fault }
}

const fn etcd(name: &'static str, about: &'static str, lasting: (u64, u64), harm: Harm) -> Fault {
    of_session(fault(name, about, lasting, Blow::Elected(Maker::Etcd, harm)))
}

/// Faults of a three-member etcd cluster, or of the connections to a single server.
pub const ETCD: &[Fault] = &[
    etcd(
        "etcd_leader_killed",
        "SIGKILL of the leader, which comes back with its data",
        (50, 200),
        Harm::LeaderKilled,
    ),
    Fault {
        exclusion: false,
        ..etcd(
            "etcd_leader_stopped",
            "SIGSTOP of the leader: on resuming, etcd before 3.5.13 revokes leases that another leader renewed, so holders may overlap until the first is notified",
            (50, 250),
            Harm::LeaderStopped,
        )
    },
    etcd("etcd_member_killed", "SIGKILL of a follower", (0, 150), Harm::MemberKilled),
    etcd("etcd_member_stopped", "SIGSTOP of a follower", (30, 200), Harm::MemberStopped),
    etcd("etcd_all_stopped", "SIGSTOP of all members for three ttl", (300, 300), Harm::AllStopped),
    etcd(
        "etcd_replies_eaten",
        "Replies of some clients are lost, with their connection",
        (30, 150),
        Harm::EatReplies,
    ),
    etcd(
        "etcd_frozen",
        "The connections of some clients stall for longer than the TTL, then deliver everything",
        (110, 250),
        Harm::Freeze,
    ),
    Fault {
        exclusion: false,
        forgets: true,
        ..etcd("etcd_revoked", "All leases are revoked", (0, 0), Harm::Revoke)
    },
    etcd(
        "etcd_compacted",
        "The history is compacted while some clients are disconnected",
        (10, 80),
        Harm::Compact,
    ),
    of_session(fault(
        "etcd_split",
        "The network between three members and their clients is partitioned",
        (30, 400),
        Blow::Split(Kind::Elected(Maker::Etcd)),
    )),
];

const fn zookeeper(name: &'static str, about: &'static str, lasting: (u64, u64), harm: Harm) -> Fault {
    of_session(fault(name, about, lasting, Blow::Elected(Maker::ZooKeeper, harm)))
}

/// Faults of a ZooKeeper ensemble, or of the connections to a single server.
pub const ZOOKEEPER: &[Fault] = &[
    zookeeper(
        "zookeeper_leader_killed",
        "SIGKILL of the leader, which comes back with its data",
        (50, 200),
        Harm::LeaderKilled,
    ),
    zookeeper("zookeeper_leader_stopped", "SIGSTOP of the leader", (50, 250), Harm::LeaderStopped),
    zookeeper("zookeeper_member_killed", "SIGKILL of a follower", (0, 150), Harm::MemberKilled),
    zookeeper("zookeeper_member_stopped", "SIGSTOP of a follower", (30, 200), Harm::MemberStopped),
    zookeeper("zookeeper_all_stopped", "SIGSTOP of all members for three ttl", (300, 300), Harm::AllStopped),
    zookeeper(
        "zookeeper_replies_eaten",
        "Replies of some clients are lost, with their connection, including replies to node creation",
        (30, 150),
        Harm::EatReplies,
    ),
    zookeeper(
        "zookeeper_frozen",
        "The connections of some clients stall until their sessions expire, then deliver everything",
        (110, 250),
        Harm::Freeze,
    ),
    of_session(fault(
        "zookeeper_split",
        "The network between three members and their clients is partitioned",
        (30, 400),
        Blow::Split(Kind::Elected(Maker::ZooKeeper)),
    )),
];
