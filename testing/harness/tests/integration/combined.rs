//! Idempotent calls and jobs on the stores that combine their requests: what they cost, and what a failure leaves.
#![cfg_attr(xtask, tier(default))]

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::backend::async_trait;
use leasehold::backend::wrapper::Wrapper;
use leasehold::{Error, JobOutcome, Lease, Leasehold, LockName, Op, Store, StoreErrorKind};
use leasehold_harness::faults::proxy::{Fault, Proxy};
use leasehold_harness::servers::postgres::{self, LOGIN, Postgres};
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::{Server, mysql, or_skip};
use leasehold_testbed::wait;

/// A sweep or a statement's preparation adds to the cost of a few calls, so the cheapest of these counts.
const CALLS: u32 = 8;

async fn connect(url: &str) -> Leasehold {
    Leasehold::builder().timeout(wait::TIMEOUT).connect(url).await.unwrap()
}

async fn proxied(server: &Server, url: &str) -> (Leasehold, Proxy) {
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = url.replace(&server.address().to_string(), &proxy.address().to_string());
    (connect(&url).await, proxy)
}

fn postgres_url(server: &Server) -> String {
    format!("postgres://{LOGIN}{}/locks?timeout=30s&sslmode=disable", server.address())
}

async fn call(client: &Leasehold, key: u32, value: u32) -> u32 {
    client.idempotent(format!("charge:{key}")).run(async |_| Ok::<_, ()>(value)).await.unwrap().unwrap()
}

/// Returns by how much `count` grows with a first call, and with a repeat.
async fn cost(client: &Leasehold, count: impl Fn() -> u64) -> [u64; 2] {
    let mut least = [u64::MAX; 2];
    for key in 0..CALLS {
        for (least, value) in least.iter_mut().zip([key, u32::MAX]) {
            let before = count();
            assert_eq!(call(client, key, value).await, key);
            *least = (count() - before).min(*least);
        }
    }
    least
}

/// The reply to the claim is lost, or that to the marker and the release.
async fn survives_lost_replies(client: &Leasehold, proxy: &Proxy) {
    for (key, is_claim) in [(100, true), (101, false)] {
        let runs = Cell::new(0);
        let work = async |_: &Lease| {
            runs.set(runs.get() + 1);
            if !is_claim {
                proxy.fail_at_request(0, Fault::LostReply);
            }
            Ok::<_, ()>(key)
        };
        if is_claim {
            proxy.fail_at_request(0, Fault::LostReply);
        }
        let name = format!("charge:{key}");
        assert_eq!(client.idempotent(&name).run(work).await.unwrap(), Ok(key));
        assert_eq!((runs.get(), call(client, key, 0).await), (1, key));
        assert!(client.inspect(&name).await.unwrap().holders.is_empty());
    }
}

#[tokio::test]
async fn a_call_on_redis_takes_two_requests() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let (client, proxy) = proxied(&server, &format!("redis://{}?timeout=30s", server.address())).await;
    assert_eq!(cost(&client, || proxy.counts().requests).await, [2, 1]);
    survives_lost_replies(&client, &proxy).await;
}

#[tokio::test]
async fn a_call_on_mariadb_takes_three_requests() {
    let Some(server) = or_skip(mysql::Mysqld::mariadb().start()) else { return };
    let (client, proxy) = proxied(&server, &format!("{}?timeout=30s", mysql::url(&server))).await;
    assert_eq!(cost(&client, || proxy.counts().requests).await, [3, 1]);
    survives_lost_replies(&client, &proxy).await;
}

