//! The token counter of Redisson's `RFencedLock`.

use leasehold_core::{ClaimKind, Grant};

use super::*;

/// Lock names and their counters.
const COUNTERS: [(&str, &str); 2] =
    [("order:17", "redisson_lock_token:{order:17}"), ("{orders}:17", "redisson_lock_token:{orders}:17")];

/// Acquires and releases a lock, asking for a run of tokens.
async fn take_tokens(store: &RedisStore, key: &str, tokens: u32) -> Grant {
    let claim = Claim { tokens, ..claim(key) };
    let State::Granted(grant) = store.claim(&claim, ClaimKind::Ordinary).await.unwrap().state else {
        panic!("{key} is busy")
    };
    end(store, &claim).await;
    grant
}

#[tokio::test]
async fn the_plain_layout_leaves_the_counter_alone() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson");
        let [(key, counter), (new_key, new_counter)] = COUNTERS;
        let () = deployment.on("SET", counter, "41");
        take_tokens(&store, key, 5).await;
        take_tokens(&store, new_key, 1).await;
        assert_eq!(deployment.on::<u64>("GET", counter, ""), 41);
        assert!(!deployment.on::<bool>("EXISTS", new_counter, ""));
    }
}

#[tokio::test]
async fn fenced_tokens_rise_across_both_clients() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson-fenced");
        for (key, counter) in COUNTERS {
            let theirs = || deployment.on::<u64>("INCR", counter, "");
            assert_eq!(theirs(), 1);
            let (seconds, _): (u64, u64) = deployment.send(key, "TIME");
            let run = take_tokens(&store, key, 50).await;
            assert!(run.token.get() >= seconds * 1_000_000 && run.tokens == 50, "{run:?}");
            assert_eq!(theirs(), run.token.get() + 50, "the whole run is reserved");
            assert!(take_tokens(&store, key, 1).await.token.get() > run.token.get() + 50);

            // A counter that is ahead of the clock rises by one.
            let ahead: u64 = deployment.on("INCRBY", counter, "3600000000");
            let single = take_tokens(&store, key, 50).await;
            assert_eq!((single.token.get(), single.tokens, theirs()), (ahead + 1, 1, ahead + 2));
            assert_eq!(deployment.on::<i64>("PTTL", counter, ""), -1);
        }
    }
}

#[tokio::test]
async fn a_counter_that_cannot_be_used_is_left_alone() {
    let Some(deployment) = Deployment::cluster() else { return };
    let store = deployment.store("redisson-fenced");
    let (key, counter) = COUNTERS[0];
    for value in ["text", "9223372036854775807"] {
        let () = deployment.on("SET", counter, value);
        assert!(!store.claim(&claim(key), ClaimKind::Ordinary).await.unwrap_err().is_retryable(), "{value}");
        assert_eq!(deployment.on::<String>("GET", counter, ""), value);
        assert!(!deployment.on::<bool>("EXISTS", key, ""));
    }
    // These braces put the counter in another slot, so Leasehold's own is used.
    for key in ["a{b", "a}b"] {
        assert!(take_tokens(&store, key, 1).await.token < take_tokens(&store, key, 1).await.token);
    }
}
