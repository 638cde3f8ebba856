//! The interface of chaos test environments, and the environment for a single Redis.

use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::{Check, ensure};
use leasehold_core::{BootTime, Clock};
use rustix::process::Signal;

use super::catalog::{Blow, Fault};
use super::{FIGHTERS, NAMES, TTL};
use crate::faults::proxy::{Mode, Odds, Proxy};
use crate::servers::net::Host;
use crate::servers::redis::{Redis, ask, socket, step};
use crate::servers::{NoServer, Server, clock};
use leasehold_witness::Fighter;

/// The request timeout. Two timeouts trigger a reconnect, which fits within one TTL.
const TIMEOUT: Duration = Duration::from_millis(250);

/// The interval that encloses one injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stroke {
    pub(super) from: BootTime,
    pub(super) to: BootTime,
}

/// All faults injected in one round.
#[derive(Debug, Default)]
pub(super) struct Struck {
    pub(super) strokes: Vec<Stroke>,
    /// The intervals from resuming paused servers until they agreed on a leader again.
    pub(super) wakes: Vec<Stroke>,
    /// How often a lease was reported as endangered.
    pub(super) endangered: u64,
    /// The injector thread's worst wake-up delay.
    pub(super) starved: Duration,
}

/// The environment of a chaos test.
pub(super) trait Staged {
    /// Returns the store URL for a client.
    fn url(&self, number: usize) -> String;
    /// Returns a client's host, or `None` if it runs locally.
    fn home(&self, _number: usize) -> Option<Host> {
        None
    }
    /// Injects the fault repeatedly for `lasting`, and returns once the last one has ended.
    fn strike(&mut self, clock: &Clock, lasting: Duration, fighters: &[Arc<Fighter>]) -> Check<Struck>;
    /// Lists what leaked after all clients exited and all leases expired, such as orphaned holders and
    /// waiters.
    fn left(&self) -> Check<Vec<String>>;
}

/// A single Redis with one proxy per client.
#[derive(Debug)]
pub(super) struct Stage {
    fault: &'static Fault,
    server: Server,
    proxies: Arc<Vec<Proxy>>,
    dice: fastrand::Rng,
    /// The server's clock offset in nanoseconds.
    ahead: i64,
}

impl Stage {
    pub(super) fn open(fault: &'static Fault, seed: u64) -> Result<Self, NoServer> {
        let mut redis = Redis::default().line("maxmemory-policy noeviction");
        match fault.blow {
            Blow::Restart { durable: true } => {
                redis = redis.line("appendonly yes").line("appendfsync always");
            }
            Blow::StepForward | Blow::StepBack | Blow::Tremble => {
                redis.clock = Some(clock::library()?);
            }
            Blow::Busy => redis = redis.line("lua-time-limit 50"),
            _ => {}
        }
        // Define the user in the config file so that it survives restarts.
        redis = redis.line("user fighter on >secret ~* &* +@all");
        let server = redis.start()?;
        let proxies =
            (0..FIGHTERS).map(|number| Proxy::start(server.address(), seed.wrapping_add(number as u64)));
        let proxies = Arc::new(proxies.collect::<Result<Vec<_>, _>>()?);
        let dice = fastrand::Rng::with_seed(seed);
        Ok(Self { fault, server, proxies, dice, ahead: 0 })
    }

    fn begin(&mut self, victims: &[usize], lasts: Duration) -> Check {
        let all = |mode| victims.iter().for_each(|number| self.proxies[*number].set(mode));
        let far = self.dice.i64(2_000_000_000..20_000_000_000);
        match self.fault.blow {
            Blow::Stop => self.server.signal(Signal::STOP)?,
            Blow::Restart { .. } => self.server.kill(),
            Blow::Flush => self.ok(&["FLUSHALL"])?,
            Blow::Evict => {
                self.ok(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", "1"])?;
                // The next command triggers eviction.
                self.say(&["PING"])?;
                self.ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "0"])?;
            }
            Blow::FlushScripts => self.ok(&["SCRIPT", "FLUSH"])?,
            Blow::KillClients => {
                for kind in ["normal", "pubsub"] {
                    self.say(&["CLIENT", "KILL", "TYPE", kind])?;
                }
            }
            Blow::EatReplies => all(Mode::EatReplies),
            Blow::EatRequests => all(Mode::EatRequests),
            Blow::Freeze => all(Mode::Freeze),
            Blow::FreezeOld => all(Mode::FreezeOld),
            Blow::Delay => {
                let by = TTL.mul_f64(0.02 + 0.3 * self.dice.f64());
                victims.iter().for_each(|number| self.proxies[*number].set(Mode::Delay(by)));
            }
            Blow::Cut => victims.iter().for_each(|number| self.proxies[*number].cut()),
            Blow::Refuse => all(Mode::Refuse),
            Blow::Trickle => all(Mode::Trickle(Duration::from_micros(50))),
            Blow::Duplicate => {
                let by = (TTL / 2).mul_f64(self.dice.f64());
                victims.iter().for_each(|number| self.proxies[*number].set(Mode::Duplicate(by)));
            }
            Blow::Mishaps => {
                let odds = Odds { eat_reply: 5, eat_request: 5, late: 10, late_by: TTL.mul_f64(0.4) };
                victims.iter().for_each(|number| self.proxies[*number].odds(odds));
            }
            Blow::Deny => self.ok(&["ACL", "SETUSER", "fighter", "-eval", "-evalsha"])?,
            Blow::Fill => self.ok(&["CONFIG", "SET", "maxmemory", "1"])?,
            Blow::Pause => {
                let millis = lasts.as_millis().to_string();
                self.ok(&["CLIENT", "PAUSE", &millis, "WRITE"])?;
            }
            Blow::Busy => {
                // Send it without waiting for a reply.
                let mut stream = UnixStream::connect(socket(&self.server))?;
                let script = "while true do end";
                write!(stream, "*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len())?;
            }
            Blow::Demote => self.ok(&["REPLICAOF", "127.0.0.1", "1"])?,
            Blow::StepForward => self.step(far)?,
            Blow::StepBack => self.step(-far)?,
            // These use other environments.
            Blow::Nodes
            | Blow::Split(_)
            | Blow::Ring(_)
            | Blow::FailOver { .. }
            | Blow::Elected(..)
            | Blow::Database(..) => {}
            Blow::Tremble => self.step(if self.ahead == 0 { 4_000_000 } else { -self.ahead })?,
        }
        Ok(())
    }

