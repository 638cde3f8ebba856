//! The messages that wake Redisson's waiters and Leasehold's.
#![cfg_attr(xtask, tier(full))]

use redis::Value;

use super::*;
use crate::support::claims::{fresh_grants, settle_all};

/// Lock names and their channels.
const CHANNELS: [(&str, &str); 2] = [
    ("order:17", "redisson_lock__channel:{order:17}"),
    ("{orders}:17", "redisson_lock__channel:{orders}:17"),
];

/// Returns the prefixes of the Pub/Sub commands that Redisson may use.
fn kinds_of_channel(deployment: &Deployment) -> &'static [&'static str] {
    if matches!(deployment, Deployment::Cluster(_)) { &["", "S"] } else { &[""] }
}

/// A Redisson client's subscription.
struct Subscription<'a> {
    deployment: &'a Deployment,
    connection: redis::Connection,
    key: &'a str,
    /// The command that publishes to the channel, without the message.
    publish: String,
}

impl<'a> Subscription<'a> {
    fn new(deployment: &'a Deployment, kind: &str, (key, channel): (&'a str, &str)) -> Self {
        let mut connection = deployment.connect(key);
        redis::cmd(&format!("{kind}SUBSCRIBE")).arg(channel).query::<Value>(&mut connection).unwrap();
        Self { deployment, connection, key, publish: format!("{kind}PUBLISH {channel}") }
    }

    /// Returns the messages since the last call.
    fn messages(&mut self) -> Vec<String> {
        let () = self.deployment.send(self.key, &format!("{} end", self.publish));
        let next = || {
            let (_, _, text) =
                <(String, String, String)>::from_redis_value(self.connection.recv_response().unwrap())
                    .unwrap();
            Some(text).filter(|text| text != "end")
        };
        std::iter::from_fn(next).collect()
    }
}

#[tokio::test]
async fn every_deletion_and_every_shorter_ttl_is_published() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson");
        let other = deployment.store("redisson");
        for (kind, (key, channel)) in
            kinds_of_channel(&deployment).iter().flat_map(|kind| CHANNELS.map(|lock| (kind, lock)))
        {
            let mut redisson = Subscription::new(&deployment, kind, (key, channel));
            let mut expect = |messages: &[&str], after: &str| {
                assert_eq!(redisson.messages(), messages, "{kind}SUBSCRIBE {channel}, after {after}");
            };
            let holder = claim(key);
            let token = granted(&store, &holder).await;
            renewed(&store, &holder, token).await.unwrap();
            end(&store, &claim(key)).await;
            expect(&[], "a grant, a renewal and the release of a claim that held nothing");
            end(&store, &holder).await;
            expect(&["0"], "a release");
            let batch = [claim(key), claim("{orders}:other")];
            fresh_grants(&store, &batch).await;
            settle_all(&store, &batch).await;
            expect(&["0"], "a batch of releases");

            granted(&store, &claim(key)).await;
            let id = other.inspect(&name(key)).await.unwrap().holders[0].id;
            other.release(&name(key), id, ReleaseMode::Open).await.unwrap();
            expect(&["0"], "a break");

            let holder = Claim { ttl: 60 * MINUTE, ..claim(key) };
            let token = granted(&store, &holder).await;
            renewed(&store, &Claim { ttl: 30 * MINUTE, ..holder.clone() }, token).await.unwrap();
            expect(&["1", "0"], "a renewal with a shorter TTL");
            let successor = Claim { succeeds: Some(holder.id), ttl: 10 * MINUTE, ..claim(key) };
            granted(&other, &successor).await;
            expect(&["1", "0"], "a transfer to a shorter lease");
            cool_down(&other, &successor, MINUTE).await;
            expect(&["1", "0"], "a cooldown that is shorter than the lease");
            assert!(store.end_cooldown(&name(key), &successor.owner).await.unwrap());
            expect(&["0"], "the end of a cooldown");
        }
    }
}

