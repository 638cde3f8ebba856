//! Faults that the conformance suite does not cover: externally revoked leases, compaction, a frozen
//! connection and a full cluster.

use std::time::Duration;

use leasehold_conformance::direct::{TIMEOUT, claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Clock, Doctor, Health, LockDelay, LockMode, LockName, Note, QueuePolicy, Release,
    ReleaseMode, Renewal, State, Store, SuspectedLoss, Token,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::faults::proxy::{Fault, Mode, Proxy};
use leasehold_testbed::servers::etcd::{Etcd, encode_base64, query, url, url_at};
use leasehold_testbed::servers::{Server, or_skip, patient};
use tokio::net::TcpListener;

use crate::fresh;

fn start(etcd: Etcd) -> Option<Server> {
    or_skip(etcd.start())
}

fn open(url: &str) -> EtcdStore {
    EtcdStore::open(&patient(url).parse().unwrap()).unwrap()
}

/// Returns the IDs of all etcd leases.
pub(crate) fn leases(server: &Server) -> Vec<String> {
    let response = query(server, "/v3/lease/leases", "{}").unwrap();
    response.split("\"ID\":\"").skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())).collect()
}

/// Returns the server's response for all keys from `start` up to `end`.
fn keys(server: &Server, start: &str, end: &str) -> String {
    let body = format!(r#"{{"key":"{}","range_end":"{}"}}"#, encode_base64(start), encode_base64(end));
    query(server, "/v3/kv/range", &body).unwrap()
}

/// Revokes a lease directly in etcd, bypassing its holder.
fn revoke(server: &Server, name: &str, token: Token) {
    // This range covers holder and waiter keys, but not cooldown keys.
    let stored = keys(server, &format!("lock/{name}/0"), &format!("lock/{name}/g"));
    let created = format!("\"create_revision\":\"{token}\"");
    let key = stored.split("{\"key\"").find(|key| key.contains(&created)).unwrap();
    let lease = key.split("\"lease\":\"").nth(1).unwrap().split_once('"').unwrap().0.to_owned();
    query(server, "/v3/lease/revoke", &format!(r#"{{"ID":"{lease}"}}"#)).unwrap();
}

#[tokio::test]
async fn externally_revoked_lease_is_suspected_at_once_and_lost() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let before = store.inspect(&held.name).await.unwrap().cursor;
    let token = granted(&store, &held).await;
    let waiting = claim("job");
    waits(&store, &waiting).await;
    // Receiving a change proves that the watch is open.
    soon("a change", store.changed(&held.name, &before)).await.unwrap();
    let cursor = store.inspect(&held.name).await.unwrap().cursor;
    let change = store.changed(&held.name, &cursor);
    let revoke = async { revoke(&server, "job", token) };
    let (changed, ()) = soon("the revocation is seen", async { tokio::join!(change, revoke) }).await;
    changed.unwrap();
    assert_eq!(soon("a suspected loss", store.suspected_loss()).await, SuspectedLoss::Cut);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost);
    end(&store, &waiting).await;
}

#[tokio::test]
async fn batch_cannot_turn_a_shared_lease_into_an_exclusive_one() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let [reader, other_reader] = [(); 2].map(|()| Claim { lock_mode: LockMode::SHARED, ..claim("job") });
    granted(&store, &reader).await;
    granted(&store, &other_reader).await;
    let batch = [Claim { lock_mode: LockMode::EXCLUSIVE, ..reader }, claim("other")];
    let error = store.claim_all(&batch).await.unwrap_err();
    assert!(error.to_string().contains("cannot become"), "{error}");
}

#[tokio::test]
async fn lease_is_lost_when_its_key_is_deleted() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let range =
        format!(r#"{{"key":"{}","range_end":"{}"}}"#, encode_base64("lock/job/"), encode_base64("lock/job0"));
    query(&server, "/v3/kv/deleterange", &range).unwrap();
    assert_eq!(
        renewed(&store, &held, token).await.unwrap(),
        Renewal::Lost,
        "a lease whose key was deleted must be lost"
    );
    assert!(
        !matches!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Granted(_)),
        "an id is granted once"
    );
}

