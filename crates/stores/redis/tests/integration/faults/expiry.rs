//! Every key of a lock expires, so a crashed client leaves nothing behind for good.

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, LockDelay, Note, ReleaseMode, Renew, Store};

use crate::faults::*;

const KEYS_WITHOUT_EXPIRY: &str = "
    local found = {}
    for _, key in ipairs(redis.call('KEYS', '*lock:*')) do
      if redis.call('PTTL', key) == -1 then table.insert(found, key) end
    end
    return found";

/// Starts a server whose clock follows the returned one, and a store in it.
fn start() -> Option<(Server, RedisStore, Clock)> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let server = Server::with_clock(&[]).unwrap();
    let clock = Clock::frozen();
    server.set_time(clock.wall_micros());
    let url = format!("{}?timeout=20s", server.url());
    let store = RedisStore::open_with(&url.parse().unwrap(), clock.clone(), PROCESS_VARIABLES).unwrap();
    Some((server, store, clock))
}

fn advance(server: &Server, clock: &Clock, by: Duration) {
    clock.advance(by);
    server.set_time(clock.wall_micros());
}

#[tokio::test]
async fn lock_is_free_after_an_upgraded_holder_crashes() {
    let Some((server, store, clock)) = start() else { return };
    for text in ["current", "older"] {
        let reader = Claim { lock_mode: LockMode::UPGRADEABLE, ..claim(text) };
        granted(&store, &reader).await;
        granted(&store, &Claim { lock_mode: LockMode::EXCLUSIVE, mode_sequence: 1, ..reader }).await;
    }
    // An older client's upgrade drops this expiry.
    let _: i64 = command(&server, &["PERSIST", "lh:{lock:older}:h"]);
    advance(&server, &clock, LONG_TTL + Duration::from_secs(61));
    granted(&store, &non_blocking(shared("current"))).await;
    granted(&store, &non_blocking(shared("older"))).await;
}

#[tokio::test]
async fn renewal_is_counted_once_in_a_batch_that_finds_an_expired_holder() {
    let Some((server, store, clock)) = start() else { return };
    let live = shared("live");
    let crashed = Claim { ttl: Duration::from_secs(1), ..shared("expired") };
    let own = shared("expired");
    let mut batch = Vec::new();
    for claim in [&live, &own] {
        batch.push(Renew::first(claim, granted(&store, claim).await));
    }
    granted(&store, &crashed).await;
    advance(&server, &clock, Duration::from_secs(2));
    // The script needs the expired holder's tombstone, so the client sends the batch twice.
    store.renew(&batch).await;
    for claim in [&live, &own] {
        let holders = store.inspect(&claim.name).await.unwrap().holders;
        assert_eq!(holders.iter().map(|holder| holder.renewals).collect::<Vec<_>>(), [1], "{}", claim.name);
    }
}

fn random_claim(rng: &mut fastrand::Rng) -> Claim {
    let shares =
        [LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::UPGRADEABLE, LockMode::permits(1, 2).unwrap()];
    let lock_delay = LockDelay { delay: Duration::from_secs(5), at_least: Duration::from_secs(100) };
    Claim {
        lock_mode: rng.choice(shares).unwrap(),
        queue_policy: rng.choice([QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Fifo]).unwrap(),
        ttl: Duration::from_secs(rng.choice([1, 30, 200]).unwrap()),
        lock_delay: if rng.u8(..4) == 0 { lock_delay } else { LockDelay::NONE },
        ..claim("random")
    }
}

#[tokio::test]
async fn every_key_has_an_expiry() {
    let Some((server, store, clock)) = start() else { return };
    let mut rng = fastrand::Rng::with_seed(1);
    let mut connection = server.connect();
    let mut claims: Vec<Claim> = (0..3).map(|_| random_claim(&mut rng)).collect();
    for step in 0..4000 {
        let claim = &mut claims[rng.usize(..3)];
        let operation = rng.u8(..12);
        let result = match operation {
            0..=4 => {
                match operation {
                    0 | 1 => *claim = random_claim(&mut rng),
                    2 => {
                        claim.lock_mode = random_claim(&mut rng).lock_mode;
                        claim.mode_sequence += 1;
                    }
                    3 => {
                        *claim = Claim {
                            lock_mode: claim.lock_mode,
                            succeeds: Some(claim.id),
                            ..random_claim(&mut rng)
                        }
                    }
                    _ => {}
                }
                store.claim(claim, ClaimKind::Ordinary).await.map(drop)
            }
            5 => renew(&store, claim, Token::new(1).unwrap()).await.map(drop),
            6 | 7 => store.release(&claim.name, claim.id, ReleaseMode::Open).await.map(drop),
            8 => {
                let cooldown =
                    ReleaseMode::Closed { lasting: Duration::from_secs(rng.u64(1..100)), note: Note::NONE };
                store.release(&claim.name, claim.id, cooldown).await.map(drop)
            }
            9 => store.end_cooldown(&claim.name, &claim.owner).await.map(drop),
            10 if rng.u8(..4) == 0 => {
                redis::cmd("DEL").arg("lock:random").exec(&mut connection).unwrap();
                Ok(())
            }
            _ => {
                advance(
                    &server,
                    &clock,
                    Duration::from_millis(rng.choice([100, 1500, 40_000, 300_000]).unwrap()),
                );
                Ok(())
            }
        };
        // Many random claims are invalid and rejected, but no script may fail.
        assert!(!matches!(result, Err(leasehold_core::Error::Store(_))), "step {step}: {result:?}");
        let keys: Vec<String> =
            redis::cmd("EVAL").arg(KEYS_WITHOUT_EXPIRY).arg(0).query(&mut connection).unwrap();
        assert!(keys.is_empty(), "step {step}, operation {operation}: no expiry on {keys:?}");
    }
}
