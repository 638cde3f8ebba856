//! Two-client tests on each store for what the random programs omit: lock sets, elections, handovers,
//! cooldowns and locks that span two stores. The engine's own tests cover these in depth on the in-memory
//! store.

use std::any::Any;
use std::time::Duration;

use leasehold::{Error, JobOutcome, LeaseTicket, Leasehold, Queueing, Skip};
use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::etcd::{Etcd, url as etcd_url};
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::{Redis, socket_url};
use leasehold_testbed::wait;

/// Renewed after a third, so a lease survives a stall of 3 s.
const TTL: Duration = Duration::from_secs(5);
/// Longer than the TTL: a lease that is still held after this was renewed.
const BEYOND_TTL: Duration = Duration::from_secs(6);

/// A store URL, and a guard that keeps the store running.
struct Fixture {
    url: String,
    _guard: Box<dyn Any>,
}

impl Fixture {
    async fn client(&self) -> Leasehold {
        Leasehold::connect(&self.url).await.unwrap()
    }

    async fn two(&self) -> (Leasehold, Leasehold) {
        (self.client().await, self.client().await)
    }
}

fn sqlite_file() -> Fixture {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("locks.db").display());
    Fixture { url, _guard: Box::new(folder) }
}

fn redis() -> Option<Fixture> {
    or_skip(Redis::default().start())
        .map(|server| Fixture { url: socket_url(&server), _guard: Box::new(server) })
}

fn etcd() -> Option<Fixture> {
    or_skip(Etcd::default().start())
        .map(|server| Fixture { url: etcd_url(&server), _guard: Box::new(server) })
}

/// The lock names in these tests span several slots.
fn cluster() -> Option<Fixture> {
    or_skip(Cluster::start(&ClusterConfig {
        replicas: 0,
        node_timeout: wait::TIMEOUT,
        ..ClusterConfig::default()
    }))
    .map(|cluster| Fixture { url: cluster.url(""), _guard: Box::new(cluster) })
}

fn quorum() -> Option<Fixture> {
    or_skip(Nodes::start(5, &Redis::default()))
        .map(|nodes| Fixture { url: nodes.url("?restart_delay=0s&node_timeout=1s"), _guard: Box::new(nodes) })
}

async fn wait_for_waiter(client: &Leasehold, name: &str) {
    wait::until_async("it is queued", async || client.inspect(name).await.unwrap().waiters.len() == 1).await;
}

async fn lock_set_is_all_or_nothing(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let set = one.lock_all(["a", "b", "c"]).ttl(TTL).acquire().await.unwrap();
    assert_eq!(set.tokens().count(), 3);
    assert!(two.lock_all(["b", "d"]).try_acquire().await.unwrap().is_none(), "{}", fixture.url);
    let free = two.lock("d").try_acquire().await.unwrap().expect("a failed lock set must hold nothing");
    free.release().await.unwrap();
    let other = two.clone();
    let other = tokio::spawn(async move { other.lock_all(["c", "d"]).acquire().await });
    tokio::time::sleep(BEYOND_TTL).await;
    set.check().expect("all are renewed");
    assert!(!other.is_finished());
    set.release().await.unwrap();
    other.await.unwrap().unwrap().release().await.unwrap();
}

async fn leaders_succeed_each_other_and_watchers_see_it(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let term = one.election("leader").ttl(TTL).campaign().await.unwrap();
    let mut watch = fixture.client().await.election("leader").watch();
    wait::until_async("the watcher sees the leader", async || {
        watch.latest().is_some_and(|leader| leader.token == term.token())
    })
    .await;
    let second = two.election("leader").ttl(TTL);
    let campaign = tokio::spawn(async move { second.campaign().await });
    if one.capabilities().queueing != Queueing::Never {
        wait_for_waiter(&one, "leader").await;
    }
    let first = term.token();
    term.resign().await.unwrap();
    let term = campaign.await.unwrap().unwrap();
    assert!(term.token() > first, "{}", fixture.url);
    while watch.latest().map(|leader| leader.token) != Some(term.token()) {
        watch.changed().await.unwrap();
    }
    term.resign().await.unwrap();
}

async fn transfer_never_frees_the_lock(fixture: Fixture) {
    let (sender, receiver) = fixture.two().await;
    let lease = sender.lock("moving").ttl(TTL).note("to the other").acquire().await.unwrap();
    let old = lease.token();
    let given = lease.hand_over().await.unwrap();
    // The lease stays held beyond its TTL while it awaits the takeover.
    tokio::time::sleep(BEYOND_TTL).await;
    assert!(receiver.lock("moving").try_acquire().await.unwrap().is_none(), "{}", fixture.url);
    let ticket = LeaseTicket::from_bytes(&given.ticket().to_bytes()).unwrap();
    let lease = receiver.take_over(ticket.clone()).await.unwrap();
    assert!(lease.check().unwrap() > old);
    given.taken().await.unwrap();
    assert!(matches!(sender.take_over(ticket).await, Err(Error::Lost(_))), "a ticket works only once");
    lease.release().await.unwrap();
    sender.lock("moving").try_acquire().await.unwrap().expect("it is free").release().await.unwrap();
}

