//! A lock with many holders: what a request reads, and how the summary of the holders stays correct.

use leasehold_core::{ClaimKind, LockDelay, State, Store};

use crate::faults::work::{Work, frozen, work_of};
use crate::faults::*;

const HOLDERS: &str = "lh:{lock:pool}:h";
const DEADLINES: &str = "lh:{lock:pool}:u";

fn permits(take: u32, of: u32) -> Claim {
    Claim { lock_mode: LockMode::permits(take, of).unwrap(), ..claim("pool") }
}

async fn is_admitted(store: &RedisStore, claim: Claim) -> bool {
    let status = store.claim(&non_blocking(claim), ClaimKind::Ordinary).await.unwrap();
    matches!(status.state, State::Granted(_))
}

/// Returns the work of each kind of request on a semaphore with this many holders, and one permit left.
async fn work_beside(
    holders: u32,
    lock_delay: LockDelay,
    options: &[&str],
) -> Option<Vec<(&'static str, Work)>> {
    let (server, now) = frozen(options)?;
    let store = store(&server, "");
    let permit = || Claim { lock_delay, ..permits(1, holders + 1) };
    for _ in 0..holders {
        granted(&store, &permit()).await;
    }
    // This loads the scripts, and subscribes to notifications.
    let first = permit();
    let token = granted(&store, &first).await;
    assert_renewed(&store, &first, token).await;
    let withdrawn = permit();
    waits(&store, &withdrawn).await;
    end(&store, &withdrawn).await;
    end(&store, &first).await;

    let holder = permit();
    let waiter = Claim { ttl: Duration::from_secs(1), ..permit() };
    let mut work = vec![
        ("acquire", work_of(&server, granted(&store, &holder)).await),
        ("renew", work_of(&server, assert_renewed(&store, &holder, token)).await),
        ("wait", work_of(&server, waits(&store, &waiter)).await),
        ("release", work_of(&server, end(&store, &holder)).await),
        ("take a turn", work_of(&server, granted(&store, &waiter)).await),
    ];
    server.set_time(now + 3_000_000);
    work.push(("acquire after an expiry", work_of(&server, granted(&store, &permit())).await));
    Some(work)
}

#[tokio::test]
async fn a_request_does_the_same_work_beside_any_number_of_holders() {
    let volatile = ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"];
    let delay = LockDelay { delay: Duration::from_secs(1), ..LockDelay::NONE };
    for (lock_delay, options) in [(LockDelay::NONE, &[][..]), (delay, &volatile)] {
        let Some(few) = work_beside(5, lock_delay, options).await else { return };
        assert!(few.iter().all(|(_, work)| work.elements_read > 0), "{few:?}");
        assert_eq!(work_beside(200, lock_delay, options).await, Some(few), "{options:?}");
    }
}

#[tokio::test]
async fn a_change_by_the_last_release_is_noticed() {
    // Like every script of 0.1.6, this first removes the deadlines that have passed. It then changes a holder, and leaves
    // their number as it is: the first now takes 3 permits.
    let script = "for _, id in ipairs(redis.call('ZRANGEBYSCORE', KEYS[2], '-inf', ARGV[1])) do
          redis.call('ZREM', KEYS[2], id)
        end
        local entry, position = unpack(redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES'))
        redis.call('ZREM', KEYS[1], entry)
        redis.call('ZADD', KEYS[1], position, string.sub(entry, 1, 33) .. '00000003' .. string.sub(entry, 42))";
    let Some((server, now)) = frozen(&[]) else { return };
    let store = store(&server, "");
    for _ in 0..3 {
        granted(&store, &permits(1, 6)).await;
    }
    let _: () = command(&server, &["EVAL", script, "2", HOLDERS, DEADLINES, &now.to_string()]);
    assert!(!is_admitted(&store, permits(2, 6)).await);
    assert!(is_admitted(&store, permits(1, 6)).await);
}

#[tokio::test]
async fn a_holder_is_found_without_its_position() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    let claims = [permits(1, 3), permits(1, 3), permits(1, 3)];
    let mut tokens = Vec::new();
    for claim in &claims {
        tokens.push(granted(&store, claim).await);
    }
    // One tombstone is as 0.1.6 writes it, and one has been evicted.
    let tombstone = |at: usize| format!("lh:{{lock:pool}}:x:{}", hex::encode(claims[at].id.to_bytes()));
    let _: () = command(&server, &["SET", &tombstone(1), "1", "XX", "KEEPTTL"]);
    assert_eq!(command::<u32>(&server, &["DEL", &tombstone(2)]), 1);
    for at in [2, 1] {
        assert_eq!(granted(&store, &claims[at]).await, tokens[at]);
        assert_renewed(&store, &claims[at], tokens[at]).await;
        assert_eq!(end(&store, &claims[at]).await, Release::Released);
    }
    assert_eq!(store.inspect(&name("pool")).await.unwrap().holders[0].id, claims[0].id);
    assert!(is_admitted(&store, permits(2, 3)).await);
}

#[tokio::test]
async fn a_summary_does_not_outlive_its_holders() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    for _ in 0..2 {
        granted(&store, &permits(1, 6)).await;
    }
    let _: () = command(&server, &["DEL", HOLDERS]);
    // There are as many holders as before, but they take more.
    for _ in 0..2 {
        granted(&store, &permits(3, 6)).await;
    }
    assert!(!is_admitted(&store, permits(1, 6)).await);
}

#[tokio::test]
async fn holders_with_too_many_different_terms_are_still_counted() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    let claims: Vec<Claim> =
        (0..70).map(|at| Claim { ttl: LONG_TTL + Duration::from_secs(at), ..permits(1, 70) }).collect();
    for claim in &claims {
        granted(&store, claim).await;
    }
    assert!(!is_admitted(&store, permits(1, 70)).await);
    for claim in &claims[60..] {
        assert_eq!(end(&store, claim).await, Release::Released);
    }
    assert!(!is_admitted(&store, permits(11, 70)).await);
    assert!(is_admitted(&store, permits(10, 70)).await);
}

#[tokio::test]
async fn backward_step_does_not_extend_the_leases() {
    let Some((server, now)) = frozen(&[]) else { return };
    let store = store(&server, "");
    let long = Claim { ttl: Duration::from_secs(7200), ..permits(1, 4) };
    granted(&store, &long).await;
    for _ in 0..3 {
        granted(&store, &permits(1, 4)).await;
    }
    // The summary must forget the longest TTL with its holder.
    end(&store, &long).await;
    let stepped = now - 3_600_000_000;
    server.set_time(stepped);
    assert!(!is_admitted(&store, permits(2, 4)).await);
    server.set_time(stepped + 31_000_000);
    assert!(is_admitted(&store, permits(4, 4)).await);
}

#[tokio::test]
async fn holders_with_the_same_terms_take_the_fast_path() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    for _ in 0..3 {
        granted(&store, &shared("pool")).await;
    }
    // This loads the script.
    end(&store, &shared("pool")).await;
    let reader = shared("pool");
    assert_eq!(work_of(&server, granted(&store, &reader)).await.commands, 21);
    assert_eq!(work_of(&server, end(&store, &reader)).await.commands, 19);
}