#[tokio::test]
async fn unreleased_lease_starts_its_cooldown() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let hour = Duration::from_secs(3600);
    let minute = Duration::from_secs(60);
    let at_least = LockDelay { at_least: hour, ..LockDelay::NONE };
    let delay = LockDelay { delay: hour, ..LockDelay::NONE };
    for (name, lock_delay) in [("least", at_least), ("delay", delay)] {
        let held = Claim { lock_delay, ..claim(name) };
        let token = granted(&store, &held).await;
        assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
        revoke(&server, name, token);
        let state = store
            .claim(&Claim { queue_policy: QueuePolicy::Now, ..claim(name) }, ClaimKind::Ordinary)
            .await
            .unwrap()
            .state;
        let State::Closed(cooldown) = state else {
            panic!("{name}: no cooldown after an unclean end: {state:?}")
        };
        assert!(cooldown.left <= hour && cooldown.left > hour - minute, "{name}: {cooldown:?}");
        assert_eq!(cooldown.by, *held.owner, "{name}");
    }
}

#[tokio::test]
async fn waiter_whose_key_was_deleted_is_not_granted() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    waits(&store, &waiting).await;
    let before = keys(&server, "lock/job/", "lock/job0").matches("\"lease\"").count();
    assert_eq!(before, 2);
    // Delete both keys. The waiter must not be granted the lock on a key that no longer exists.
    let range =
        format!(r#"{{"key":"{}","range_end":"{}"}}"#, encode_base64("lock/job/"), encode_base64("lock/job0"));
    query(&server, "/v3/kv/deleterange", &range).unwrap();
    let other = claim("job");
    granted(&store, &other).await;
    waits(&store, &waiting).await;
    end(&store, &other).await;
    end(&store, &waiting).await;
}

#[tokio::test]
async fn queued_grant_is_confirmed_by_a_write() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    waits(&store, &waiting).await;
    end(&store, &held).await;
    let token = granted(&store, &waiting).await;
    // A read-only request may return stale data.
    let stored = keys(&server, "lock/job/", "lock/job0");
    assert!(stored.contains(&format!("\"create_revision\":\"{token}\"")), "{stored}");
    assert!(stored.contains("\"version\":\"2\""), "a grant must be confirmed by a write: {stored}");
    end(&store, &waiting).await;
}

#[tokio::test]
async fn claim_after_its_release_is_never_granted() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let late = claim("job");
    assert_eq!(end(&store, &late).await, Release::NotHeld);
    assert_eq!(
        other.claim(&late, ClaimKind::Ordinary).await.unwrap().state,
        State::Spent,
        "a claim that arrives after its release must be refused"
    );
    granted(&other, &claim("job")).await;
}

#[tokio::test]
async fn names_with_a_common_prefix_are_separate_locks() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    for name in ["ab", "a", "a/b", "a:b", "a%2Fb"] {
        let state = store
            .claim(&Claim { queue_policy: QueuePolicy::Now, ..claim(name) }, ClaimKind::Ordinary)
            .await
            .unwrap()
            .state;
        assert!(
            matches!(state, State::Granted(_)),
            "{name} is blocked by a lock with another name: {state:?}"
        );
    }
}

#[tokio::test]
async fn cooldown_blocks_third_party_clients() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    granted(&store, &held).await;
    let release_mode = ReleaseMode::Closed { lasting: Duration::from_secs(30), note: Note::NONE };
    store.release(&held.name, held.id, release_mode).await.unwrap();
    // Third-party mutexes wait for every key that precedes theirs.
    assert!(keys(&server, "lock/job/", "lock/job0").contains(&encode_base64("lock/job/+shut")));
    assert!(matches!(store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap().state, State::Closed(_)));
}

