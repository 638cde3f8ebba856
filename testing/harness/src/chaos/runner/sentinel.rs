//! Chaos tests for Redis Sentinel: repeated failovers.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use rustix::process::Signal;

use super::TTL;
use super::environment::{Environment, FaultLog, FaultWindow, leaked, sleep_measured};
use crate::servers::StartError;
use crate::servers::redis::Redis;
use crate::servers::sentinel::{SentinelConfig, SentinelDeployment};
use leasehold_witness::Worker;

/// The environment of a Sentinel chaos test.
#[derive(Debug)]
pub(super) struct SentinelEnv {
    deployment: SentinelDeployment,
    /// Whether the new master lacks the latest grants. Otherwise each grant must reach both replicas.
    behind: bool,
    rng: fastrand::Rng,
    /// The epoch and master of the latest known failover.
    epoch_and_master: (u64, usize),
}

/// The cause of a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The master is paused, and resumes after the failover.
    Stopped,
    /// The master is killed, and restarts without its data.
    Killed,
    /// A manual failover of a healthy master.
    Manual,
}

impl SentinelEnv {
    pub(super) fn open(behind: bool, seed: u64) -> Result<Self, StartError> {
        let down_after = TTL / 2;
        let deployment = SentinelDeployment::start(&SentinelConfig {
            redis: Redis::default(),
            down_after,
            ..SentinelConfig::default()
        })?;
        let epoch_and_master = deployment.epoch_and_master()?;
        Ok(Self { deployment, behind, rng: fastrand::Rng::with_seed(seed), epoch_and_master })
    }

    /// Records an unplanned failover, caused by a repeated command or by a server that stalled on a busy
    /// machine.
    fn record_unplanned_failover(&mut self, clock: &Clock, injected: &mut FaultLog) -> Check {
        let epoch_and_master = self.deployment.epoch_and_master()?;
        if std::mem::replace(&mut self.epoch_and_master, epoch_and_master) != epoch_and_master {
            let to = clock.now();
            let from = injected.windows.last().map_or(to, |window| window.to);
            injected.windows.push(FaultWindow { from, to });
        }
        Ok(())
    }

    /// Sentinel promotes no replica whose link has been down for ten times `down_after`. If its first attempts take
    /// that long, the replicas must reconnect.
    fn fail_over_manually(&self, old: usize, replicas: &[usize]) -> Check {
        let mut failover = self.deployment.fail_over(old);
        if self.behind && failover.is_err() {
            replicas.iter().try_for_each(|replica| self.deployment.resume_replication(*replica))?;
            failover = self.deployment.fail_over(old);
        }
        Ok(failover.map(drop)?)
    }

    /// Runs one failover, starting from a healthy deployment.
    fn fail_over_once(&mut self, clock: &Clock, injected: &mut FaultLog) -> Check {
        let from = clock.now();
        let old = self.deployment.master()?;
        let replicas = self.deployment.replicas()?;
        if self.behind {
            for replica in &replicas {
                self.deployment.pause_replication(*replica)?;
            }
            // The replicas will miss these grants.
            let during_fault = TTL.mul_f64(0.1 + 0.5 * self.rng.f64());
            sleep_measured(clock, during_fault, injected);
        }
        // Sometimes pause a sentinel, so that it reports the old master when it resumes.
        let paused_sentinel = self.rng.bool().then(|| self.rng.usize(..self.deployment.sentinels.len()));
        if let Some(paused_sentinel) = paused_sentinel {
            self.deployment.sentinels[paused_sentinel].signal(Signal::STOP)?;
        }
        // Favor manual failovers, which are fast enough for leases to survive.
        let reason = match self.rng.u8(..4) {
            0 => Reason::Stopped,
            1 => Reason::Killed,
            _ => Reason::Manual,
        };
        match reason {
            Reason::Stopped => self.deployment.servers[old].signal(Signal::STOP)?,
            Reason::Killed => self.deployment.servers[old].kill(),
            Reason::Manual => self.fail_over_manually(old, &replicas)?,
        }
        self.deployment.master_after(old)?;
        self.epoch_and_master = self.deployment.epoch_and_master()?;
        match reason {
            Reason::Stopped => self.deployment.servers[old].signal(Signal::CONT)?,
            Reason::Killed => self.deployment.servers[old].restart()?,
            Reason::Manual => {}
        }
        injected.windows.push(FaultWindow { from, to: clock.now() });
        if let Some(paused_sentinel) = paused_sentinel {
            self.deployment.sentinels[paused_sentinel].signal(Signal::CONT)?;
        }
        if self.behind {
            for replica in &replicas {
                self.deployment.resume_replication(*replica)?;
            }
        }
        self.deployment.wait_until_stable()?;
        self.record_unplanned_failover(clock, injected)
    }
}

impl Environment for SentinelEnv {
    fn url(&self, _number: usize) -> String {
        self.deployment.url(if self.behind { "?timeout=250ms" } else { "?timeout=250ms&min_replicas=2" })
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        sleep_measured(clock, TTL / 2, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            self.fail_over_once(clock, &mut injected)?;
            let quiet_time = TTL.mul_f64(0.5 + 0.9 * self.rng.f64());
            sleep_measured(clock, quiet_time, &mut injected);
            self.deployment.wait_until_stable()?;
            self.record_unplanned_failover(clock, &mut injected)?;
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    /// Keys that the master still has long after the last lease has run out.
    fn leaked(&self) -> Check<Vec<String>> {
        let master = self.deployment.master()?;
        leaked(|key| Ok(self.deployment.has_key(master, key)))
    }
}
