//! Two callers of `db` run their statements in every order on the real databases. Their leases never look lost unless a
//! scenario says so, as in a process that was frozen, so the database alone must keep them apart.

mod caller;
mod invariants;
mod paced;
mod released;
mod scenario;
mod turns;

use leasehold_fence::work::Dialect;
use leasehold_testbed::servers::mysql::Flavor;

use self::caller::{Caller, Role};
use self::scenario::Scenario;
use self::turns::{Order, Turns};
use crate::connection::{Connection, Isolation, Place};

const SEED: u64 = 1;
/// The number of tests that share the scenarios of one database, so that each ends within the runner's time limit.
const SHARES: usize = 6;

#[derive(Clone, Copy)]
enum Coverage {
    /// Every scenario, in one random order, and with a released client in some.
    Sample,
    /// This share of the scenarios, in every order but those that only swap statements that commute.
    Share(usize),
}

/// The connections of one isolation level.
struct Stage<'a> {
    place: &'a Place,
    isolation: Isolation,
    callers: [Connection; 2],
    /// Watches for waits, and reads the effects.
    observer: Connection,
    /// The number of orders so far. Each has a key of its own.
    orders: usize,
}

impl<'a> Stage<'a> {
    async fn new(place: &'a Place, isolation: Isolation) -> Self {
        let callers = [place.connect(isolation).await, place.connect(isolation).await];
        Self { place, isolation, callers, observer: place.connect(isolation).await, orders: 0 }
    }

    /// Runs one order, and checks its outcome.
    async fn play(&mut self, scenario: Scenario, order: &mut Order) {
        self.orders += 1;
        let key = format!("{:?}:{}", self.isolation, self.orders);
        let caller = |role| Caller::new(scenario, role, &key);
        if scenario.has_past {
            caller(Role::Past).run(&mut self.observer, None).await;
        }
        let turns = Turns::new();
        let sessions = self.callers.each_ref().map(Connection::session);
        let [older, newer] = &mut self.callers;
        let (older, newer, ()) = tokio::join!(
            caller(Role::Older).run(older, Some(turns.seat(0))),
            caller(Role::Newer).run(newer, Some(turns.seat(1))),
            turns.direct(order, &mut self.observer, sessions),
        );
        let mut reports = vec![(Role::Older, older), (Role::Newer, newer)];
        if scenario.kind.has_row() {
            reports.push((Role::Retry, caller(Role::Retry).run(&mut self.observer, None).await));
        }
        let effects = invariants::effects(&mut self.observer, &key).await;
        if let Err(broken) = invariants::check(scenario, self.place.dialect(), &reports, &effects) {
            let isolation = self.isolation;
            panic!("{broken}\n{isolation:?} {scenario:?}\n{reports:?}\n{effects:?}\n{}", turns.transcript());
        }
        for connection in &mut self.callers {
            if connection.is_closed() {
                *connection = self.place.connect(self.isolation).await;
            }
        }
    }
}

async fn explore(place: Option<Place>, coverage: Coverage) {
    let Some(place) = place else { return };
    let mut random = fastrand::Rng::with_seed(SEED);
    let levels: &[Isolation] = match place.dialect() {
        Dialect::Sqlite => &[Isolation::Serializable],
        _ => &[Isolation::ReadCommitted, Isolation::RepeatableRead],
    };
    for &isolation in levels {
        let mut stage = Stage::new(&place, isolation).await;
        let variants = scenario::all().into_iter().map(Scenario::with_releases);
        let scenarios: Vec<_> = match coverage {
            Coverage::Sample => variants.map(|variants| random.choice(variants).unwrap()).collect(),
            Coverage::Share(share) => variants.flatten().skip(share).step_by(SHARES).collect(),
        };
        for &scenario in &scenarios {
            let mut order = match coverage {
                Coverage::Sample => Order::Random(random.fork()),
                Coverage::Share(_) => Order::first(),
            };
            stage.play(scenario, &mut order).await;
            while order.advance() {
                stage.play(scenario, &mut order).await;
            }
        }
        println!("{isolation:?}: {} orders of {} scenarios", stage.orders, scenarios.len());
    }
}

macro_rules! on_each_database {
    ($coverage:expr) => {
        use crate::interleavings::{Coverage, Flavor, Place, explore};

        #[tokio::test]
        async fn postgres() {
            explore(Place::postgres(), $coverage).await;
        }

        #[tokio::test]
        async fn mysql() {
            explore(Place::innodb(Flavor::MySql), $coverage).await;
        }

        #[tokio::test]
        async fn mariadb() {
            explore(Place::innodb(Flavor::MariaDb), $coverage).await;
        }

        #[tokio::test]
        async fn sqlite() {
            explore(Some(Place::sqlite()), $coverage).await;
        }
    };
}

mod sample {
    on_each_database!(Coverage::Sample);
}

#[cfg_attr(xtask, tier(full), heavy)]
mod every_order {
    mod share_0 {
        on_each_database!(Coverage::Share(0));
    }

    mod share_1 {
        on_each_database!(Coverage::Share(1));
    }

    mod share_2 {
        on_each_database!(Coverage::Share(2));
    }

    mod share_3 {
        on_each_database!(Coverage::Share(3));
    }

    mod share_4 {
        on_each_database!(Coverage::Share(4));
    }

    mod share_5 {
        on_each_database!(Coverage::Share(5));
    }
}
