//! Chaos tests for Redis Cluster: slot migrations and failovers.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::{Check, Failure};
use leasehold_core::Clock;
use rustix::process::Signal;

use super::catalog::ClusterFault;
use super::environment::{Environment, FaultLog, FaultWindow, leaked, sleep_measured};
use super::{NAMES, TTL};
use crate::servers::StartError;
use crate::servers::cluster::{Cluster, ClusterConfig};
use crate::servers::redis::query;
use leasehold_witness::Worker;

/// The node timeout when failover is wanted: a replica takes over within two TTLs.
const SHORT_NODE_TIMEOUT: Duration = Duration::from_millis(700);
/// The node timeout otherwise, so that a busy machine causes no failover.
const LONG_NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// The environment of a Redis Cluster chaos test.
#[derive(Debug)]
pub(super) struct ClusterEnv {
    failure: ClusterFault,
    cluster: Cluster,
    rng: fastrand::Rng,
}

impl ClusterEnv {
    pub(super) fn open(failure: ClusterFault, seed: u64) -> Result<Self, StartError> {
        let node_timeout = match failure {
            ClusterFault::Moved | ClusterFault::ManualFailover | ClusterFault::Lagging => LONG_NODE_TIMEOUT,
            ClusterFault::Stopped | ClusterFault::Killed => SHORT_NODE_TIMEOUT,
        };
        let cluster = Cluster::start(&ClusterConfig { node_timeout, ..ClusterConfig::default() })?;
        Ok(Self { failure, cluster, rng: fastrand::Rng::with_seed(seed) })
    }

    /// Picks a contended slot and returns it with its master.
    fn slot(&mut self) -> Check<(usize, usize)> {
        let key = format!("lock:{}", NAMES[self.rng.usize(..NAMES.len())]);
        let slot = self.cluster.slot_of(&key)?;
        Ok((slot, self.cluster.master_of(slot)?))
    }

    /// Injects the fault once. The cluster may be unsettled afterwards.
    fn inject_once(&mut self, clock: &Clock, injected: &mut FaultLog) -> Check {
        let (slot, master) = self.slot()?;
        match self.failure {
            ClusterFault::Moved => self.migrate(clock, slot, master, injected)?,
            ClusterFault::ManualFailover => self.cluster.fail_over(self.replica_of(master)?, None)?,
            ClusterFault::Stopped => {
                let length = TTL.mul_f64(0.3 + 2.5 * self.rng.f64());
                self.cluster.servers[master].signal(Signal::STOP)?;
                sleep_measured(clock, length, injected);
                self.cluster.servers[master].signal(Signal::CONT)?;
            }
            ClusterFault::Killed => {
                let length = TTL.mul_f64(2.5 * self.rng.f64());
                self.cluster.servers[master].kill();
                sleep_measured(clock, length, injected);
                self.cluster.servers[master].restart()?;
            }
            ClusterFault::Lagging => {
                // The replica misses the master's latest grants, then takes over without a vote.
                let replica = self.replica_of(master)?;
                self.cluster.pause_replication(replica)?;
                sleep_measured(clock, TTL.mul_f64(0.1 + 0.5 * self.rng.f64()), injected);
                self.cluster.fail_over(replica, Some("TAKEOVER"))?;
                self.cluster.resume_replication(replica)?;
            }
        }
        Ok(())
    }

    fn replica_of(&self, master: usize) -> Check<usize> {
        let replicas = self.cluster.replicas_of(master)?;
        replicas.first().copied().ok_or_else(|| Failure::new(format!("node {master} has no replica")))
    }

    /// Migrates a slot to another master. One time in three it pauses midway.
    fn migrate(&mut self, clock: &Clock, slot: usize, from: usize, injected: &mut FaultLog) -> Check {
        let masters: Vec<usize> = (0..3).filter(|master| *master != from).collect();
        let to = masters[self.rng.usize(..masters.len())];
        let migration = self.cluster.begin_migration(slot, to)?;
        if self.rng.u8(..3) == 0 {
            let keys = migration.keys()?;
            for key in keys.iter().take(self.rng.usize(..=keys.len())) {
                migration.move_key(key)?;
            }
            sleep_measured(clock, TTL, injected);
        }
        migration.move_all()?;
        migration.finish()?;
        Ok(())
    }
}

impl Environment for ClusterEnv {
    fn url(&self, _number: usize) -> String {
        self.cluster.url("?timeout=250ms")
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        sleep_measured(clock, TTL / 2, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            let from = clock.now();
            self.inject_once(clock, &mut injected)?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            // Migrations can follow each other at once. Other faults wait for the cluster to settle.
            if self.failure != ClusterFault::Moved {
                self.cluster.wait_until_stable()?;
            }
            let quiet_time =
                if self.failure == ClusterFault::Moved { 0.05 } else { 0.3 + 0.9 * self.rng.f64() };
            sleep_measured(clock, TTL.mul_f64(quiet_time), &mut injected);
        }
        self.cluster.wait_until_stable()?;
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    fn leaked(&self) -> Check<Vec<String>> {
        leaked_in_cluster(&self.cluster)
    }
}

/// Lists the lock keys that still exist on their masters.
pub(super) fn leaked_in_cluster(cluster: &Cluster) -> Check<Vec<String>> {
    leaked(|key| {
        let master = cluster.master_of(cluster.slot_of(key)?)?;
        Ok(!query(&cluster.servers[master], &["EXISTS", key])?.starts_with(":0"))
    })
}
