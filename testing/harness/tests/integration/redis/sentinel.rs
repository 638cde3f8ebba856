//! Tests what happens to leases in real Sentinel failovers.

use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::{Clock, Event, Lease, LeaseState, Leasehold, LockName, LostReason, Observer, Store, Token};
use leasehold_core::{Code, Health, SuspectedLoss};
use leasehold_harness::programs;
use leasehold_harness::servers::redis::{Redis, query};
use leasehold_harness::servers::sentinel::{NAME, SentinelConfig, SentinelDeployment};
use leasehold_harness::servers::{Server, or_skip};
use leasehold_redis::RedisStore;
use leasehold_testbed::wait;
use rustix::process::Signal;
use tokio::io::AsyncReadExt as _;

/// Longer than any failover here takes.
const TTL: Duration = Duration::from_secs(20);
/// The deadline for reporting a lost lease once a sentinel knows the new master.
const NOTIFY_DEADLINE: Duration = Duration::from_secs(4);
/// The timeout for any expected event.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts the default deployment, or prints a skip notice and returns `None`.
fn deployment() -> Option<SentinelDeployment> {
    start(&SentinelConfig::default())
}

fn start(config: &SentinelConfig) -> Option<SentinelDeployment> {
    or_skip(SentinelDeployment::start(config))
}

async fn connect(deployment: &SentinelDeployment, more: &str) -> Leasehold {
    Leasehold::builder().timeout(Duration::from_secs(1)).connect(&deployment.url(more)).await.unwrap()
}