/// Redisson holds the lock throughout, so only the message can end the wait.
#[tokio::test]
async fn redissons_message_wakes_a_waiter() {
    for deployment in Deployment::both() {
        for (key, channel) in CHANNELS {
            deployment.lock_as_redisson(key, 600_000);
            for kind in kinds_of_channel(&deployment) {
                let store = deployment.store("redisson");
                let waiter = claim(key);
                let cursor = blocked(&store, &waiter).await;
                let publish = wait::until_async("the wake-up", async || {
                    let () = deployment.send(key, &format!("{kind}PUBLISH {channel} 0"));
                    false
                });
                tokio::select! {
                    woken = store.changed(&waiter.name, &cursor) => woken.unwrap(),
                    () = publish => {}
                }
            }
        }
    }
}

#[tokio::test]
async fn a_waiter_notices_an_expiry_and_a_deletion_without_a_message() {
    let Some(deployment) = Deployment::single() else { return };
    let store = RedisStore::open(&deployment.url("redisson").parse().unwrap()).unwrap();
    for (command, rest) in [("PEXPIRE", "1"), ("DEL", "")] {
        let key = command;
        let waiter = claim(command);
        deployment.lock_as_redisson(key, 600_000);
        let cursor = blocked(&store, &waiter).await;
        let () = deployment.send(key, "CONFIG RESETSTAT");
        let remove = async {
            let has_read =
                async || deployment.send::<String>(key, "INFO commandstats").contains("cmdstat_hkeys");
            wait::until_async("the waiter's first read", has_read).await;
            let () = deployment.on(command, key, rest);
        };
        let (woken, ()) =
            tokio::join!(tokio::time::timeout(MINUTE, store.changed(&waiter.name, &cursor)), remove);
        woken.unwrap().unwrap();
        granted(&store, &waiter).await;
    }
}

#[tokio::test]
async fn a_waiter_wakes_when_its_subscription_is_cut() {
    let Some(deployment) = Deployment::single() else { return };
    let store = deployment.store("redisson");
    let waiter = claim("cut");
    deployment.lock_as_redisson("cut", 600_000);
    let cursor = blocked(&store, &waiter).await;
    // The second wait needs a new subscription.
    for _ in 0..2 {
        let cut = wait::until_async("the wake-up", async || {
            if deployment.send::<String>("", "CLIENT LIST TYPE pubsub").contains("sub=1") {
                tokio::time::sleep(Duration::from_millis(50)).await;
                let () = deployment.send("", "CLIENT KILL TYPE pubsub");
            }
            false
        });
        tokio::select! {
            woken = store.changed(&waiter.name, &cursor) => woken.unwrap(),
            () = cut => {}
        }
    }
}

/// A fair lock's waiters are in a list, their deadlines in a sorted set, and each has its own channel.
#[tokio::test]
async fn a_release_wakes_the_first_live_waiter_of_a_fair_lock() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson");
        for (kind, (key, channel)) in
            kinds_of_channel(&deployment).iter().flat_map(|kind| CHANNELS.map(|lock| (kind, lock)))
        {
            let derived = |name| channel.replace("_channel", name);
            let queue = derived("queue");
            let deadlines = derived("timeout");
            let () = deployment.on("DEL", &queue, "");
            let () = deployment.on("RPUSH", &queue, "dead:1 first:1 second:1");
            let () = deployment.on("ZADD", &deadlines, "1 dead:1 9e12 first:1 9e12 second:1");
            let [mut first, mut second] = ["first:1", "second:1"]
                .map(|waiter| Subscription::new(&deployment, kind, (key, &format!("{channel}:{waiter}"))));
            let holder = claim(key);
            granted(&store, &holder).await;
            assert_eq!(end(&store, &holder).await, Release::Released);
            assert_eq!(first.messages(), ["0"], "{kind}SUBSCRIBE {channel}");
            assert_eq!(second.messages(), [""; 0], "{kind}SUBSCRIBE {channel}");
            let batch = [claim(key), claim("{orders}:other")];
            fresh_grants(&store, &batch).await;
            settle_all(&store, &batch).await;
            assert_eq!(first.messages(), ["0"], "{kind}SUBSCRIBE {channel}, after a batch");
            assert_eq!(deployment.on::<u32>("LLEN", &queue, ""), 3);
        }
    }
}
