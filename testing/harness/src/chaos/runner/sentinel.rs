//! Chaos tests for Redis Sentinel: repeated failovers.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;
use rustix::process::Signal;

use super::TTL;
use super::environment::{Staged, Stroke, Struck, left, rest};
use crate::servers::NoServer;
use crate::servers::redis::Redis;
use crate::servers::sentinel::{Shape, Watched};
use leasehold_witness::Fighter;

/// The environment of a Sentinel chaos test.
#[derive(Debug)]
pub(super) struct Ward {
    watched: Watched,
    /// Whether the new master lacks the latest grants. Otherwise each grant must reach both replicas.
    behind: bool,
    dice: fastrand::Rng,
    /// The epoch and master of the latest known failover.
    reign: (u64, usize),
}

/// The cause of a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The master is paused, and resumes after the failover.
    Stopped,
    /// The master is killed, and restarts without its data.
    Killed,
    /// A manual failover of a healthy master.
    Ordered,
}

impl Ward {
    pub(super) fn open(behind: bool, seed: u64) -> Result<Self, NoServer> {
        let down_after = TTL / 2;
        let watched = Watched::start(&Shape { redis: Redis::default(), down_after, ..Shape::default() })?;
        let reign = watched.reign()?;
        Ok(Self { watched, behind, dice: fastrand::Rng::with_seed(seed), reign })
    }

    /// Records an unplanned failover, caused by a repeated command or by a server that stalled on a busy
    /// machine.
    fn look_around(&mut self, clock: &Clock, struck: &mut Struck) -> Check {
        let reign = self.watched.reign()?;
        if std::mem::replace(&mut self.reign, reign) != reign {
            let to = clock.now();
            let from = struck.strokes.last().map_or(to, |stroke| stroke.to);
            struck.strokes.push(Stroke { from, to });
        }
        Ok(())
    }

    /// Runs one failover, starting from a healthy deployment.
    fn stroke(&mut self, clock: &Clock, struck: &mut Struck) -> Check {
        let from = clock.now();
        let old = self.watched.master()?;
        let replicas = self.watched.replicas()?;
        if self.behind {
            for replica in &replicas {
                self.watched.cut_off(*replica)?;
            }
            // The replicas will miss these grants.
            let meanwhile = TTL.mul_f64(0.1 + 0.5 * self.dice.f64());
            rest(clock, meanwhile, struck);
        }
        // Sometimes pause a sentinel, so that it reports the old master when it resumes.
        let deaf = self.dice.bool().then(|| self.dice.usize(..self.watched.sentinels.len()));
        if let Some(deaf) = deaf {
            self.watched.sentinels[deaf].signal(Signal::STOP)?;
        }
        // Favor manual failovers, which are fast enough for leases to survive.
        let reason = match self.dice.u8(..4) {
            0 => Reason::Stopped,
            1 => Reason::Killed,
            _ => Reason::Ordered,
        };
        match reason {
            Reason::Stopped => self.watched.servers[old].signal(Signal::STOP)?,
            Reason::Killed => self.watched.servers[old].kill(),
            Reason::Ordered => drop(self.watched.fail_over(old)?),
        }
        self.watched.master_after(old)?;
        self.reign = self.watched.reign()?;
        match reason {
            Reason::Stopped => self.watched.servers[old].signal(Signal::CONT)?,
            Reason::Killed => self.watched.servers[old].go_on()?,
            Reason::Ordered => {}
        }
        struck.strokes.push(Stroke { from, to: clock.now() });
        if let Some(deaf) = deaf {
            self.watched.sentinels[deaf].signal(Signal::CONT)?;
        }
        if self.behind {
            for replica in &replicas {
                self.watched.let_in(*replica)?;
            }
        }
        self.watched.settled()?;
        self.look_around(clock, struck)
    }
}

impl Staged for Ward {
    fn url(&self, _number: usize) -> String {
        self.watched.url(if self.behind { "?timeout=250ms" } else { "?timeout=250ms&min_replicas=2" })
    }

    fn strike(&mut self, clock: &Clock, lasting: Duration, fighters: &[Arc<Fighter>]) -> Check<Struck> {
        let mut struck = Struck::default();
        rest(clock, TTL / 2, &mut struck);
        let end = clock.now().after(lasting);
        while clock.now() < end {
            self.stroke(clock, &mut struck)?;
            let calm = TTL.mul_f64(0.5 + 0.9 * self.dice.f64());
            rest(clock, calm, &mut struck);
            self.look_around(clock, &mut struck)?;
        }
        struck.endangered = fighters.iter().map(|fighter| fighter.pen.endangered()).sum();
        Ok(struck)
    }

    /// Keys that the master still has long after the last lease has run out.
    fn left(&self) -> Check<Vec<String>> {
        let master = self.watched.master()?;
        left(|key| Ok(self.watched.has(master, key)))
    }
}