    fn end(&mut self, victims: &[usize]) -> Check {
        match self.fault.blow {
            Blow::Stop => self.server.signal(Signal::CONT)?,
            Blow::Restart { .. } => self.server.go_on()?,
            Blow::Deny => self.ok(&["ACL", "SETUSER", "fighter", "+eval", "+evalsha"])?,
            Blow::Fill => self.ok(&["CONFIG", "SET", "maxmemory", "0"])?,
            Blow::Pause => self.ok(&["CLIENT", "UNPAUSE"])?,
            // Retry: the script may not have started, and can be killed only after its time limit.
            Blow::Busy => while !self.say(&["SCRIPT", "KILL"])?.starts_with("+OK") {},
            Blow::Demote => self.ok(&["REPLICAOF", "NO", "ONE"])?,
            Blow::Mishaps => victims.iter().for_each(|number| self.proxies[*number].odds(Odds::default())),
            _ => victims.iter().for_each(|number| self.proxies[*number].set(Mode::Pass)),
        }
        Ok(())
    }

    /// Steps the clock by `by` nanoseconds.
    fn step(&mut self, by: i64) -> Check {
        self.ahead += by;
        Ok(step(&self.server, self.ahead)?)
    }

    fn say(&self, words: &[&str]) -> Check<String> {
        Ok(ask(&self.server, words)?)
    }

    fn ok(&self, words: &[&str]) -> Check {
        let answer = self.say(words)?;
        ensure!(answer.starts_with("+OK"), "{words:?}: {answer}");
        Ok(())
    }
}

impl Staged for Stage {
    fn url(&self, number: usize) -> String {
        // The restart delay must cover the longest TTL of any client.
        let more = if self.fault.settles > 0 { "&restart_delay=1s" } else { "" };
        let (address, timeout) = (self.proxies[number].address(), TIMEOUT.as_millis());
        format!("redis://fighter:secret@{address}?timeout={timeout}ms{more}")
    }

    fn strike(&mut self, clock: &Clock, lasting: Duration, fighters: &[Arc<Fighter>]) -> Check<Struck> {
        let mut struck = Struck::default();
        let settles = TTL.mul_f64(self.fault.settles as f64 / 100.0);
        // Let the clients acquire locks first.
        rest(clock, TTL / 2 + settles, &mut struck);
        let end = clock.now().after(lasting);
        while clock.now() < end {
            let (least, most) = self.fault.lasting;
            let hundredths = self.dice.u64(least..=most);
            let lasts = TTL.mul_f64(hundredths as f64 / 100.0);
            let from = clock.now();
            let victims = victims(&mut self.dice, FIGHTERS);
            self.begin(&victims, lasts)?;
            rest(clock, lasts, &mut struck);
            self.end(&victims)?;
            struck.strokes.push(Stroke { from, to: clock.now() });
            let calm = TTL.mul_f64(0.3 + 0.9 * self.dice.f64());
            rest(clock, settles + calm, &mut struck);
        }
        struck.endangered = fighters.iter().map(|fighter| fighter.pen.endangered()).sum();
        Ok(struck)
    }

    fn left(&self) -> Check<Vec<String>> {
        // After a backward clock step, only the next request shortens an overlong lease, and no client is
        // left to send one.
        if self.ahead < 0 {
            return Ok(Vec::new());
        }
        left(|key| Ok(!self.say(&["EXISTS", key])?.starts_with(":0")))
    }
}

/// Picks the affected clients: never all, so that others can take over their locks.
pub(super) fn victims(dice: &mut fastrand::Rng, clients: usize) -> Vec<usize> {
    let mut all: Vec<usize> = (0..clients).collect();
    dice.shuffle(&mut all);
    all.truncate(dice.usize(1..clients));
    all
}

/// Lists the lock keys that still exist well after the last lease expired.
pub(super) fn left(is_there: impl Fn(&str) -> Check<bool>) -> Check<Vec<String>> {
    let clock = Clock::system();
    let until = clock.now().after(TTL * 4);
    loop {
        let mut left = Vec::new();
        for key in NAMES.iter().map(|name| format!("lock:{name}")) {
            if is_there(&key)? {
                left.push(key);
            }
        }
        if left.is_empty() || clock.now() >= until {
            return Ok(left);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Sleeps and records the worst wake-up delay.
pub(super) fn rest(clock: &Clock, pause: Duration, struck: &mut Struck) {
    let mut left = pause;
    while !left.is_zero() {
        // Sleep in short steps to detect starvation at any point.
        let part = left.min(Duration::from_millis(20));
        let wanted = clock.now().after(part);
        std::thread::sleep(part);
        struck.starved = struck.starved.max(clock.now().since(wanted));
        left -= part;
    }
}
