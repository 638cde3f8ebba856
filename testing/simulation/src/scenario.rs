//! One scenario: hosts contend for a few locks on one server during a sequence of faults, all derived from a
//! seed.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use leasehold::{Clock, Leasehold};
use leasehold_conformance::Check;
use leasehold_core::{BootTime, StoreUrl};
use leasehold_redis::RedisStore;
use leasehold_witness::{Fighter, Ground, Pen};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::buggify::{Buggified, Points};
use crate::faults::{Misfortune, STRANGER, Scene};
use crate::host::{Life, Switch};
use crate::network::Road;
use crate::redis::Server;
use crate::verdict::{Stroke, Told};

const NAMES: [&str; 3] = ["orders", "stock", "report"];

/// Every host must acquire a lock within this many TTLs after the last fault, as in the real-server chaos
/// tests.
const RECOVERY: u32 = 8;

/// A scenario. Its seed determines the whole run.
#[derive(Debug, Clone)]
pub struct Story {
    seed: u64,
    /// The lease TTL.
    pub ttl: Duration,
    hosts: usize,
    /// Contending tasks per host.
    tasks: usize,
    names: usize,
    latency: Duration,
    /// Whether a restarted server grants nothing for one TTL.
    delays: bool,
    turns: Vec<Turn>,
    points: Points,
}

/// A scheduled fault and its target.
#[derive(Debug, Clone, Copy)]
struct Turn {
    what: Misfortune,
    after: Duration,
    lasting: Duration,
    host: usize,
    name: usize,
}

/// A host and its current process.
struct Home {
    clock: Clock,
    pace: f64,
    road: Road,
    switch: RefCell<Switch>,
    fighters: RefCell<Vec<Arc<Fighter>>>,
    lives: RefCell<Vec<JoinHandle<()>>>,
}

/// The modulus of task numbers in histories: the last two digits identify the host.
pub(crate) const HOSTS: usize = 100;