/// The lease events of one client.
#[derive(Debug, Default)]
struct Seen(Mutex<Vec<&'static str>>);

impl Observer for Seen {
    fn on(&self, event: &Event) {
        let what = match event {
            Event::Endangered { .. } => "endangered",
            Event::Renewed { .. } => "renewed",
            Event::Lost { .. } => "lost",
            _ => return,
        };
        self.0.lock().unwrap().push(what);
    }
}

impl Seen {
    async fn client(deployment: &SentinelDeployment, more: &str) -> (Leasehold, Arc<Self>) {
        let seen = Arc::new(Self::default());
        let builder = Leasehold::builder().timeout(Duration::from_secs(5)).observer(seen.clone());
        (builder.connect(&deployment.url(more)).await.unwrap(), seen)
    }

    /// Waits until a lease was reported endangered and the latest event is `last`.
    async fn ends_with(&self, last: &str) {
        let seen = || self.0.lock().unwrap().clone();
        let known = async {
            wait::until_async("the lease is endangered and then resolved", async || {
                let seen = seen();
                seen.contains(&"endangered") && seen.last() == Some(&last)
            })
            .await;
        };
        tokio::time::timeout(WAIT_TIMEOUT / 2, known).await.unwrap_or_else(|_| panic!("{:?}", seen()));
    }
}

async fn acquire(client: &Leasehold, name: &str) -> Lease {
    client.lock(name).ttl(TTL).acquire_within(WAIT_TIMEOUT).await.unwrap()
}

async fn token(client: &Leasehold, name: &str) -> Token {
    let lease = acquire(client, name).await;
    let token = lease.token();
    lease.release().await.unwrap();
    token
}

#[tokio::test]
async fn replicated_lease_survives_a_failover() {
    let Some(deployment) = deployment() else { return };
    let (other, _) = Seen::client(&deployment, "").await;
    let (holder, seen) = Seen::client(&deployment, "").await;
    let lease = acquire(&holder, "x").await;
    wait::until_async("both replicas have the lock", async || {
        deployment.has_key(1, "lock:x") && deployment.has_key(2, "lock:x")
    })
    .await;
    deployment.servers[0].signal(Signal::STOP).unwrap();
    let new = deployment.master_after(0).unwrap();
    // The lease is renewed on the new master at once.
    seen.ends_with("renewed").await;
    assert_eq!(lease.state(), LeaseState::Held);
    assert!(other.lock("x").ttl(TTL).try_acquire().await.unwrap().is_none());
    deployment.servers[0].signal(Signal::CONT).unwrap();
    let held = lease.token();
    lease.release().await.unwrap();
    assert!(!deployment.has_key(new, "lock:x"), "the release must reach the new master");
    assert!(token(&other, "x").await > held);
}

#[tokio::test]
async fn manual_failover_keeps_leases_and_waiters() {
    let Some(deployment) = deployment() else { return };
    let waiter = connect(&deployment, "").await;
    let (holder, seen) = Seen::client(&deployment, "").await;
    let lease = acquire(&holder, "x").await;
    let held = lease.token();
    let waiting = tokio::spawn(async move { token(&waiter, "x").await });
    let listens =
        |server| deployment.query(server, &["PUBSUB", "CHANNELS", "lh:wake:*"]).unwrap().contains("lh:wake");
    wait::until_async("the waiter subscribes", async || listens(0)).await;
    wait::until_async("both replicas have the lock", async || {
        deployment.has_key(1, "lock:x") && deployment.has_key(2, "lock:x")
    })
    .await;
    let new = deployment.fail_over(0).unwrap();
    seen.ends_with("renewed").await;
    wait::until_async("the waiter subscribes on the new master", async || listens(new)).await;
    assert_eq!(lease.state(), LeaseState::Held);
    lease.release().await.unwrap();
    assert!(waiting.await.unwrap() > held);
}

#[tokio::test]
async fn unreplicated_lease_is_lost_at_once_and_tokens_increase() {
    let Some(deployment) = deployment() else { return };
    let other = connect(&deployment, "").await;
    let holder = connect(&deployment, "").await;
    let before = token(&other, "x").await;
    deployment.pause_replication(1).unwrap();
    deployment.pause_replication(2).unwrap();
    let lease = acquire(&holder, "x").await;
    assert!(lease.token() > before);
    deployment.servers[0].signal(Signal::STOP).unwrap();
    let new = deployment.master_after(0).unwrap();
    let lost = tokio::time::timeout(NOTIFY_DEADLINE, lease.lost())
        .await
        .expect("the loss must be reported long before expiry");
    assert_eq!(lost.reason, LostReason::StoreForgot);
    assert!(!deployment.has_key(new, "lock:x"), "the lease must not be silently reacquired");
    let next = acquire(&other, "x").await;
    assert!(next.token() > lease.token(), "the new token must fence the old holder");
    // The old master still has the old lease, but no longer has any effect.
    deployment.servers[0].signal(Signal::CONT).unwrap();
    deployment.resume_replication(1).unwrap();
    deployment.resume_replication(2).unwrap();
    deployment.wait_until_stable().unwrap();
    assert_eq!(next.state(), LeaseState::Held);
    next.release().await.unwrap();
}

#[tokio::test]
async fn promoted_master_is_used_before_replicas_follow() {
    // The failover leader announces the switch only once the other replica follows, or after three times
    // `down_after`.
    let config =
        SentinelConfig { sentinels: 1, down_after: Duration::from_secs(5), ..SentinelConfig::default() };
    let Some(deployment) = start(&config) else { return };
    let holder = connect(&deployment, "").await;
    deployment.pause_replication(1).unwrap();
    deployment.pause_replication(2).unwrap();
    let lease = acquire(&holder, "x").await;
    wait::until_async("a replica is promoted", async || {
        // Repeat the command in case the failover is aborted.
        let _ = query(&deployment.sentinels[0], &["SENTINEL", "FAILOVER", NAME]);
        [1, 2].iter().any(|replica| deployment.query(*replica, &["ROLE"]).unwrap().contains("master"))
    })
    .await;
    let lost = tokio::time::timeout(NOTIFY_DEADLINE, lease.lost())
        .await
        .expect("the loss must be reported once a replica is promoted");
    assert_eq!(lost.reason, LostReason::StoreForgot);
}

#[tokio::test]
async fn min_replicas_prevents_grants_that_a_failover_would_lose() {
    let Some(deployment) = deployment() else { return };
    // The store's wait for replicas times out well before the engine's timeout.
    let careful = connect(&deployment, "?min_replicas=2&timeout=400ms").await;
    let holder = connect(&deployment, "?min_replicas=2").await;
    let other = connect(&deployment, "").await;
    let ttl = Duration::from_secs(4);
    let lease = holder.lock("x").ttl(ttl).acquire_within(WAIT_TIMEOUT).await.unwrap();
    // The replica that will be promoted has the grant, but receives no further renewals.
    deployment.never_promote(1).unwrap();
    deployment.pause_replication(2).unwrap();
    let error = careful.lock("y").ttl(ttl).acquire_within(Duration::from_secs(3)).await.unwrap_err();
    assert!(error.to_string().contains("fewer than 2 replicas"), "{error}");
    deployment.servers[0].signal(Signal::STOP).unwrap();
    assert_eq!(deployment.master_after(0).unwrap(), 2);
    let next = acquire(&other, "x").await;
    assert_eq!(lease.state(), LeaseState::Lost, "two clients hold the lock");
    assert!(next.token() > lease.token());
    assert!(token(&other, "y").await > next.token(), "a refused grant must not hold the lock");
}

#[tokio::test]
async fn resumed_old_master_is_never_used_again() {
    let Some(deployment) = deployment() else { return };
    let idle = RedisStore::open(&deployment.url("").parse().unwrap()).unwrap();
    idle.inspect(&LockName::parse("x").unwrap()).await.unwrap();
    // No request is sent during the pause, so no timeout reveals the failure.
    deployment.servers[0].signal(Signal::STOP).unwrap();
    let new = deployment.master_after(0).unwrap();
    let loss = tokio::time::timeout(NOTIFY_DEADLINE, idle.suspected_loss())
        .await
        .expect("the failover must be reported to an idle client");
    assert_eq!(loss, SuspectedLoss::Replaced);
    // Delay the old master's demotion.
    for sentinel in &deployment.sentinels {
        query(sentinel, &["SENTINEL", "DEBUG", "PUBLISH-PERIOD", "20000"]).unwrap();
    }
    deployment.servers[0].signal(Signal::CONT).unwrap();
    let idle = Leasehold::builder().store(Arc::new(idle));
    let lease = acquire(&idle, "x").await;
    assert!(
        deployment.query(0, &["ROLE"]).unwrap().contains("master"),
        "the old master must still report that role"
    );
    assert!(
        deployment.has_key(new, "lock:x") && !deployment.has_key(0, "lock:x"),
        "the old master was used again"
    );
    lease.release().await.unwrap();
}

#[tokio::test]
async fn failover_ends_requests_to_the_old_master() {
    let Some(deployment) = deployment() else { return };
    // A timeout so long that waiting for it would fail the test.
    let store = RedisStore::open(&deployment.url("?timeout=60s").parse().unwrap()).unwrap();
    let name = LockName::parse("x").unwrap();
    store.inspect(&name).await.unwrap();
    deployment.servers[0].signal(Signal::STOP).unwrap();
    let asking = store.clone();
    let asked = tokio::spawn(async move { asking.inspect(&name).await });
    deployment.master_after(0).unwrap();
    let answer = tokio::time::timeout(NOTIFY_DEADLINE, asked)
        .await
        .expect("a request to the old master must end at the failover")
        .unwrap();
    let error = answer.unwrap_err();
    assert!(error.is_retryable() && error.outcome_unknown(), "{error}");
    assert!(error.to_string().contains(&deployment.servers[0].address().to_string()), "{error}");
    assert_eq!(store.suspected_loss().await, SuspectedLoss::Replaced);
}

#[tokio::test]
async fn master_that_became_a_replica_is_not_queried() {
    let Some(deployment) = deployment() else { return };
    let outsider = Redis::default().line("repl-diskless-sync-delay 0").start().unwrap();
    let holder = connect(&deployment, "").await;
    let _lease = acquire(&holder, "x").await;
    wait::until_async("both replicas have the lock", async || {
        deployment.has_key(1, "lock:x") && deployment.has_key(2, "lock:x")
    })
    .await;
    // Make the master a replica of an unrelated server before the sentinels notice. Cut off its replicas
    // first, or they would copy that data too.
    deployment.pause_replication(1).unwrap();
    deployment.pause_replication(2).unwrap();
    let port = outsider.address().port().to_string();
    deployment.query(0, &["REPLICAOF", "127.0.0.1", &port]).unwrap();
    wait::until_async("the master has copied the other server's data", async || {
        !deployment.has_key(0, "lock:x")
    })
    .await;
    let clock = Clock::system();
    let end = clock.now().after(WAIT_TIMEOUT);
    let snapshot = loop {
        match connect(&deployment, "").await.inspect("x").await {
            Ok(snapshot) => break snapshot,
            Err(error) => {
                assert!(clock.now() < end, "timed out: {error}");
                assert!(error.to_string().contains("replica"), "{error}");
            }
        }
    };
    assert_eq!(snapshot.holders.len(), 1, "a replica was asked");
}

#[tokio::test]
async fn live_sentinels_suffice_and_stale_ones_are_ignored() {
    let Some(mut deployment) = deployment() else { return };
    let client = connect(&deployment, "").await;
    let mut last = token(&client, "x").await;
    let mut check_token_rises = async |client: &Leasehold, what: &str| {
        let token = token(client, "x").await;
        assert!(token > last, "{what}: {token:?} after {last:?}");
        last = token;
    };
    // The first sentinel in the URL misses the failover.
    deployment.sentinels[0].signal(Signal::STOP).unwrap();
    deployment.servers[0].signal(Signal::STOP).unwrap();
    deployment.master_after(0).unwrap();
    check_token_rises(&client, "one sentinel is paused").await;
    deployment.servers[0].signal(Signal::CONT).unwrap();
    deployment.sentinels[0].signal(Signal::CONT).unwrap();
    check_token_rises(&connect(&deployment, "").await, "one sentinel is stale").await;
    deployment.wait_until_stable().unwrap();
    deployment.sentinels[1..].iter_mut().for_each(Server::kill);
    check_token_rises(&connect(&deployment, "").await, "two sentinels are down").await;
    // No failover is possible any more, so the connection that the client has now stays valid.
    check_token_rises(&client, "two sentinels are down, existing client").await;
    deployment.sentinels[0].kill();
    check_token_rises(&client, "all sentinels are down, the master is up").await;
    let alone = connect(&deployment, "").await;
    let error = alone.lock("x").ttl(TTL).acquire_within(Duration::from_secs(1)).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    for sentinel in &deployment.sentinels {
        assert!(error.to_string().contains(&sentinel.address().to_string()), "{error}");
    }
    assert!(error.help().is_some_and(|help| help.contains("sentinels")), "{error}");
}

#[tokio::test]
async fn unknown_master_and_non_sentinel_are_reported() {
    let Some(deployment) = deployment() else { return };
    let wrong = deployment.url("").replace("/main", "/mian");
    let client = Leasehold::connect(&wrong).await.unwrap();
    let error = client.lock("x").acquire_within(WAIT_TIMEOUT).await.unwrap_err();
    let message = error.to_string();
    assert!(message.contains("no sentinel knows a master \"mian\"") && !error.is_retryable(), "{message}");
    for sentinel in &deployment.sentinels {
        assert!(message.contains(&format!("{} monitors only main", sentinel.address())), "{message}");
    }
    let server = deployment.servers[0].address();
    let url = deployment.url("");
    let (_, options) = url.split_once("/main").unwrap();
    let client = Leasehold::connect(&format!("redis+sentinel://{server}/main{options}")).await.unwrap();
    let error = client.lock("x").acquire_within(WAIT_TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("this server is not a sentinel"), "{error}");
}

/// A command under `leasehold run` that writes heartbeats.
struct Run {
    child: tokio::process::Child,
    folder: tempfile::TempDir,
}

impl Run {
    async fn start(deployment: &SentinelDeployment) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let beat = folder.path().join("beat");
        let script = format!("while :; do date >> {}; sleep 0.02; done", beat.display());
        let mut command = tokio::process::Command::new(programs::leasehold().unwrap());
        command.args(["run", "x", "--ttl", "20s", "--", "sh", "-c", &script]);
        command.env("LEASEHOLD_STORE", deployment.url(""));
        command.env("XDG_STATE_HOME", folder.path()).env("XDG_CONFIG_HOME", folder.path());
        command.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        let child = command.spawn().unwrap();
        wait::until_async("the command runs", async || beat.exists()).await;
        Self { child, folder }
    }

    /// Returns the time since the last heartbeat.
    fn silent(&self) -> Duration {
        std::fs::metadata(self.folder.path().join("beat")).unwrap().modified().unwrap().elapsed().unwrap()
    }
}

