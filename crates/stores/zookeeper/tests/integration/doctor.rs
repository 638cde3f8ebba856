//! Server health checks, URL spellings, and the access that a login denies to other clients.

use leasehold_conformance::direct::{claim, granted, soon};
use leasehold_core::{Doctor as _, Health, LockName, Store as _};
use leasehold_testbed::servers::zookeeper::{Ensemble, ZooKeeper, url, url_at};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_zookeeper::ZooKeeperStore;

fn start() -> Option<Server> {
    // A login without TLS is a finding.
    or_skip(ZooKeeper::default().without_login().start())
}

fn open(url: &str) -> ZooKeeperStore {
    ZooKeeperStore::open(&url.parse().unwrap()).unwrap()
}

#[tokio::test]
async fn doctor_reports_its_checks_and_leaves_no_node() {
    let Some(server) = start() else { return };
    let store = open(&format!("{}?timeout=20s", url(&server)));
    let greeting = store.describe().await.unwrap();
    assert!(greeting.starts_with("ZooKeeper 3."), "{greeting}");
    assert_eq!(store.ping().await.unwrap(), None);
    let checks = store.checkup().await;
    for name in ["servers", "version", "sessions", "cleartext"] {
        let check = checks.iter().find(|check| check.name == name).unwrap();
        assert_eq!(check.health, Health::Ok, "{check:?}");
    }
    let sessions = checks.iter().find(|check| check.name == "sessions").unwrap();
    assert!(sessions.says.contains("1.0s to 40.0s"), "{sessions:?}");
    let name = LockName::parse("bare").unwrap();
    assert!(store.baseline(&name).await.unwrap().is_some());
    assert!(store.list("", None).await.unwrap().is_empty());
}

#[tokio::test]
async fn greeting_does_not_wait_for_a_hung_member() {
    let Some(server) = start() else { return };
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let both = url_at(&server, format!("{},{}", hung.local_addr().unwrap(), server.address()));
    let store = open(&format!("{both}?timeout=60s"));
    let greeting = soon("the store is greeted", store.describe()).await.unwrap();
    assert!(greeting.starts_with("ZooKeeper 3.") && greeting.contains("2 servers"), "{greeting}");
}

#[tokio::test]
async fn doctor_warns_about_a_down_member_and_a_single_address() {
    let Some(mut ensemble) = or_skip(Ensemble::start(3, &ZooKeeper::default())) else { return };
    ensemble.wait_until_stable().unwrap();
    let servers = async |url: &str| {
        let checks = open(url).checkup().await;
        checks.into_iter().find(|check| check.name == "servers").unwrap()
    };
    let all = ensemble.url("");
    assert_eq!(servers(&all).await.health, Health::Ok);
    assert!(servers(&url(&ensemble.servers[0])).await.says.contains("one member"));
    let follower = ensemble.followers().unwrap()[0];
    ensemble.servers[follower].kill();
    let check = servers(&all).await;
    assert_eq!(check.health, Health::Warning);
    assert!(check.says.contains(&ensemble.servers[follower].address().to_string()), "{check:?}");
}

#[tokio::test]
async fn nodes_created_with_a_login_are_denied_without_it() {
    let Some(server) = start() else { return };
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("login");
    std::fs::write(&file, "locks:hunter2\n").unwrap();
    let ours = open(&format!("{}?auth_file={}", url(&server), file.display()));
    let name = LockName::parse("a").unwrap();
    assert!(ours.baseline(&name).await.unwrap().is_some());
    let error = open(&url(&server)).baseline(&name).await.unwrap_err();
    assert!(error.to_string().contains("permission denied"), "{error}");
    assert!(error.help().unwrap().contains("auth_file="), "{error}");
    let cleartext = ours.checkup().await.into_iter().find(|check| check.name == "cleartext").unwrap();
    assert_eq!(cleartext.health, Health::Warning);
    assert!(!format!("{ours} {ours:?} {cleartext:?} {:?}", ours.describe().await).contains("hunter2"));
}

#[tokio::test]
async fn zk_spelling_reaches_the_same_locks() {
    let Some(server) = start() else { return };
    let held = claim("job");
    granted(&open(&format!("zk://{}/app?timeout=20s", server.address())), &held).await;
    let store = open(&format!("{}/app?timeout=20s", url(&server)));
    assert_eq!(store.inspect(&held.name).await.unwrap().holders[0].id, held.id);
}
