//! Chaos tests for Redlock: five nodes, with a proxy from each client to each node.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use rustix::process::Signal;

use super::TTL;
use super::environment::{Environment, FaultLog, FaultWindow, leaked, sleep_measured};
use crate::faults::proxy::{FaultRates, Mode, Proxy};
use crate::servers::StartError;
use crate::servers::nodes::{Nodes, url};
use crate::servers::redis::Redis;
use leasehold_witness::Worker;

const NODES: usize = 5;

/// The environment of a Redlock chaos test.
#[derive(Debug)]
pub(super) struct RedlockEnv {
    nodes: Nodes,
    /// Proxies, indexed by client and then node.
    proxies: Vec<Vec<Proxy>>,
    rng: fastrand::Rng,
}

/// One injected fault.
#[derive(Debug, Clone, Copy)]
enum Injection {
    Stop,
    Restart,
    ProxyMode(Mode),
    RandomFaults,
    Cut,
}

impl RedlockEnv {
    pub(super) fn open(clients: usize, seed: u64) -> Result<Self, StartError> {
        // Persist every write. Data loss on restart is tested elsewhere.
        let redis = Redis::default().line("appendonly yes").line("appendfsync always");
        let nodes = Nodes::start(NODES, &redis)?;
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut proxies = Vec::new();
        for _ in 0..clients {
            let to = |server: &crate::servers::Server| Proxy::start(server.address(), rng.u64(..));
            proxies.push(nodes.servers.iter().map(to).collect::<Result<Vec<_>, _>>()?);
        }
        Ok(Self { nodes, proxies, rng })
    }

    fn pick_injection(&mut self) -> Injection {
        match self.rng.u8(..9) {
            0 => Injection::Stop,
            1 | 2 => Injection::Restart,
            3 => Injection::ProxyMode(Mode::DropReplies),
            4 => Injection::ProxyMode(Mode::DropRequests),
            5 => Injection::ProxyMode(Mode::Freeze),
            // A partition.
            6 => Injection::ProxyMode(Mode::Refuse),
            7 => Injection::RandomFaults,
            _ => Injection::Cut,
        }
    }

    /// Picks a minority of the nodes, or occasionally a majority.
    fn pick_nodes(&mut self) -> Vec<usize> {
        let mut all: Vec<usize> = (0..NODES).collect();
        self.rng.shuffle(&mut all);
        all.truncate([1, 2, 2, 2, 3][self.rng.usize(..5)]);
        all
    }

    fn pick_proxies(&mut self) -> Vec<(usize, usize)> {
        let mut clients: Vec<usize> = (0..self.proxies.len()).collect();
        self.rng.shuffle(&mut clients);
        clients.truncate(self.rng.usize(1..=self.proxies.len()));
        let mut chosen = Vec::new();
        for client in clients {
            chosen.extend(self.pick_nodes().into_iter().map(|node| (client, node)));
        }
        chosen
    }

    fn begin(&mut self, injection: Injection, nodes: &[usize], proxies: &[(usize, usize)]) -> Check {
        let rates = FaultRates { drop_reply: 5, drop_request: 5, late: 10, late_by: TTL.mul_f64(0.4) };
        for node in nodes {
            match injection {
                Injection::Stop => self.nodes.servers[*node].signal(Signal::STOP)?,
                Injection::Restart => self.nodes.servers[*node].kill(),
                Injection::ProxyMode(_) | Injection::RandomFaults | Injection::Cut => {}
            }
        }
        for proxy in proxies.iter().map(|(client, node)| &self.proxies[*client][*node]) {
            match injection {
                Injection::ProxyMode(mode) => proxy.set(mode),
                Injection::RandomFaults => proxy.set_fault_rates(rates),
                Injection::Cut => proxy.cut(),
                Injection::Stop | Injection::Restart => {}
            }
        }
        Ok(())
    }

    fn end(&mut self, injection: Injection, nodes: &[usize], proxies: &[(usize, usize)]) -> Check {
        for node in nodes {
            match injection {
                Injection::Stop => self.nodes.servers[*node].signal(Signal::CONT)?,
                Injection::Restart => self.nodes.servers[*node].restart()?,
                Injection::ProxyMode(_) | Injection::RandomFaults | Injection::Cut => {}
            }
        }
        for proxy in proxies.iter().map(|(client, node)| &self.proxies[*client][*node]) {
            proxy.set(Mode::Pass);
            proxy.set_fault_rates(FaultRates::default());
        }
        Ok(())
    }
}

impl Environment for RedlockEnv {
    fn url(&self, number: usize) -> String {
        let proxies = self.proxies[number].iter().map(|proxy| proxy.address().to_string());
        url(proxies, "?restart_delay=0s&node_timeout=250ms")
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        sleep_measured(clock, TTL / 2, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            let injection = self.pick_injection();
            let nodes = self.pick_nodes();
            let proxies = self.pick_proxies();
            let from = clock.now();
            self.begin(injection, &nodes, &proxies)?;
            let length = TTL.mul_f64(0.1 + 1.4 * self.rng.f64());
            sleep_measured(clock, length, &mut injected);
            self.end(injection, &nodes, &proxies)?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            let quiet_time = TTL.mul_f64(0.3 + 0.9 * self.rng.f64());
            sleep_measured(clock, quiet_time, &mut injected);
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    /// Keys that any node still has.
    fn leaked(&self) -> Check<Vec<String>> {
        leaked(|key| Ok(self.nodes.count_with_key(key) > 0))
    }
}