#[tokio::test]
async fn command_survives_a_failover_unless_its_lease_is_lost() {
    let Some(deployment) = deployment() else { return };
    let mut run = Run::start(&deployment).await;
    wait::until_async("both replicas have the lock", async || {
        deployment.has_key(1, "lock:x") && deployment.has_key(2, "lock:x")
    })
    .await;
    let second = deployment.fail_over(0).unwrap();
    deployment.wait_until_stable().unwrap();
    wait::until_async("the command writes a heartbeat", async || run.silent() < Duration::from_millis(100))
        .await;
    assert!(run.child.try_wait().unwrap().is_none());
    // Now fail over to a replica that lacks the lease.
    for replica in deployment.replicas().unwrap() {
        deployment.pause_replication(replica).unwrap();
        deployment.delete_on_replica(replica, "lock:x").unwrap();
    }
    deployment.servers[second].signal(Signal::STOP).unwrap();
    deployment.master_after(second).unwrap();
    let clock = Clock::system();
    let start = clock.now();
    let silent = |run: &Run, start| clock.now().since(start).saturating_sub(run.silent());
    let code = tokio::time::timeout(WAIT_TIMEOUT, run.child.wait()).await.unwrap().unwrap();
    let lived = silent(&run, start);
    assert!(lived < NOTIFY_DEADLINE, "the command lived for {lived:?}");
    assert!(!code.success());
    let mut message = String::new();
    run.child.stderr.take().unwrap().read_to_string(&mut message).await.unwrap();
    assert!(message.contains("LH003"), "{message}");
}

