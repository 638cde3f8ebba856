//! Two workers take a semaphore's limit from 2 to 8 and back under traffic, one after the other.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::Leasehold;
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::standalone::{Kind, Standalone};
use leasehold_testbed::wait;

const LOW: usize = 2;
const HIGH: usize = 8;
/// Together, the workers have more callers than the high limit admits, so some always wait.
const CALLERS_PER_WORKER: usize = 5;
/// How many calls each worker completes before the next change.
const CALLS_PER_STAGE: u32 = 10;
const WORK: Duration = Duration::from_millis(5);

struct Worker {
    client: Leasehold,
    limit: Cell<usize>,
    /// The calls that have completed under the current limit.
    calls: Cell<u32>,
}

#[derive(Default)]
struct Traffic {
    /// The number of calls with the low limit that wait or hold.
    low_calls: Cell<usize>,
    /// The limit of each call that is at work.
    holders: RefCell<Vec<usize>>,
    /// Keeps the holders at work, so that the semaphore fills even on a slow machine.
    is_filling: Cell<bool>,
    is_over: Cell<bool>,
}

impl Traffic {
    async fn call_until_over(&self, worker: &Worker) {
        while !self.is_over.get() {
            let limit = worker.limit.get();
            self.low_calls.update(|calls| calls + usize::from(limit == LOW));
            let semaphore = worker.client.semaphore("customer:17", limit.try_into().unwrap());
            let lease = semaphore.acquire_within(wait::TIMEOUT).await.unwrap();
            self.work(limit).await;
            lease.release().await.unwrap();
            self.low_calls.update(|calls| calls - usize::from(limit == LOW));
            worker.calls.update(|calls| calls + u32::from(limit == worker.limit.get()));
        }
    }

    async fn work(&self, limit: usize) {
        self.enter(limit);
        tokio::time::sleep(WORK).await;
        while self.is_filling.get() {
            tokio::time::sleep(WORK).await;
        }
        let mut holders = self.holders.borrow_mut();
        let index = holders.iter().position(|other| *other == limit).unwrap();
        holders.remove(index);
    }

    fn enter(&self, limit: usize) {
        let mut holders = self.holders.borrow_mut();
        holders.push(limit);
        assert!(holders.iter().all(|limit| holders.len() <= *limit), "the holders' limits are {holders:?}");
    }

    async fn change_limits(&self, workers: &[Worker; 2]) {
        run_stage(workers, [LOW, LOW]).await;
        run_stage(workers, [HIGH, LOW]).await;
        run_stage(workers, [HIGH, HIGH]).await;
        wait::until_async("the low limit has left", async || self.low_calls.get() == 0).await;
        self.is_filling.set(true);
        wait::until_async("the high limit is reached", async || self.holders.borrow().len() == HIGH).await;
        self.is_filling.set(false);
        run_stage(workers, [LOW, HIGH]).await;
        run_stage(workers, [LOW, LOW]).await;
        self.is_over.set(true);
    }
}

async fn run_stage(workers: &[Worker; 2], limits: [usize; 2]) {
    for (worker, limit) in workers.iter().zip(limits) {
        worker.limit.set(limit);
        worker.calls.set(0);
    }
    let are_served = async || workers.iter().all(|worker| worker.calls.get() >= CALLS_PER_STAGE);
    wait::until_async(&format!("both workers are served under {limits:?}"), are_served).await;
}

async fn limit_changes_under_traffic(kind: Kind) {
    let Some(store) = or_skip(Standalone::open(kind, 2)) else { return };
    let start_worker = async || {
        let client = Leasehold::connect(&store.url()).await.unwrap();
        Worker { client, limit: Cell::new(LOW), calls: Cell::new(0) }
    };
    let workers = [start_worker().await, start_worker().await];
    let traffic = Traffic::default();
    let callers = workers.iter().flat_map(|worker| [worker; CALLERS_PER_WORKER]);
    let calls = join_all(callers.map(|worker| traffic.call_until_over(worker)));
    tokio::join!(calls, traffic.change_limits(&workers));
}

#[tokio::test]
async fn limit_changes_under_traffic_on_sqlite() {
    limit_changes_under_traffic(Kind::Sqlite).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn limit_changes_under_traffic_on_redis() {
    limit_changes_under_traffic(Kind::Redis).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn limit_changes_under_traffic_on_postgres() {
    limit_changes_under_traffic(Kind::Postgres).await;
}

#[tokio::test]
async fn limit_changes_under_traffic_on_mariadb() {
    limit_changes_under_traffic(Kind::Mariadb).await;
}

#[tokio::test]
async fn limit_changes_under_traffic_on_mysql() {
    limit_changes_under_traffic(Kind::Mysql).await;
}

#[tokio::test]
async fn limit_changes_under_traffic_on_etcd() {
    limit_changes_under_traffic(Kind::Etcd).await;
}

#[tokio::test]
async fn limit_changes_under_traffic_on_zookeeper() {
    limit_changes_under_traffic(Kind::Zookeeper).await;
}

#[tokio::test]
async fn limit_changes_under_traffic_on_mongodb() {
    limit_changes_under_traffic(Kind::Mongodb).await;
}