#[tokio::test]
async fn release_leaves_no_key_and_no_lease() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let first = claim("job");
    granted(&store, &first).await;
    end(&store, &first).await;
    // Only the lease that records spent claim IDs remains.
    let baseline = leases(&server).len();
    for round in 0..3 {
        let hour = Duration::from_secs(3600);
        let lock_delay = LockDelay { delay: hour, at_least: hour };
        let held = Claim { lock_delay, ..claim("job") };
        let waiting = claim("job");
        let tried = claim("job");
        let token = granted(&store, &held).await;
        waits(&store, &waiting).await;
        waits(&store, &Claim { queue_policy: QueuePolicy::Now, ..tried }).await;
        renewed(&store, &held, token).await.unwrap();
        assert_eq!(end(&store, &waiting).await, Release::Withdrawn);
        assert_eq!(end(&store, &held).await, Release::Released);
        assert!(
            leases(&server).len() <= baseline + 2,
            "etcd leases leak in round {round}: {:?}",
            leases(&server)
        );
    }
    assert!(!keys(&server, "lock/", "lock/~").contains("kvs"));
}

#[tokio::test]
async fn wait_survives_a_frozen_connection_and_compaction() {
    let Some(server) = start(Etcd::default()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&url(&server));
    let proxied = open(&(url_at(&server, proxy.address()) + "?timeout=2s"));
    let held = claim("job");
    let waiting = claim("job");
    let before = proxied.inspect(&held.name).await.unwrap().cursor;
    granted(&store, &held).await;
    waits(&proxied, &waiting).await;
    // Receiving a change proves that the watch is open.
    soon("a change", proxied.changed(&held.name, &before)).await.unwrap();
    proxy.set(Mode::Freeze);
    end(&store, &held).await;
    // Compact away the events that the watch missed before it can request them.
    for round in 0..5 {
        let other = claim(&format!("other:{round}"));
        granted(&store, &other).await;
        end(&store, &other).await;
    }
    let response = query(&server, "/v3/kv/range", r#"{"key":"YQ=="}"#).unwrap();
    let revision = response.split("\"revision\":\"").nth(1).unwrap().split_once('"').unwrap().0.to_owned();
    query(&server, "/v3/kv/compaction", &format!(r#"{{"revision":"{revision}"}}"#)).unwrap();
    assert_eq!(soon("a suspected loss", proxied.suspected_loss()).await, SuspectedLoss::Cut);
    proxy.set(Mode::Pass);
    let clock = Clock::system();
    let limit = clock.now().after(TIMEOUT);
    loop {
        assert!(clock.now() < limit, "the waiter was never granted");
        match proxied.claim(&waiting, ClaimKind::Ordinary).await.map(|status| (status.state, status.cursor)) {
            Ok((State::Granted(_), _)) => break,
            Ok((State::Waiting { .. }, cursor)) => drop(proxied.changed(&waiting.name, &cursor).await),
            Ok(other) => panic!("{other:?}"),
            Err(error) => assert!(error.outcome_unknown() || error.is_retryable(), "{error}"),
        }
    }
    end(&proxied, &waiting).await;
}

#[tokio::test]
async fn frozen_connection_times_out_with_an_unknown_outcome() {
    let Some(server) = start(Etcd::default()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let proxied = open(&(url_at(&server, proxy.address()) + "?timeout=2s"));
    let held = claim("job");
    let token = granted(&proxied, &held).await;
    proxy.set(Mode::Freeze);
    let error = soon("a response", proxied.claim(&claim("other"), ClaimKind::Ordinary)).await.unwrap_err();
    assert!(error.help().is_some(), "{error}");
    let error = soon("a response", renewed(&proxied, &held, token)).await.unwrap_err();
    assert!(error.outcome_unknown(), "{error}");
    proxy.set(Mode::Pass);
    let clock = Clock::system();
    let limit = clock.now().after(TIMEOUT);
    while !matches!(renewed(&proxied, &held, token).await, Ok(Renewal::Kept { .. })) {
        assert!(clock.now() < limit, "no renewal succeeded");
    }
    assert_eq!(end(&proxied, &held).await, Release::Released);
}

#[tokio::test]
async fn wiped_cluster_is_detected_and_grants_no_lower_token() {
    // The users are wiped too.
    let Some(mut server) = start(Etcd::default().without_login()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    for _ in 0..5 {
        let held = claim("job");
        granted(&store, &held).await;
        end(&store, &held).await;
    }
    let held = claim("job");
    let token = granted(&store, &held).await;
    server.kill();
    std::fs::remove_dir_all(server.folder().join("data")).unwrap();
    server.restart().unwrap();
    // A client that has seen no token yet gets the new cluster's low tokens.
    assert!(granted(&other, &claim("other")).await < token);
    soon("a suspected loss", async { while store.suspected_loss().await != SuspectedLoss::Replaced {} })
        .await;
    let lost = async {
        loop {
            if let Ok(renewed) = renewed(&store, &held, token).await {
                break renewed;
            }
        }
    };
    assert_eq!(soon("a response", lost).await, Renewal::Lost);
    let next = claim("job");
    let refused = async {
        loop {
            match store.claim(&next, ClaimKind::Ordinary).await {
                Err(error) if error.code() == leasehold_core::Code::FOREIGN => break error,
                Err(error) => assert!(error.is_retryable(), "{error}"),
                Ok(status) => panic!("a token below {token}: {status:?}"),
            }
        }
    };
    let error = soon("the claim is rejected", refused).await;
    assert!(error.help().is_some(), "{error}");
    end(&store, &next).await;
    // Requests and the watch report the replacement when they detect it, not with every later response.
    for _ in 0..20 {
        store.inspect(&next.name).await.unwrap();
    }
    let mut reports = 0;
    let again = async {
        loop {
            reports += i32::from(store.suspected_loss().await == SuspectedLoss::Replaced);
        }
    };
    tokio::time::timeout(Duration::from_millis(500), again).await.unwrap_err();
    assert!(reports <= 2, "{reports} times");
}

#[tokio::test]
async fn full_cluster_rejects_claims_but_renews_and_releases() {
    let Some(server) = start(Etcd::default().arg("--quota-backend-bytes=100000")) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let big = encode_base64(&"x".repeat(50_000));
    let full = (0..100).any(|number| {
        let put = format!(r#"{{"key":"{}","value":"{big}"}}"#, encode_base64(&format!("fill{number}")));
        let response = query(&server, "/v3/kv/put", &put);
        !response.is_ok_and(|response| response.contains("revision"))
    });
    assert!(full, "the cluster never ran out of space");
    let error = store.claim(&claim("other"), ClaimKind::Ordinary).await.unwrap_err();
    assert_eq!(error.code(), leasehold_core::Code::FULL, "{error}");
    assert!(!error.outcome_unknown() && error.help().is_some(), "{error}");
    assert!(matches!(renewed(&store, &held, token).await, Ok(Renewal::Kept { .. })));
    let checks = store.checkup().await;
    assert!(
        checks.iter().any(|check| check.name == "alarms" && check.health == Health::Failed),
        "{checks:?}"
    );
    assert_eq!(end(&store, &held).await, Release::Released);
}

#[tokio::test]
async fn greeting_does_not_return_to_a_member_that_has_failed() {
    let Some(server) = start(Etcd::default()) else { return };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = open(&url_at(&server, format!("{},{}", listener.local_addr().unwrap(), server.address())));
    let refuse = async {
        loop {
            drop(listener.accept().await);
        }
    };
    tokio::select! {
        pinged = store.ping() => assert_eq!(pinged.unwrap(), None),
        () = refuse => unreachable!(),
    }
    tokio::select! {
        greeting = store.describe() => assert!(greeting.unwrap().starts_with("etcd 3.")),
        _ = listener.accept() => panic!("the greeting waits for the member that has failed"),
    }
}

#[tokio::test]
async fn doctor_reports_its_checks_and_leaves_no_key() {
    let Some(server) = start(Etcd::default()) else { return };
    let store = open(&url(&server));
    let greeting = store.describe().await.unwrap();
    assert!(greeting.starts_with("etcd 3."), "{greeting}");
    assert_eq!(store.ping().await.unwrap(), None);
    let checks = store.checkup().await;
    for name in ["members", "leader", "version", "alarms", "compaction", "quota", "leases", "cleartext"] {
        let check = checks.iter().find(|check| check.name == name).unwrap();
        assert!(check.health != Health::Failed, "{check:?}");
        assert_eq!(check.fix.is_some(), check.health != Health::Ok, "{check:?}");
    }
    let ttl = checks.iter().find(|check| check.name == "leases").unwrap();
    assert!(ttl.says.contains("requested 1s, granted 2s"), "{ttl:?}");
    let name = LockName::parse("bare").unwrap();
    assert!(store.baseline(&name).await.unwrap().is_some());
    let held = claim("bare");
    granted(&store, &held).await;
    assert!(store.baseline(&name).await.unwrap_err().to_string().contains("in use"));
    end(&store, &held).await;
    assert!(!keys(&server, "lock/", "lock/~").contains("kvs"));
}

#[tokio::test]
async fn release_with_a_lost_reply_is_not_a_loss_and_keeps_its_cooldown() {
    let Some(server) = start(Etcd::default()) else { return };
    let observer = open(&url(&server));
    let cooldown = ReleaseMode::Closed { lasting: Duration::from_secs(600), note: Note::NONE };
    for (kind, release_mode) in [("open", ReleaseMode::Open), ("cooldown", cooldown)] {
        for request in 0.. {
            let proxy = Proxy::start(server.address(), 1).unwrap();
            let store = open(&(url_at(&server, proxy.address()) + "?timeout=10s"));
            let held = claim(&format!("{kind}{request}"));
            granted(&store, &held).await;
            proxy.fail_at_request(request, Fault::LostReply);
            match store.release(&held.name, held.id, release_mode.clone()).await {
                Ok(released) => assert_eq!(released, Release::Released, "{}", held.name),
                Err(error) => {
                    assert!(error.outcome_unknown(), "{error}");
                    store.release(&held.name, held.id, release_mode.clone()).await.unwrap();
                }
            }
            let snapshot = observer.inspect(&held.name).await.unwrap();
            assert!(
                snapshot.holders.is_empty() && snapshot.closed.is_some() == (kind == "cooldown"),
                "{snapshot:?}"
            );
            if proxy.has_pending_fault() {
                break;
            }
        }
    }
}

/// The key of a first attempt is on a shared etcd lease, so its first renewal moves it.
#[tokio::test]
#[cfg_attr(xtask, tier(full))]
async fn takeover_with_a_lost_reply_keeps_the_lease_for_both_processes() {
    let Some(server) = start(Etcd::default()) else { return };
    let acquirer = open(&url(&server));
    for request in 0.. {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let store = open(&(url_at(&server, proxy.address()) + "?timeout=10s"));
        let held = claim(&format!("job{request}"));
        store.inspect(&held.name).await.unwrap();
        let token = fresh::token(fresh::fresh_one(&acquirer, &held).await);
        proxy.fail_at_request(request, Fault::LostReply);
        match renewed(&store, &held, token).await {
            Ok(renewal) => assert!(matches!(renewal, Renewal::Kept { .. }), "{}", held.name),
            Err(error) => assert!(error.outcome_unknown(), "{error}"),
        }
        let is_last = proxy.has_pending_fault();
        proxy.fail_at_request(u64::MAX, Fault::LostReply);
        for renewer in [&store, &acquirer] {
            let renewal = renewed(renewer, &held, token).await.unwrap();
            assert!(matches!(renewal, Renewal::Kept { .. }), "{}", held.name);
        }
        assert_eq!(end(&acquirer, &held).await, Release::Released);
        if is_last {
            break;
        }
    }
}
