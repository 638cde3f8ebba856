//! Chaos tests for SQL servers, with optional proxies, pooler and replica.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use rustix::process::Signal;

use super::OF_MANY;
use super::catalog::{Fault, Plight};
use super::environment::{Staged, Stroke, Struck, rest, victims};
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::clock::ToldClock;
use crate::servers::database::{Database, Follower};
use crate::servers::pgbouncer::PgBouncer;
use crate::servers::{NoServer, Server};
use leasehold_witness::Fighter;

const HOUR: i64 = 3_600_000_000_000;
const MINUTE: i64 = HOUR / 60;

/// The environment of an SQL chaos test.
#[derive(Debug)]
pub(super) struct Vault {
    fault: &'static Fault,
    database: Database,
    plight: Plight,
    /// One proxy per client, for connection faults and failovers.
    proxies: Vec<Proxy>,
    pooler: Option<Server>,
    follower: Option<Follower>,
    server: Server,
    /// The server's clock offset in nanoseconds.
    ahead: i64,
    dice: fastrand::Rng,
}

impl Plight {
    fn is_on_the_way(self) -> bool {
        matches!(self, Self::EatReplies | Self::Freeze | Self::TakenOver)
    }
}

impl Vault {
    pub(super) fn open(
        fault: &'static Fault,
        database: Database,
        plight: Plight,
        seed: u64,
    ) -> Result<Self, NoServer> {
        let told_clock = matches!(plight, Plight::StepBack | Plight::StepForward);
        let more = match plight {
            Plight::Hasty => &["wait_timeout = 2"],
            Plight::TakenOver => database.followed(),
            _ => &[],
        };
        let server = database.start(more, told_clock)?;
        let pooler = (plight == Plight::Pooler)
            .then(|| PgBouncer::at(server.address()).line("max_client_conn = 400").start());
        let follower = (plight == Plight::TakenOver).then(|| database.follow(&server));
        let ways = if plight.is_on_the_way() { OF_MANY } else { 0 };
        let proxies =
            (0..ways).map(|number| Proxy::start(server.address(), seed.wrapping_add(number as u64)));
        Ok(Self {
            fault,
            database,
            plight,
            proxies: proxies.collect::<Result<_, _>>()?,
            pooler: pooler.transpose()?,
            follower: follower.transpose()?,
            server,
            ahead: 0,
            dice: fastrand::Rng::with_seed(seed),
        })
    }

    fn begin(&mut self, clients: &[usize]) -> Check {
        match self.plight {
            Plight::Ended => self.database.end_sessions(&self.server)?,
            Plight::Restarted => self.database.shut_down(&mut self.server)?,
            Plight::Stopped => self.server.signal(Signal::STOP)?,
            Plight::Killed => self.server.kill(),
            Plight::EatReplies => self.all(clients, Mode::EatReplies),
            Plight::Freeze => self.all(clients, Mode::Freeze),
            Plight::Pooler => self.pooler.iter_mut().for_each(Server::kill),
            Plight::StepBack => self.step(-HOUR)?,
            Plight::StepForward => self.step(MINUTE)?,
            // The replica will miss every grant from now on.
            Plight::TakenOver => self.follower.iter().try_for_each(Follower::fall_behind)?,
            // The server closes idle connections on its own.
            Plight::Hasty => {}
        }
        Ok(())
    }

    fn end(&mut self, clients: &[usize]) -> Check {
        match self.plight {
            Plight::Restarted | Plight::Killed => self.server.go_on()?,
            Plight::Stopped => self.server.signal(Signal::CONT)?,
            Plight::EatReplies | Plight::Freeze => self.all(clients, Mode::Pass),
            Plight::Pooler => self.pooler.iter_mut().try_for_each(Server::go_on)?,
            Plight::TakenOver => {
                if let Some(follower) = self.follower.take() {
                    self.server.kill();
                    self.server = follower.take_over()?;
                    self.proxies.iter().for_each(|proxy| proxy.lead_to(self.server.address()));
                }
            }
            Plight::Ended | Plight::Hasty | Plight::StepBack | Plight::StepForward => {}
        }
        Ok(())
    }

    fn all(&self, clients: &[usize], mode: Mode) {
        clients.iter().for_each(|number| self.proxies[*number].set(mode));
    }

    /// Steps the clock by `by` nanoseconds.
    fn step(&mut self, by: i64) -> Check {
        self.ahead += by;
        Ok(ToldClock::of(&self.server)?.step(self.ahead)?)
    }
}

impl Staged for Vault {
    fn url(&self, number: usize) -> String {
        let server = self.pooler.as_ref().unwrap_or(&self.server).address();
        let address = self.proxies.get(number).map_or(server, Proxy::address);
        format!("{}?timeout=500ms", self.database.url(address))
    }

    fn strike(&mut self, clock: &Clock, lasting: Duration, fighters: &[Arc<Fighter>]) -> Check<Struck> {
        let mut struck = Struck::default();
        let ttl = self.fault.ttl;
        rest(clock, ttl / 2, &mut struck);
        let end = clock.now().after(lasting);
        while clock.now() < end {
            let (least, most) = self.fault.lasting;
            let lasts = ttl.mul_f64(self.dice.u64(least..=most) as f64 / 100.0);
            let mut clients = victims(&mut self.dice, OF_MANY);
            // Include a long-term holder, so that a lease is lost.
            if self.plight == Plight::Freeze && !clients.contains(&0) {
                clients.push(0);
            }
            let from = clock.now();
            self.begin(&clients)?;
            rest(clock, lasts, &mut struck);
            self.end(&clients)?;
            struck.strokes.push(Stroke { from, to: clock.now() });
            if self.plight == Plight::TakenOver {
                self.follower = Some(self.database.follow(&self.server)?);
            }
            let calm = ttl.mul_f64(0.3 + 0.6 * self.dice.f64());
            rest(clock, calm, &mut struck);
        }
        struck.endangered = fighters.iter().map(|fighter| fighter.pen.endangered()).sum();
        Ok(struck)
    }

    fn left(&self) -> Check<Vec<String>> {
        let clock = Clock::system();
        let until = clock.now().after(self.fault.ttl * 4);
        loop {
            let left = self.database.left(&self.server, self.pooler.is_some())?;
            if left.is_empty() || clock.now() >= until {
                return Ok(left);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