/// Counts the transactions that have written and committed. Autovacuum may add to them.
fn commits(server: &Server) -> u64 {
    let sql = "SELECT count(*) FROM generate_series(3, txid_snapshot_xmax(txid_current_snapshot()) - 1) AS id
               WHERE txid_status(id) = 'committed'";
    postgres::query(server, sql).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_call_on_postgres_takes_two_commits_and_a_job_five() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let (client, proxy) = proxied(&server, &postgres_url(&server)).await;
    assert_eq!(cost(&client, || commits(&server)).await, [2, 0]);
    survives_lost_replies(&client, &proxy).await;

    let job = client.job("report").period("* * * * * *").standby(Duration::from_secs(60));
    let mut least = u64::MAX;
    let mut runs = 0;
    wait::until_async("it has run for five seconds", async || {
        let before = commits(&server);
        if let JobOutcome::Ran(_) = job.run(async |_| Ok::<_, ()>(())).await.unwrap() {
            least = least.min(commits(&server) - before);
            runs += 1;
        }
        runs == 5
    })
    .await;
    assert_eq!(least, 5);
}

#[tokio::test]
async fn postgres_keeps_the_lease_while_the_result_is_refused() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let client = connect(&postgres_url(&server)).await;
    let refuse = "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE cannot_connect_now; END $$;
                  CREATE TRIGGER refuse BEFORE INSERT ON leasehold_mark EXECUTE FUNCTION refuse()";
    let is_refused = tokio::sync::Notify::new();
    let work = async |_: &Lease| {
        postgres::query(&server, refuse).unwrap();
        is_refused.notify_one();
        Ok::<_, ()>(17)
    };
    let repair = async {
        is_refused.notified().await;
        let renewed =
            || postgres::query(&server, "SELECT count(*) FROM leasehold_claim WHERE renewals > 0").unwrap();
        wait::until_async("the lease is renewed", async || renewed() == "1").await;
        postgres::query(&server, "DROP TRIGGER refuse ON leasehold_mark").unwrap();
    };
    let charge = client.idempotent("charge:1").ttl(Duration::from_secs(12));
    assert_eq!(tokio::join!(charge.run(work), repair).0.unwrap(), Ok(17));
    assert_eq!(call(&client, 1, 0).await, 17);
    assert!(client.inspect("charge:1").await.unwrap().holders.is_empty());
}

#[tokio::test]
async fn postgres_without_room_for_the_marker_starts_no_work() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let client = connect(&postgres_url(&server)).await;
    assert_eq!(call(&client, 1, 17).await, 17);
    let fill =
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$;
                CREATE TRIGGER refuse BEFORE INSERT ON leasehold_mark FOR EACH ROW EXECUTE FUNCTION refuse()";
    postgres::query(&server, fill).unwrap();
    let never = || -> Result<(), ()> { panic!("the work has started") };
    let of_call = client.idempotent("charge:2").run(async |_| never()).await.unwrap_err();
    let of_job = client.job("report").period("daily").run(async |_| never()).await.unwrap_err();
    for error in [of_call, of_job] {
        assert!(matches!(&error, Error::Store(error) if error.kind == StoreErrorKind::Full), "{error}");
    }
    assert_eq!(call(&client, 1, 0).await, 17);
}

#[derive(Debug)]
struct Counting(Arc<dyn Store>, AtomicU32);

impl std::fmt::Display for Counting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.0, f)
    }
}

#[async_trait]
impl Wrapper for Counting {
    fn inner(&self) -> &dyn Store {
        &*self.0
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = leasehold::Result<T>> + Send,
    ) -> leasehold::Result<T> {
        self.1.fetch_add(matches!(op, Op::Claim | Op::Release).into(), Ordering::SeqCst);
        request.await
    }
}

#[tokio::test]
async fn a_wrapper_around_redis_sees_the_claim_and_the_release() {
    let Some(server) = or_skip(Redis::default().without_login().start()) else { return };
    let url = format!("redis://{}?timeout=30s", server.address()).parse().unwrap();
    let store = Arc::new(leasehold_redis::RedisStore::open(&url).unwrap());
    let wrapper = Arc::new(Counting(store, AtomicU32::new(0)));
    assert_eq!(call(&Leasehold::builder().timeout(wait::TIMEOUT).store(wrapper.clone()), 1, 17).await, 17);
    assert_eq!(wrapper.1.load(Ordering::SeqCst), 2);
}