impl Story {
    /// Generates the scenario for a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut dice = Rng::with_seed(seed);
        let ttl = Duration::from_millis([300, 1000, 5000, 30_000][dice.usize(..4)]);
        let (hosts, names) = (dice.usize(2..=5), dice.usize(1..=NAMES.len()));
        // Keep round trips within a twentieth of the TTL, the warning threshold of `doctor`. Anything slower
        // is a fault.
        let latency = (ttl / 80).min(Duration::from_millis(20)).mul_f64(dice.f64());
        let delays = dice.u8(..4) == 0;
        let promised = dice.u8(..4) > 0;
        let forgets = |what: &Misfortune| matches!(what, Misfortune::Flushed | Misfortune::ServerForgot);
        // Tokens may decrease if the counter is lost *and* the clock steps back, so never combine the two.
        let steps_back = dice.bool();
        let may_strike = |what: &Misfortune| {
            (!promised || keeps_exclusion(*what, delays))
                && if steps_back { !forgets(what) } else { *what != Misfortune::ClockBack }
                // A waiter without notifications polls once a second, which exceeds the wait timeout for such
                // short leases.
                && (ttl >= Duration::from_secs(1) || *what != Misfortune::Silent)
        };
        let kinds: Vec<_> = Misfortune::ALL.iter().copied().filter(may_strike).collect();
        let turns = (0..dice.usize(3..12)).map(|_| Turn {
            what: kinds[dice.usize(..kinds.len())],
            after: ttl.mul_f64(3.0 * dice.f64()),
            lasting: ttl.mul_f64(0.05 + 2.5 * dice.f64() * dice.f64()),
            host: dice.usize(..hosts),
            name: dice.usize(..names),
        });
        let turns = turns.collect();
        // With more than six tasks in total, a task may wait too long even without faults.
        let tasks = dice.usize(1..=(6 / hosts));
        Self { seed, ttl, hosts, tasks, names, latency, delays, turns, points: Points::of(seed) }
    }

    /// Runs the scenario on a new thread, so that no thread-local state carries over.
    #[must_use]
    pub fn tell(self) -> Option<Told> {
        let telling = std::thread::spawn(move || {
            fastrand::seed(self.seed);
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            Some(tokio::task::LocalSet::new().block_on(&runtime.ok()?, self.happen()))
        });
        telling.join().ok().flatten()
    }

    async fn happen(self) -> Told {
        let start = Instant::now();
        let time = Clock::kept(move || start.elapsed());
        let server = Server::new(busy_clock(start));
        let keepers = usize::from(self.names > 1);
        let ground = Ground::new(&NAMES[..self.names], keepers, self.ttl);
        let troubles = Rc::new(RefCell::new(Vec::new()));
        let homes: Vec<Home> = (0..self.hosts).map(|_| Home::new(start, &server, self.latency)).collect();
        for (number, home) in homes.iter().enumerate() {
            self.settle(number, home, &ground, &time, &troubles);
        }
        let strokes = self.strike(&server, &homes, &ground, &time, &troubles).await;
        let (healed, fired) = (time.now(), self.points.end());
        let recovered = self.recover(&homes, healed).await;
        ground.stop.send_replace(true);
        for life in homes.iter().flat_map(|home| home.lives.take()) {
            if timeout(self.ttl * 12, life).await.is_err() {
                troubles.borrow_mut().push("a client did not end".to_owned());
            }
        }
        let left = self.left(&server).await;
        let fighters = homes.iter().flat_map(|home| home.fighters.take());
        let history = fighters.flat_map(|fighter| fighter.pen.take()).collect();
        Told {
            seed: self.seed,
            ttl: self.ttl,
            lasted: start.elapsed(),
            strokes,
            fired,
            books: ground.fence.books(),
            recovered,
            left,
            troubles: troubles.take(),
            history,
        }
    }

    /// Starts a new process on this host.
    fn settle(
        &self,
        number: usize,
        home: &Home,
        ground: &Arc<Ground>,
        time: &Clock,
        troubles: &Rc<RefCell<Vec<String>>>,
    ) {
        let mut tasks = Vec::new();
        for task in 0..self.tasks {
            let process = u32::try_from(number + HOSTS * home.fighters.borrow().len()).unwrap_or(u32::MAX);
            let pen = Pen::by(time.clone(), home.pace, process);
            // A host's first task may get the keeper role.
            let number = number + task * self.hosts;
            let fighter = Fighter::new(number, ground.clone(), self.seed ^ u64::from(process), pen);
            home.fighters.borrow_mut().push(fighter.clone());
            tasks.push(fighter);
        }
        let delay = if self.delays { self.ttl } else { Duration::ZERO };
        let url = format!("redis://server?restart_delay={}ms", delay.as_millis());
        let (clock, road, ttl, troubles) =
            (home.clock.clone(), home.road.clone(), self.ttl, troubles.clone());
        let points = self.points.clone();
        let program = async move {
            let fought: Check = async {
                let store =
                    RedisStore::open_through(&url.parse::<StoreUrl>()?, clock.clone(), Arc::new(road))?;
                let mut builder = Leasehold::builder().here().clock(clock).timeout(ttl);
                for fighter in &tasks {
                    builder = builder.observer(fighter.pen.clone());
                }
                let client = builder.store(Arc::new(Buggified::new(store, points, ttl)));
                let fights = tasks.iter().map(|fighter| fighter.fight(&client));
                let fought = futures_util::future::try_join_all(fights).await;
                // Ignore failures to close: the server may be down.
                drop(client.close().await);
                fought.map(drop)
            }
            .await;
            if let Err(failure) = fought {
                troubles.borrow_mut().push(failure.to_string());
            }
        };
        let switch = Switch::default();
        home.lives.borrow_mut().push(spawn_local(Life::of(program, switch.clone())));
        home.switch.replace(switch);
    }

    /// Injects the scheduled faults, and returns when all have ended.
    async fn strike(
        &self,
        server: &Rc<Server>,
        homes: &[Home],
        ground: &Arc<Ground>,
        time: &Clock,
        troubles: &Rc<RefCell<Vec<String>>>,
    ) -> Vec<Stroke> {
        let mut next = Instant::now() + self.ttl;
        let turns = self.turns.iter().map(|turn| {
            next += turn.after;
            let begins = next;
            async move {
                sleep_until(begins).await;
                let home = &homes[turn.host];
                let host = home.switch.borrow().clone();
                let (name, ttl) = (NAMES[turn.name], self.ttl);
                let scene = Scene { server, road: &home.road, host: &host, name, ttl };
                let from = time.now();
                let key = format!("lock:{name}");
                let was_taken = server.has(&key, STRANGER);
                turn.what.strike(&scene);
                if !turn.what.is_a_moment() {
                    sleep(turn.what.at_most(self.ttl).map_or(turn.lasting, |most| turn.lasting.min(most)))
                        .await;
                    turn.what.end(&scene);
                }
                if let Some((next, lasting)) = turn.what.next(self.ttl) {
                    next.strike(&scene);
                    sleep(lasting).await;
                    next.end(&scene);
                }
                let mut robbed = false;
                if turn.what == Misfortune::TakenByStranger && !was_taken && server.has(&key, STRANGER) {
                    sleep(ttl / 4).await;
                    robbed = !server.has(&key, STRANGER);
                }
                if turn.what == Misfortune::HostKilled {
                    self.settle(turn.host, home, ground, time, troubles);
                }
                let breaks = !keeps_exclusion(turn.what, self.delays);
                Stroke { what: turn.what, breaks, from, to: time.now(), robbed }
            }
        });
        futures_util::future::join_all(turns).await
    }

    /// Waits until every host has acquired a lock since `healed`, and returns how long each took.
    async fn recover(&self, homes: &[Home], healed: BootTime) -> Vec<Option<Duration>> {
        // A restarted server may still be in its restart delay, which has one-second resolution.
        let owed = if self.delays { self.ttl + Duration::from_secs(2) } else { Duration::ZERO };
        let end = Instant::now() + self.ttl * RECOVERY + owed;
        loop {
            let last = |home: &Home| home.fighters.borrow().last().cloned();
            let waits: Vec<_> = homes.iter().map(|home| last(home)?.pen.granted_after(healed)).collect();
            if waits.iter().all(Option::is_some) || Instant::now() >= end {
                return waits;
            }
            sleep(self.ttl / 50).await;
        }
    }

    /// Returns the keys that remain after all clients are gone and all TTLs have passed.
    async fn left(&self, server: &Server) -> Vec<String> {
        sleep(self.ttl * 4 + Duration::from_secs(100)).await;
        let keys = server.keys().into_iter().map(|(key, _)| key);
        keys.filter(|key| key != "leasehold:tokens").collect()
    }
}

