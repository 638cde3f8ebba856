//! Chaos tests for etcd and ZooKeeper.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use leasehold_testbed::wait;
use rustix::process::Signal;

use super::DEFAULT_CLIENTS;
use super::catalog::{ConsensusFault, Fault};
use super::environment::{Environment, FaultLog, FaultWindow, left_after, sleep_measured, victims};
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::StartError;
use crate::servers::consensus::{Consensus, ConsensusKind, SESSION_EXPIRY};
use leasehold_witness::Worker;

/// The environment of an etcd or ZooKeeper chaos test.
#[derive(Debug)]
pub(super) struct ConsensusEnv {
    fault: &'static Fault,
    failure: ConsensusFault,
    /// One proxy per client to the single server, for connection faults.
    proxies: Vec<Proxy>,
    servers: Consensus,
    rng: fastrand::Rng,
}

impl ConsensusFault {
    /// Returns whether the fault affects client connections to a single server.
    fn affects_connections(self) -> bool {
        match self {
            Self::DropReplies | Self::Freeze | Self::Compact => true,
            Self::LeaderKilled
            | Self::LeaderStopped
            | Self::MemberKilled
            | Self::MemberStopped
            | Self::AllStopped
            | Self::Revoke => false,
        }
    }
}

impl ConsensusEnv {
    pub(super) fn open(
        fault: &'static Fault,
        kind: ConsensusKind,
        failure: ConsensusFault,
        seed: u64,
    ) -> Result<Self, StartError> {
        let single_server = failure.affects_connections();
        let servers = Consensus::start(kind, if single_server { 1 } else { 3 })?;
        servers.wait_until_stable()?;
        let proxy_count = if single_server { DEFAULT_CLIENTS } else { 0 };
        let address = servers.servers()[0].address();
        let proxies = (0..proxy_count).map(|number| Proxy::start(address, seed.wrapping_add(number as u64)));
        let proxies = proxies.collect::<Result<Vec<_>, _>>()?;
        Ok(Self { fault, failure, proxies, servers, rng: fastrand::Rng::with_seed(seed) })
    }

    /// Picks the servers that the fault affects.
    fn pick_servers(&mut self) -> Check<Vec<usize>> {
        let mut leader = 0;
        // A stall can start an election at any time.
        wait::try_until("a member leads", || Ok(self.servers.leader().map(|found| leader = found).is_ok()))?;
        Ok(match self.failure {
            ConsensusFault::LeaderKilled | ConsensusFault::LeaderStopped => vec![leader],
            ConsensusFault::MemberKilled | ConsensusFault::MemberStopped => {
                vec![(leader + self.rng.usize(1..=2)) % 3]
            }
            ConsensusFault::AllStopped => vec![0, 1, 2],
            ConsensusFault::DropReplies
            | ConsensusFault::Freeze
            | ConsensusFault::Revoke
            | ConsensusFault::Compact => Vec::new(),
        })
    }

    fn begin(&mut self, servers: &[usize], clients: &[usize]) -> Check {
        let all = |mode| clients.iter().for_each(|number| self.proxies[*number].set(mode));
        match self.failure {
            ConsensusFault::LeaderKilled | ConsensusFault::MemberKilled => {
                servers.iter().for_each(|server| self.servers.servers_mut()[*server].kill());
            }
            ConsensusFault::LeaderStopped | ConsensusFault::MemberStopped | ConsensusFault::AllStopped => {
                self.signal(servers, Signal::STOP)?;
            }
            ConsensusFault::DropReplies => all(Mode::DropReplies),
            ConsensusFault::Freeze => all(Mode::Freeze),
            ConsensusFault::Compact => all(Mode::Refuse),
            ConsensusFault::Revoke => {
                if let Consensus::Etcd(members) = &self.servers {
                    members.revoke_all(members.leader()?)?;
                }
            }
        }
        Ok(())
    }

    fn end(&mut self, servers: &[usize], clients: &[usize]) -> Check {
        match self.failure {
            ConsensusFault::LeaderKilled | ConsensusFault::MemberKilled => {
                for server in servers {
                    self.servers.servers_mut()[*server].restart()?;
                }
            }
            ConsensusFault::LeaderStopped | ConsensusFault::MemberStopped | ConsensusFault::AllStopped => {
                self.signal(servers, Signal::CONT)?;
            }
            ConsensusFault::DropReplies | ConsensusFault::Freeze | ConsensusFault::Compact => {
                if let (ConsensusFault::Compact, Consensus::Etcd(members)) = (self.failure, &self.servers) {
                    members.compact(0)?;
                }
                clients.iter().for_each(|number| self.proxies[*number].set(Mode::Pass));
            }
            ConsensusFault::Revoke => {}
        }
        Ok(())
    }

    fn signal(&self, servers: &[usize], signal: Signal) -> Check {
        for server in servers {
            self.servers.servers()[*server].signal(signal)?;
        }
        Ok(())
    }
}

impl Environment for ConsensusEnv {
    fn url(&self, number: usize) -> String {
        match self.proxies.get(number) {
            Some(proxy) => self.servers.url_of(&[proxy.address().to_string()]),
            None => self.servers.url(),
        }
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        let ttl = self.fault.ttl;
        sleep_measured(clock, ttl / 2, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            let (min, max) = self.fault.duration;
            let length = ttl.mul_f64(self.rng.u64(min..=max) as f64 / 100.0);
            let servers = self.pick_servers()?;
            let mut clients = victims(&mut self.rng, DEFAULT_CLIENTS);
            // Include a long-term holder, so that a lease is lost.
            if self.failure == ConsensusFault::Freeze && !clients.contains(&0) {
                clients.push(0);
            }
            let from = clock.now();
            self.begin(&servers, &clients)?;
            sleep_measured(clock, length, &mut injected);
            let resumes = clock.now();
            self.end(&servers, &clients)?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            self.servers.wait_until_stable()?;
            injected.resumes.push(FaultWindow { from: resumes, to: clock.now() });
            let quiet_time = ttl.mul_f64(0.3 + 0.6 * self.rng.f64());
            sleep_measured(clock, quiet_time, &mut injected);
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    fn leaked(&self) -> Check<Vec<String>> {
        leaked_in_consensus(&self.servers, self.fault.ttl)
    }
}

/// Lists what leaked after all clients exited and all leases expired: queue entries, or else live leases and
/// sessions.
pub(super) fn leaked_in_consensus(servers: &Consensus, ttl: Duration) -> Check<Vec<String>> {
    let claims = left_after(ttl * 8, || Ok(servers.claims()?))?;
    if claims.is_empty() { left_after(SESSION_EXPIRY, || Ok(servers.leaked()?)) } else { Ok(claims) }
}