#[tokio::test]
async fn doctor_checks_sentinels_and_the_old_master() {
    let Some(mut deployment) = deployment() else { return };
    let store = RedisStore::open(&deployment.url("").parse().unwrap()).unwrap();
    let doctor = store.doctor().unwrap();
    let greeting = doctor.describe().await.unwrap();
    assert!(greeting.contains(&format!("primary at {}", deployment.servers[0].address())), "{greeting}");
    let check = async |name: &str| {
        let checks = doctor.checkup().await;
        checks.into_iter().find(|check| check.name == name).unwrap()
    };
    let sentinels = check("sentinels").await;
    assert_eq!((sentinels.health, sentinels.code), (Health::Ok, None), "{sentinels:?}");
    assert!(
        sentinels.says.contains("3 of 3 respond") && sentinels.says.contains("2 replicas"),
        "{sentinels:?}"
    );
    let old = check("old_master").await;
    assert_eq!((old.health, old.code), (Health::Warning, Some(Code::FAILOVER)), "{old:?}");
    deployment.query(0, &["CONFIG", "SET", "min-replicas-to-write", "1"]).unwrap();
    assert_eq!(check("old_master").await.health, Health::Ok);
    deployment.sentinels[2].kill();
    let sentinels = check("sentinels").await;
    assert_eq!((sentinels.health, sentinels.code), (Health::Warning, Some(Code::FAILOVER)), "{sentinels:?}");
    assert!(sentinels.says.contains(&deployment.sentinels[2].address().to_string()), "{sentinels:?}");
}

