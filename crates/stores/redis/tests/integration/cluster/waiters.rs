//! Waiters in a cluster are notified by the node that owns the lock's slot, even when the slot moves.

use crate::cluster::*;
use leasehold_core::ClaimKind;

/// Returns the node's call count for each command, including calls from scripts.
fn counts(cluster: &Cluster, node: usize, commands: &[&str]) -> Vec<u64> {
    let text = command(cluster, node, &["INFO", "commandstats"]);
    let calls = |command: &&str| {
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("cmdstat_{command}:calls=")));
        line.and_then(|line| line.split(',').next()?.parse().ok()).unwrap_or(0)
    };
    commands.iter().map(calls).collect()
}

async fn waiting(store: &RedisStore, claim: &Claim) -> Cursor {
    let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }), "{}: {:?}", claim.name, status.state);
    status.cursor
}

#[tokio::test]
async fn lock_costs_two_scripts_and_handoff_one_notification() {
    let cluster = cluster!(masters_only());
    let one = non_polling_store(&cluster.url(""));
    let two = non_polling_store(&cluster.url(""));
    let (_, node, _) = locate(&cluster, "counted");
    // Do the one-time work first: load scripts and subscribe to channels.
    let first = claim("counted");
    let second = claim("counted");
    granted(&one, &first).await;
    waiting(&two, &second).await;
    release(&two, &second).await;
    release(&one, &first).await;
    let commands = ["eval", "evalsha", "ssubscribe", "spublish", "publish", "cluster|slots"];
    let mut before = counts(&cluster, node, &commands);
    let mut since = || {
        let now = counts(&cluster, node, &commands);
        let since: Vec<u64> = now.iter().zip(&before).map(|(now, before)| now - before).collect();
        before = now;
        since
    };
    let first = claim("counted");
    granted(&one, &first).await;
    release(&one, &first).await;
    assert_eq!(since(), [0, 2, 0, 0, 0, 0]);
    let first = claim("counted");
    let second = claim("counted");
    granted(&one, &first).await;
    let cursor = waiting(&two, &second).await;
    since();
    release(&one, &first).await;
    notified(&two, &second, &cursor).await;
    granted(&two, &second).await;
    assert_eq!(since(), [0, 2, 0, 1, 0, 0]);
}

#[tokio::test]
async fn waiter_is_notified_after_a_migration() {
    let cluster = cluster!(masters_only());
    let one = non_polling_store(&cluster.url(""));
    let two = non_polling_store(&cluster.url(""));
    let holder = claim("told");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim("told") };
    let token = granted(&one, &holder).await;
    let cursor = waiting(&two, &waiter).await;
    let (slot, _, to) = locate(&cluster, "told");
    cluster.move_slot(slot, to).unwrap();
    // The subscription ends when the slot moves, so the wait returns. The waiter keeps its position.
    notified(&two, &waiter, &cursor).await;
    let cursor = waiting(&two, &waiter).await;
    assert_eq!(two.inspect(&waiter.name).await.unwrap().waiters.len(), 1);
    assert_renewed(&one, &holder, token).await;
    release(&one, &holder).await;
    notified(&two, &waiter, &cursor).await;
    assert!(granted(&two, &waiter).await > token);
    assert_eq!(counts(&cluster, to, &["spublish"]), [1]);
}

#[tokio::test]
async fn migration_keeps_the_queue_order() {
    let cluster = cluster!(masters_only());
    let stores = [store(&cluster, ""), store(&cluster, ""), store(&cluster, "")];
    let claims = [(); 3].map(|()| Claim { queue_policy: QueuePolicy::Fifo, ..claim("order") });
    granted(&stores[0], &claims[0]).await;
    for at in [1, 2] {
        waiting(&stores[at], &claims[at]).await;
    }
    let (slot, _, to) = locate(&cluster, "order");
    cluster.move_slot(slot, to).unwrap();
    // The waiters may retry in any order, so retry in reverse.
    for at in [2, 1] {
        waiting(&stores[at], &claims[at]).await;
    }
    release(&stores[0], &claims[0]).await;
    waiting(&stores[2], &claims[2]).await;
    granted(&stores[1], &claims[1]).await;
}

#[tokio::test]
async fn broadcast_replaces_denied_shard_channels() {
    let mut shape = masters_only();
    shape.redis = shape.redis.without_login().line("user default on nopass ~* &* +@all -ssubscribe");
    let cluster = cluster!(shape);
    let one = non_polling_store(&cluster.url(""));
    let two = non_polling_store(&cluster.url(""));
    let holder = claim("all");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim("all") };
    granted(&one, &holder).await;
    let cursor = waiting(&two, &waiter).await;
    release(&one, &holder).await;
    notified(&two, &waiter, &cursor).await;
    granted(&two, &waiter).await;
    let (slot, from, to) = locate(&cluster, "all");
    assert_eq!(counts(&cluster, from, &["publish", "spublish"]), [1, 0]);
    // The slot's new node has no subscriber. The notification still arrives and the waiter keeps its
    // position.
    let next = Claim { queue_policy: QueuePolicy::Fifo, ..claim("all") };
    let cursor = waiting(&one, &next).await;
    cluster.move_slot(slot, to).unwrap();
    release(&two, &waiter).await;
    assert_eq!(counts(&cluster, to, &["publish"]), [1]);
    assert_eq!(
        one.inspect(&next.name).await.unwrap().waiters.len(),
        1,
        "a waiter at another node must keep its position"
    );
    notified(&one, &next, &cursor).await;
    granted(&one, &next).await;
}

#[tokio::test]
async fn keyspace_event_wakes_the_waiter() {
    let mut shape = masters_only();
    shape.redis = shape.redis.line("notify-keyspace-events Kgx");
    let cluster = cluster!(shape);
    let store = non_polling_store(&cluster.url(""));
    let (_, node, _) = locate(&cluster, "foreign");
    assert!(command(&cluster, node, &["SET", "lock:foreign", "theirs", "PX", "60000"]).starts_with("+OK"));
    let waiter = claim("foreign");
    let mut cursor = waiting(&store, &waiter).await;
    // After subscribing, the waiter checks again in case the key was already deleted.
    notified(&store, &waiter, &cursor).await;
    cursor = waiting(&store, &waiter).await;
    command(&cluster, node, &["DEL", "lock:foreign"]);
    notified(&store, &waiter, &cursor).await;
    granted(&store, &waiter).await;
}