impl Home {
    fn new(start: Instant, server: &Rc<Server>, latency: Duration) -> Self {
        // Half the drift that leases tolerate, since another host may drift the opposite way.
        let pace = 1.0 + 0.005 * (2.0 * fastrand::f64() - 1.0);
        Self {
            clock: Clock::kept(move || start.elapsed().mul_f64(pace)),
            pace,
            road: Road::to(server, latency),
            switch: RefCell::default(),
            fighters: RefCell::default(),
            lives: RefCell::default(),
        }
    }
}

/// Returns a server clock that advances a microsecond per read, because virtual time has millisecond
/// resolution.
fn busy_clock(start: Instant) -> Clock {
    let (tick, looks) = (AtomicU64::new(0), AtomicU64::new(0));
    Clock::kept(move || {
        let now = start.elapsed();
        let millis = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        if tick.swap(millis, Ordering::Relaxed) != millis {
            looks.store(0, Ordering::Relaxed);
        }
        now + Duration::from_micros(looks.fetch_add(1, Ordering::Relaxed).min(999))
    })
}

/// Returns whether mutual exclusion survives a fault. A restart delay preserves it when a restart loses data.
fn keeps_exclusion(what: Misfortune, delays: bool) -> bool {
    what.keeps_exclusion() || (delays && what == Misfortune::ServerForgot)
}
