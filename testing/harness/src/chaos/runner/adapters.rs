//! Chaos tests for Kubernetes and MongoDB.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use leasehold_witness::Worker;
use rustix::process::Signal;

use super::DEFAULT_CLIENTS;
use super::catalog::{AdapterFault, Fault};
use super::environment::{
    Environment, FaultLog, FaultWindow, LEAK_TIMEOUT, left_after, sleep_measured, victims,
};
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::kubernetes::Kubernetes;
use crate::servers::mongodb::{Config, MongoDb, doc};
use crate::servers::standalone::Kind;
use crate::servers::{Server, StartError};

#[derive(Debug)]
enum Store {
    Kubernetes(Box<Kubernetes>),
    MongoDb(MongoDb),
}

#[derive(Debug)]
pub(super) struct AdapterEnv {
    fault: &'static Fault,
    failure: AdapterFault,
    /// One proxy per client, for connection faults.
    proxies: Vec<Proxy>,
    store: Store,
    rng: fastrand::Rng,
}

impl AdapterEnv {
    pub(super) fn open(
        fault: &'static Fault,
        kind: Kind,
        failure: AdapterFault,
        seed: u64,
    ) -> Result<Self, StartError> {
        let has_proxies = matches!(failure, AdapterFault::DropReplies | AdapterFault::Freeze);
        let (store, address) = if kind == Kind::Kubernetes {
            let cluster = Box::new(Kubernetes::start()?);
            let address = cluster.api.address();
            (Store::Kubernetes(cluster), address)
        } else {
            let set = MongoDb::start(Config {
                members: if has_proxies { 1 } else { 3 },
                has_quick_elections: true,
                ..Config::default()
            })?;
            let address = set.servers[0].address();
            (Store::MongoDb(set), address)
        };
        let proxies = (0..DEFAULT_CLIENTS as u64)
            .filter(|_| has_proxies)
            .map(|number| Proxy::start(address, seed.wrapping_add(number)));
        Ok(Self {
            fault,
            failure,
            proxies: proxies.collect::<Result<_, _>>()?,
            store,
            rng: fastrand::Rng::with_seed(seed),
        })
    }

    /// Returns the server that the fault affects.
    fn target(&mut self) -> Check<&mut Server> {
        Ok(match &mut self.store {
            Store::Kubernetes(cluster) => match self.failure {
                AdapterFault::StorageStopped => &mut cluster.etcd,
                _ => &mut cluster.api,
            },
            Store::MongoDb(set) => {
                let primary = set.primary()?;
                &mut set.servers[primary]
            }
        })
    }

    /// Injects the fault once, for as long as `pause` takes.
    fn inject_once(&mut self, clients: &[usize], pause: impl FnOnce()) -> Check {
        match self.failure {
            AdapterFault::Killed => {
                let server = self.target()?;
                server.kill();
                pause();
                server.restart()?;
            }
            AdapterFault::Stopped | AdapterFault::StorageStopped => {
                let server = self.target()?;
                server.signal(Signal::STOP)?;
                pause();
                server.signal(Signal::CONT)?;
            }
            AdapterFault::SteppedDown => {
                let Store::MongoDb(set) = &self.store else { return Ok(()) };
                set.admin(
                    "admin",
                    doc! {"replSetStepDown": 3, "secondaryCatchUpPeriodSecs": 2, "force": true},
                )?;
            }
            AdapterFault::DropReplies | AdapterFault::Freeze => {
                let mode =
                    if self.failure == AdapterFault::Freeze { Mode::Freeze } else { Mode::DropReplies };
                clients.iter().for_each(|number| self.proxies[*number].set(mode));
                pause();
                clients.iter().for_each(|number| self.proxies[*number].set(Mode::Pass));
            }
        }
        self.target().map(drop)
    }

    fn direct_url(&self) -> String {
        match &self.store {
            Store::Kubernetes(cluster) => cluster.url(),
            Store::MongoDb(set) => set.url(),
        }
    }
}

impl Environment for AdapterEnv {
    fn url(&self, number: usize) -> String {
        let url = match (&self.store, self.proxies.get(number)) {
            (Store::Kubernetes(cluster), Some(proxy)) => cluster.url_at(proxy.address()),
            (Store::MongoDb(set), Some(proxy)) => set.url_at(proxy.address()),
            (_, None) => self.direct_url(),
        };
        format!("{url}&timeout=500ms")
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        let ttl = self.fault.ttl;
        sleep_measured(clock, ttl, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            let (min, max) = self.fault.duration;
            let length = ttl.mul_f64(self.rng.u64(min..=max) as f64 / 100.0);
            let clients = victims(&mut self.rng, DEFAULT_CLIENTS);
            let from = clock.now();
            self.inject_once(&clients, || sleep_measured(clock, length, &mut injected))?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            sleep_measured(clock, ttl.mul_f64(1.0 + self.rng.f64()), &mut injected);
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    fn leaked(&self) -> Check<Vec<String>> {
        let client = leasehold::blocking::Leasehold::connect(&self.direct_url())?;
        left_after(LEAK_TIMEOUT, || Ok(client.list("")?.iter().map(ToString::to_string).collect()))
    }
}
