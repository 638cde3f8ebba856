//! Following the doctor's ACL advice adds what locks need and takes nothing away.

use std::collections::BTreeSet;

use leasehold_core::{Check, Doctor, Health};

use crate::faults::*;
use crate::support::setup::MIN_PERMISSIONS;

fn run(server: &Server, line: &str) {
    let _: () = command(server, &line.split_whitespace().collect::<Vec<_>>());
}

fn app_store(server: &Server, options: &str) -> RedisStore {
    let url = format!("redis://app:pw@{}?timeout=30s{options}", server.running().address());
    RedisStore::open(&url.parse().unwrap()).unwrap()
}

async fn rights(store: &RedisStore) -> Check {
    store.checkup().await.into_iter().find(|check| check.name == "rights").unwrap()
}

/// Follows the advice until the check passes, and returns the rules that each round added.
async fn follow_advice(server: &Server, store: &RedisStore) -> Vec<String> {
    let mut rounds = Vec::new();
    while let Check { health: Health::Failed, fix: Some(fix), .. } = rights(store).await {
        run(server, &fix);
        rounds.push(fix.strip_prefix("ACL SETUSER app ").unwrap().to_owned());
        assert!(rounds.len() <= 2, "{rounds:?}");
    }
    granted(store, &non_blocking(claim("advice"))).await;
    rounds
}

#[tokio::test]
async fn application_keeps_its_permissions() {
    let server = server!();
    run(&server, "ACL SETUSER app on >pw ~app:* resetchannels &news +@all -zadd");
    assert_eq!(
        follow_advice(&server, &app_store(&server, "")).await,
        ["~lock:* ~lh:{lock:* ~lh:{*}lock:* ~leasehold:* &lh:wake:* +zadd"]
    );
    let mut app = server.connect();
    for args in [["AUTH", "app", "pw"], ["LPUSH", "app:jobs", "1"], ["PUBLISH", "news", "1"]] {
        redis::cmd(args[0]).arg(&args[1..]).exec(&mut app).unwrap();
    }
}

#[tokio::test]
async fn user_with_all_keys_and_channels_gets_no_pattern() {
    let server = server!();
    run(&server, "ACL SETUSER app on >pw ~* &* +@all -@scripting -@pubsub");
    let rounds = follow_advice(&server, &app_store(&server, "")).await;
    assert_eq!(rounds, ["+eval +evalsha +unsubscribe +publish +subscribe"]);
}

#[tokio::test]
async fn empty_prefix_needs_all_keys() {
    let server = server!();
    run(&server, "ACL SETUSER app on >pw ~app:* &* +@all");
    assert_eq!(follow_advice(&server, &app_store(&server, "&prefix=")).await, ["~*"]);
}

#[tokio::test]
async fn user_without_permissions_gets_the_documented_minimum() {
    let server = server!();
    run(&server, "ACL SETUSER app on >pw resetchannels -@all");
    let rounds = follow_advice(&server, &app_store(&server, "")).await.join(" ");
    // These two are needed only with URL options that this store does not have.
    let advised: BTreeSet<&str> = rounds.split(' ').chain(["+select", "+wait"]).collect();
    let documented = MIN_PERMISSIONS.split(' ').filter(|rule| rule.starts_with(['+', '~', '&'])).collect();
    assert_eq!(advised, documented);
    assert_eq!(command::<Vec<String>>(&server, &["KEYS", "*leasehold-doctor*"]), [""; 0]);
}

#[tokio::test]
async fn disabled_command_gets_no_acl_advice() {
    let server = server!("--rename-command", "SCAN", "\"\"");
    let check = rights(&store(&server, "?timeout=30s")).await;
    assert_eq!(check.health, Health::Failed, "{check:?}");
    assert!(check.says.ends_with(": SCAN") && check.fix.unwrap().contains("rename-command"));
}
