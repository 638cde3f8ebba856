//! What the hosts say about themselves, and which of them may hold locks.

use std::collections::BTreeMap;

use crate::error::Failure;

/// A branch of a PostgreSQL cluster's history. Each promotion starts one with a higher number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timeline {
    /// The identifier that a primary shares with its standbys.
    pub system: String,
    /// The timeline's id.
    pub number: u32,
}

/// Whether a server receives the lock tables from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replication {
    /// It has no source.
    Off,
    /// It has a source, but is not connected to it. It may have been promoted.
    Disconnected,
    /// It is not connected to its source, but is known not to have been promoted.
    Interrupted,
    /// It is connected to its source.
    Connected,
    /// The user's rights hide the answer.
    Hidden,
    /// It is a node of a cluster in which all nodes accept writes.
    Cluster,
}

/// A writable server's place among the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// Its [identity](crate::Connection::server).
    pub server: String,
    /// Its start time, if two servers can have the same identity.
    pub started: Option<String>,
    /// Its timeline, if it has one and the user may see it.
    pub timeline: Option<Timeline>,
    /// Whether it is a replica.
    pub replication: Replication,
    /// The SQL with which an administrator stops its replication, if it is a replica. Errors quote it.
    pub stop_replication: String,
}

impl Standing {
    /// A server that refuses to identify itself cannot be recognized.
    pub(super) fn is_same_server(&self, other: &Self) -> bool {
        self.server == other.server && self.server.contains(char::is_alphanumeric)
    }

    pub(super) fn is_replica(&self) -> bool {
        matches!(self.replication, Replication::Connected | Replication::Interrupted)
    }
}

/// The result of asking one host.
#[derive(Debug, Clone)]
pub(super) enum Report {
    Silent,
    Failed(Failure),
    ReadOnly(Replication, Failure),
    Writable(Standing),
}

impl Report {
    pub(super) fn standing(&self) -> Option<&Standing> {
        match self {
            Self::Writable(standing) => Some(standing),
            Self::Silent | Self::Failed(_) | Self::ReadOnly(..) => None,
        }
    }

    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Silent | Self::Failed(_))
    }

    /// Returns `None` if the host has not answered. A read-only server with a source has not been promoted.
    fn is_replica(&self) -> Option<bool> {
        match self {
            Self::Silent | Self::Failed(_) => None,
            Self::ReadOnly(replication, _) => Some(matches!(
                replication,
                Replication::Connected | Replication::Interrupted | Replication::Disconnected
            )),
            Self::Writable(standing) => Some(standing.is_replica()),
        }
    }
}

/// Returns whether a replica has to hold the locks, because all hosts are replicas.
///
/// Of several writable ones, each must be connected to its source. One that is not may be the primary, with a leftover
/// subscription to a server that no longer exists, and the order of the URL could then choose its subscriber.
fn may_use_replica(reports: &[Report]) -> bool {
    if !reports.iter().all(|report| report.is_replica() == Some(true)) {
        return false;
    }
    let writable: Vec<_> = reports.iter().filter_map(Report::standing).collect();
    let is_one_server =
        writable.windows(2).all(|pair| pair[0].is_same_server(pair[1]) && pair[0].started == pair[1].started);
    is_one_server || writable.iter().all(|standing| standing.replication == Replication::Connected)
}

/// What a client has learnt from all answers so far.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The highest timeline of each system.
    timelines: BTreeMap<String, u32>,
    /// The last standing of each server, by its identity.
    servers: BTreeMap<String, Standing>,
    /// The server that was chosen because all hosts were replicas. It stays usable while the others are silent.
    accepted_replica: Option<String>,
}

impl History {
    pub(super) fn record(&mut self, report: &Report) {
        if report.is_replica() == Some(false) {
            self.accepted_replica = None;
        }
        let Some(standing) = report.standing() else { return };
        // A logical subscriber may be a promoted copy of its source, which it has not replaced yet.
        if let Some(Timeline { system, number }) = &standing.timeline
            && !standing.is_replica()
        {
            let highest = self.timelines.entry(system.clone()).or_default();
            *highest = (*highest).max(*number);
        }
        // A subscriber that was made from a file copy even has its source's identity.
        let is_copy =
            self.servers.get(&standing.server).is_some_and(|known| known.started != standing.started);
        if !(standing.is_replica() && is_copy) {
            self.servers.insert(standing.server.clone(), standing.clone());
        }
    }

    pub(super) fn record_choice(&mut self, standing: &Standing) {
        self.accepted_replica = standing.is_replica().then(|| standing.server.clone());
    }

    /// Returns whether a standby has been promoted in this server's place.
    pub(super) fn is_superseded(&self, standing: &Standing) -> bool {
        let Some(Timeline { system, number }) = &standing.timeline else { return false };
        self.timelines.get(system).is_some_and(|highest| highest > number)
    }

    fn is_passed_over(&self, standing: &Standing) -> bool {
        self.is_superseded(standing)
            || (standing.is_replica() && self.accepted_replica.as_ref() != Some(&standing.server))
    }

    /// Returns whether the server with this identity must no longer be used.
    pub(super) fn is_outdated(&self, server: &str) -> bool {
        self.servers.get(server).is_some_and(|standing| self.is_passed_over(standing))
    }

    /// Returns the hosts that may hold locks.
    pub(super) fn usable<'a>(&self, reports: &'a [Report]) -> Vec<(usize, &'a Standing)> {
        let may_use_replica = may_use_replica(reports);
        let writable = reports.iter().enumerate().filter_map(|(host, it)| Some((host, it.standing()?)));
        writable
            .filter(
                |(_, it)| if may_use_replica { !self.is_superseded(it) } else { !self.is_passed_over(it) },
            )
            .collect()
    }

    /// Returns two hosts that lead to different servers, if a client that misses one would use the other.
    pub(super) fn rivals(&self, reports: &[Report]) -> Option<[usize; 2]> {
        let mut usable = self.usable(reports).into_iter().filter(|(_, standing)| !standing.is_replica());
        let (first, one) = usable.next()?;
        let (second, _) = usable.find(|(_, other)| {
            let are_nodes = [one, other].iter().all(|it| it.replication == Replication::Cluster);
            !are_nodes && (one.server != other.server || one.started != other.started)
        })?;
        Some([first, second])
    }
}
