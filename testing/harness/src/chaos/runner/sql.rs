//! Chaos tests for SQL servers, with optional proxies, pooler and replica.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use rustix::process::Signal;

use super::MANY_CLIENTS;
use super::catalog::{Fault, SqlFault};
use super::environment::{
    Environment, FaultLog, FaultWindow, LEAK_TIMEOUT, left_after, sleep_measured, victims,
};
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::clock::FakeClock;
use crate::servers::database::{Database, Follower};
use crate::servers::pgbouncer::PgBouncer;
use crate::servers::{Server, StartError};
use leasehold_witness::Worker;

const HOUR: i64 = 3_600_000_000_000;
const MINUTE: i64 = HOUR / 60;

/// The environment of an SQL chaos test.
#[derive(Debug)]
pub(super) struct SqlEnv {
    fault: &'static Fault,
    database: Database,
    failure: SqlFault,
    /// One proxy per client, for connection faults and failovers.
    proxies: Vec<Proxy>,
    pooler: Option<Server>,
    follower: Option<Follower>,
    server: Server,
    /// The server's clock offset in nanoseconds.
    clock_offset: i64,
    rng: fastrand::Rng,
}

impl SqlFault {
    fn affects_connections(self) -> bool {
        matches!(self, Self::DropReplies | Self::Freeze | Self::Failover)
    }
}

impl SqlEnv {
    pub(super) fn open(
        fault: &'static Fault,
        database: Database,
        failure: SqlFault,
        seed: u64,
    ) -> Result<Self, StartError> {
        let fake_clock = matches!(failure, SqlFault::StepBack | SqlFault::StepForward);
        let more = match failure {
            SqlFault::IdleTimeout => &["wait_timeout = 2"],
            SqlFault::Failover => database.primary_config(),
            _ => &[],
        };
        let server = database.start(&[more, &[Database::MANY_CLIENTS]].concat(), fake_clock)?;
        // The clients have more connections than the default of 100, and its one thread cannot log them all in within
        // their short timeout.
        let pooler = (failure == SqlFault::Pooler).then(|| {
            PgBouncer::new(server.address()).line("max_client_conn = 400").line("auth_type = trust").start()
        });
        let follower = (failure == SqlFault::Failover).then(|| database.start_replica(&server));
        let proxy_count = if failure.affects_connections() { MANY_CLIENTS } else { 0 };
        let proxies =
            (0..proxy_count).map(|number| Proxy::start(server.address(), seed.wrapping_add(number as u64)));
        Ok(Self {
            fault,
            database,
            failure,
            proxies: proxies.collect::<Result<_, _>>()?,
            pooler: pooler.transpose()?,
            follower: follower.transpose()?,
            server,
            clock_offset: 0,
            rng: fastrand::Rng::with_seed(seed),
        })
    }

    fn begin(&mut self, clients: &[usize]) -> Check {
        match self.failure {
            SqlFault::Ended => self.database.end_sessions(&self.server)?,
            SqlFault::Restarted => self.database.shut_down(&mut self.server)?,
            SqlFault::Stopped => self.server.signal(Signal::STOP)?,
            SqlFault::Killed => self.server.kill(),
            SqlFault::DropReplies => self.all(clients, Mode::DropReplies),
            SqlFault::Freeze => self.all(clients, Mode::Freeze),
            SqlFault::Pooler => self.pooler.iter_mut().for_each(Server::kill),
            SqlFault::StepBack => self.step(-HOUR)?,
            SqlFault::StepForward => self.step(MINUTE)?,
            // The replica will miss every grant from now on.
            SqlFault::Failover => self.follower.iter().try_for_each(Follower::pause_replication)?,
            // The server closes idle connections on its own.
            SqlFault::IdleTimeout => {}
        }
        Ok(())
    }

    fn end(&mut self, clients: &[usize]) -> Check {
        match self.failure {
            SqlFault::Restarted | SqlFault::Killed => self.server.restart()?,
            SqlFault::Stopped => self.server.signal(Signal::CONT)?,
            SqlFault::DropReplies | SqlFault::Freeze => self.all(clients, Mode::Pass),
            SqlFault::Pooler => self.pooler.iter_mut().try_for_each(Server::restart)?,
            SqlFault::Failover => {
                if let Some(follower) = self.follower.take() {
                    self.server.kill();
                    self.server = follower.promote()?;
                    self.proxies.iter().for_each(|proxy| proxy.redirect_to(self.server.address()));
                }
            }
            SqlFault::Ended | SqlFault::IdleTimeout | SqlFault::StepBack | SqlFault::StepForward => {}
        }
        Ok(())
    }

    fn all(&self, clients: &[usize], mode: Mode) {
        clients.iter().for_each(|number| self.proxies[*number].set(mode));
    }

    /// Steps the clock by `by` nanoseconds.
    fn step(&mut self, by: i64) -> Check {
        self.clock_offset += by;
        Ok(FakeClock::of(&self.server)?.step(self.clock_offset)?)
    }
}

impl Environment for SqlEnv {
    fn url(&self, number: usize) -> String {
        let server = self.pooler.as_ref().unwrap_or(&self.server).address();
        let address = self.proxies.get(number).map_or(server, Proxy::address);
        format!("{}?timeout=500ms", self.database.url(address))
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        let ttl = self.fault.ttl;
        sleep_measured(clock, ttl / 2, &mut injected);
        let end = clock.now().after(duration);
        while clock.now() < end {
            let (min, max) = self.fault.duration;
            let length = ttl.mul_f64(self.rng.u64(min..=max) as f64 / 100.0);
            let mut clients = victims(&mut self.rng, MANY_CLIENTS);
            // Include a long-term holder, so that a lease is lost.
            if self.failure == SqlFault::Freeze && !clients.contains(&0) {
                clients.push(0);
            }
            let from = clock.now();
            self.begin(&clients)?;
            sleep_measured(clock, length, &mut injected);
            self.end(&clients)?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            if self.failure == SqlFault::Failover {
                self.follower = Some(self.database.start_replica(&self.server)?);
            }
            let quiet_time = ttl.mul_f64(0.3 + 0.6 * self.rng.f64());
            sleep_measured(clock, quiet_time, &mut injected);
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    fn leaked(&self) -> Check<Vec<String>> {
        left_after(LEAK_TIMEOUT, || Ok(self.database.leaked(&self.server, self.pooler.is_some())?))
    }
}