async fn upgrade_waits_for_readers(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let reader = two.rwlock("book").read().ttl(TTL).acquire().await.unwrap();
    let mut writer = one.rwlock("book").upgradeable().ttl(TTL).acquire().await.unwrap();
    assert!(writer.try_upgrade().await.unwrap().is_none(), "a reader holds the lock: {}", fixture.url);
    let old = writer.token();
    let upgrade = tokio::spawn(async move { (writer.upgrade().await, writer) });
    wait::until_async("new readers are blocked", async || {
        match two.rwlock("book").read().try_acquire().await.unwrap() {
            Some(reader) => {
                reader.release().await.unwrap();
                false
            }
            None => true,
        }
    })
    .await;
    reader.release().await.unwrap();
    let (upgraded, mut writer) = upgrade.await.unwrap();
    assert!(upgraded.unwrap() > old);
    assert!(two.rwlock("book").read().try_acquire().await.unwrap().is_none());
    writer.downgrade().await.unwrap();
    two.rwlock("book").read().try_acquire().await.unwrap().expect("a reader again").release().await.unwrap();
    writer.release().await.unwrap();
}

async fn unsupported_downgrade_changes_nothing(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let mut writer = one.rwlock("book").write().ttl(TTL).acquire().await.unwrap();
    assert!(matches!(writer.downgrade().await, Err(Error::Unsupported(_))), "{}", fixture.url);
    assert!(
        two.rwlock("book").read().try_acquire().await.unwrap().is_none(),
        "the write lock must still be held"
    );
    writer.release().await.unwrap();
}

async fn cooldown_lasts_at_least_its_duration(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let cooldown = BEYOND_TTL;
    let start = one.clock().now();
    one.lock("task").ttl(TTL).at_least(cooldown).acquire().await.unwrap().release().await.unwrap();
    assert!(two.lock("task").try_acquire().await.unwrap().is_none());
    assert!(two.inspect("task").await.unwrap().closed.is_some(), "{}", fixture.url);
    two.lock("task").acquire_within(TTL * 20).await.unwrap().release().await.unwrap();
    assert!(one.clock().now().since(start) >= cooldown, "the cooldown ended early: {}", fixture.url);
}

async fn finished_job_is_reported_to_later_callers(fixture: Fixture) {
    let (one, two) = fixture.two().await;
    let ran = one.job("report").key("done").run(async |_| Ok::<_, ()>(17)).await.unwrap();
    assert!(matches!(ran, JobOutcome::Ran(Ok(17))));
    let again = two
        .job("report")
        .key("done")
        .run(async |_| -> Result<(), ()> { panic!("the job ran twice") })
        .await
        .unwrap();
    let JobOutcome::Skipped(Skip::Done { by, .. }) = again else {
        panic!("the job is not done: {}", fixture.url)
    };
    assert_eq!(by, one.owner().id());

    let first = one.idempotent("charge").run(async |_| Ok::<_, ()>(17)).await.unwrap();
    let replayed = two.idempotent("charge").run(async |_| Ok::<_, ()>(18)).await.unwrap();
    assert_eq!([first, replayed], [Ok(17), Ok(17)], "{}", fixture.url);
}

#[tokio::test]
async fn sqlite_and_redis_lock_pair_excludes_clients_of_either() {
    let old = sqlite_file();
    let Some(new) = redis() else { return };
    let (old_one, old_two) = old.two().await;
    let (new_one, new_two) = new.two().await;
    let both = old_one.lock("x").ttl(TTL).and(new_one.lock("x").ttl(TTL));
    let pair = both.acquire().await.unwrap();
    assert!(old_two.lock("x").try_acquire().await.unwrap().is_none());
    assert!(new_two.lock("x").try_acquire().await.unwrap().is_none());
    tokio::time::sleep(BEYOND_TTL).await;
    pair.check().expect("both are renewed");
    pair.release().await.unwrap();
    let lease = new_two.lock("x").try_acquire().await.unwrap().expect("it is free");
    assert!(both.try_acquire().await.unwrap().is_none());
    old_two
        .lock("x")
        .try_acquire()
        .await
        .unwrap()
        .expect("a failed lock pair must hold nothing")
        .release()
        .await
        .unwrap();
    lease.release().await.unwrap();
}

/// Defines a module of tests for one store: the checks that apply to all stores, and those listed.
macro_rules! checks {
    ($(#[$attribute:meta])* $store:ident = $start:expr $(, $check:ident)*) => {
        $(#[$attribute])*
        mod $store {
            use super::*;

            checks!(@tests $start;
                lock_set_is_all_or_nothing,
                leaders_succeed_each_other_and_watchers_see_it,
                cooldown_lasts_at_least_its_duration
                $(, $check)*
            );
        }
    };
    (@tests $start:expr; $($check:ident),+) => {
        $(#[tokio::test]
        async fn $check() {
            let Some(fixture) = $start else { return };
            super::$check(fixture).await;
        })+
    };
}

checks!(
    #[cfg_attr(xtask, tier(default))]
    sqlite = Some(sqlite_file()),
    finished_job_is_reported_to_later_callers,
    transfer_never_frees_the_lock,
    upgrade_waits_for_readers
);
checks!(
    redis = redis(),
    finished_job_is_reported_to_later_callers,
    transfer_never_frees_the_lock,
    upgrade_waits_for_readers
);
checks!(
    redis_cluster = cluster(),
    finished_job_is_reported_to_later_callers,
    transfer_never_frees_the_lock,
    upgrade_waits_for_readers
);
checks!(etcd = etcd(), finished_job_is_reported_to_later_callers, unsupported_downgrade_changes_nothing);
checks!(redlock = quorum());