#[tokio::test]
async fn sentinel_login_works_with_minimal_permissions() {
    let redis = Redis::default().without_login();
    let Some(deployment) = start(&SentinelConfig { redis, ..SentinelConfig::default() }) else { return };
    let page = include_str!("../../../../../docs/stores/redis.md");
    let (_, permissions) = page.split_once("A user of the sentinels needs").unwrap();
    let permissions: Vec<&str> =
        permissions.split('`').skip(1).step_by(2).take(3).flat_map(str::split_whitespace).collect();
    for sentinel in &deployment.sentinels {
        let mut args = vec!["ACL", "SETUSER", "listener", "on", ">hunter2", "resetchannels", "-@all"];
        args.extend(&permissions);
        assert_eq!(query(sentinel, &args).unwrap(), "+OK\r\n", "{args:?}");
        assert_eq!(query(sentinel, &["ACL", "SETUSER", "default", "resetpass"]).unwrap(), "+OK\r\n");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "hunter2").unwrap();
    let login = format!("?sentinel_user=listener&sentinel_password_file={}", file.path().display());
    let client = connect(&deployment, &login).await;
    token(&client, "x").await;
    let outsider = connect(&deployment, "").await;
    let error = outsider.lock("x").acquire_within(WAIT_TIMEOUT).await.unwrap_err();
    assert!(!error.is_retryable() && error.to_string().contains("no sentinel responds"), "{error}");
    assert!(error.help().is_some_and(|help| help.contains("sentinel_user=")), "{error}");
    assert!(!format!("{error:?}").contains("hunter2"));
}

#[tokio::test]
async fn tls_works_before_and_after_a_failover() {
    let redis = Redis { tls: true, ..Redis::default() };
    let Some(deployment) = start(&SentinelConfig { redis, ..SentinelConfig::default() }) else { return };
    let (other, _) = Seen::client(&deployment, "").await;
    let (holder, seen) = Seen::client(&deployment, "").await;
    let lease = acquire(&holder, "x").await;
    wait::until_async("both replicas have the lock", async || {
        deployment.has_key(1, "lock:x") && deployment.has_key(2, "lock:x")
    })
    .await;
    // Fail over manually, since a frozen server stalls sentinels that use TLS.
    deployment.fail_over(0).unwrap();
    seen.ends_with("renewed").await;
    assert!(other.lock("x").ttl(TTL).try_acquire().await.unwrap().is_none());
    lease.release().await.unwrap();
    // Connecting fails without the CA, and without TLS.
    let url = deployment.url("");
    let (bare, _) = url.split_once('?').unwrap();
    for url in [bare.to_owned(), bare.replace("rediss+", "redis+")] {
        let client = Leasehold::builder().timeout(Duration::from_secs(1)).connect(&url).await.unwrap();
        let error = client.lock("x").acquire_within(Duration::from_secs(2)).await.unwrap_err();
        assert!(error.to_string().contains("no sentinel responds"), "{error}");
    }
}
