//! The store's diagnostics: they report the server's clock and do not disturb other clients.

use leasehold_core::{Clock, Doctor, LockName};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::patient;
use leasehold_testbed::wait;

use crate::support::server::{Server, skip_reason};

fn store(server: &Server) -> RedisStore {
    RedisStore::open(&patient(&server.url()).parse().unwrap()).unwrap()
}

#[tokio::test]
async fn baseline_lock_leaves_keys_unchanged() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = Server::start(&[]).unwrap();
    let store = store(&server);
    let name = LockName::parse("job").unwrap();
    assert!(store.baseline(&name).await.unwrap().is_some());
    let mut other = server.connect();
    let count: i64 = redis::cmd("DBSIZE").query(&mut other).unwrap();
    assert_eq!(count, 0);
    redis::cmd("SET").arg("lock:job").arg("theirs").exec(&mut other).unwrap();
    let error = store.baseline(&name).await.unwrap_err();
    assert!(error.to_string().contains("in use") && error.help().is_some(), "{error}");
    let kept: String = redis::cmd("GET").arg("lock:job").query(&mut other).unwrap();
    assert_eq!(kept, "theirs");
}

#[tokio::test]
async fn ping_returns_the_server_time() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = match Server::with_clock(&[]) {
        Ok(server) => server,
        Err(error) => return leasehold_testbed::servers::skip(error),
    };
    let store = store(&server);
    let clock = Clock::system();
    let hour = 3600;
    server.step(hour);
    let ahead = async || {
        let time = store.ping().await.unwrap().unwrap().as_micros();
        time.saturating_sub(clock.wall_micros()) / 1_000_000
    };
    // Some servers cache the time and refresh it only periodically.
    wait::until_async("the server sees the step", async || ahead().await >= 3500).await;
    assert!(ahead().await <= 3600);
}

#[tokio::test]
async fn snapshots_are_said_to_lose_markers() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = Server::start(&["--save", "3600", "1"]).unwrap();
    let checks = store(&server).checkup().await;
    let says = &checks.iter().find(|check| check.name == "persistence").unwrap().says;
    assert!(says.starts_with("snapshots only") && says.contains("markers"), "{says}");
    assert!(says.contains("finished jobs can run again"), "{says}");
}
