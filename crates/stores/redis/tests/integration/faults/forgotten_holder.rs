//! A waiter that has seen a holder waits out that holder's TTL if the server loses its data, and in no other case.

use futures_util::FutureExt as _;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, Note, ReleaseMode, State, Store};

use crate::faults::*;

const HOLDER_TTL: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(1);
const LAYOUTS: [&str; 2] = ["", "?layout=redisson"];

/// A server and a waiter's client, which share a clock that stands still.
struct Scene {
    server: Server,
    clock: Clock,
    layout: &'static str,
    store: RedisStore,
}

impl Scene {
    fn start(layout: &'static str) -> Option<Self> {
        let server = Server::with_clock(&[]).map_err(leasehold_testbed::servers::skip).ok()?;
        let clock = Clock::frozen();
        server.set_time(clock.wall_micros());
        let url = patient(&format!("{}{layout}", server.url())).parse().unwrap();
        let store = RedisStore::open_with(&url, clock.clone(), PROCESS_VARIABLES).unwrap();
        Some(Self { server, clock, layout, store })
    }

    fn other_client(&self) -> RedisStore {
        store(&self.server, self.layout)
    }

    fn advance(&self, time: Duration) {
        self.clock.advance(time);
        self.server.set_time(self.clock.wall_micros());
    }

    fn run(&self, args: &[&str]) {
        let _: redis::Value = command(&self.server, args);
    }

    /// Lets another client take a lock, and returns its claim and one that waits for it.
    async fn wait_behind(&self, holder: Claim) -> (Claim, Claim) {
        let holder = Claim { ttl: HOLDER_TTL, ..holder };
        granted(&self.other_client(), &holder).await;
        let waiter = claim(holder.name.as_str());
        waits(&self.store, &waiter).await;
        (holder, waiter)
    }

    async fn restart(&mut self) {
        self.server.restart();
        let is_back = async || self.store.inspect(&name("any")).await.is_ok();
        wait::until_async("the client has reconnected", is_back).await;
    }

    async fn assert_waits_out_the_ttl(&self, waiter: &Claim) {
        let status = self.store.claim(waiter, ClaimKind::Woken).await.unwrap();
        assert_eq!(
            status.state,
            State::Waiting { ahead: None, retry_after: Some(HOLDER_TTL) },
            "{}",
            waiter.name
        );
        self.advance(HOLDER_TTL - TICK);
        let cursor = waits(&self.store, waiter).await;
        let mut changed = self.store.changed(&waiter.name, &cursor);
        assert!((&mut changed).now_or_never().is_none());
        self.advance(TICK);
        changed.await.unwrap();
        granted(&self.store, waiter).await;
    }
}

#[tokio::test]
async fn waiter_outlasts_a_holder_that_the_server_has_lost() {
    for layout in LAYOUTS {
        let Some(mut scene) = Scene::start(layout) else { return };
        let (_, waiter) = scene.wait_behind(claim("flushed")).await;
        scene.run(&["FLUSHDB"]);
        scene.assert_waits_out_the_ttl(&waiter).await;

        let (_, waiter) = scene.wait_behind(claim("restarted")).await;
        scene.advance(Duration::from_secs(5));
        scene.restart().await;
        scene.assert_waits_out_the_ttl(&waiter).await;

        // Newcomers enter and wait, which writes the token counter and the witness again.
        let (_, waiter) = scene.wait_behind(claim("busy")).await;
        scene.advance(TICK);
        scene.run(&["FLUSHDB"]);
        let (holder, second) = scene.wait_behind(claim("busy")).await;
        waits(&scene.store, &second).await;
        end(&scene.store, &second).await;
        end(&scene.store, &holder).await;
        scene.assert_waits_out_the_ttl(&waiter).await;

        // The snapshot has an earlier holder and its waiter.
        let (holder, waiter) = scene.wait_behind(claim("rolled-back")).await;
        scene.run(&["SAVE"]);
        waits(&scene.store, &waiter).await;
        scene.restart().await;
        end(&scene.store, &holder).await;
        scene.assert_waits_out_the_ttl(&waiter).await;
    }
}

#[tokio::test]
async fn waiter_outlasts_lost_shared_and_third_party_holders() {
    let Some(scene) = Scene::start("") else { return };
    let (_, waiter) = scene.wait_behind(shared("shared")).await;
    scene.run(&["FLUSHDB"]);
    scene.assert_waits_out_the_ttl(&waiter).await;

    let waiter = claim("theirs");
    scene.run(&["SET", "lock:theirs", "secret", "PX", "19999"]);
    waits(&scene.store, &waiter).await;
    scene.run(&["FLUSHDB"]);
    scene.assert_waits_out_the_ttl(&waiter).await;
}

#[tokio::test]
async fn waiter_outlasts_a_cooldown_that_the_server_has_lost() {
    for layout in LAYOUTS {
        let Some(scene) = Scene::start(layout) else { return };
        let holder = claim("cooling");
        granted(&scene.store, &holder).await;
        let cooldown = ReleaseMode::Closed { lasting: HOLDER_TTL, note: Note::NONE };
        scene.store.release(&holder.name, holder.id, cooldown).await.unwrap();
        let waiter = claim("cooling");
        let status = scene.store.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
        assert!(matches!(status.state, State::Closed(_)), "{status:?}");
        scene.run(&["FLUSHDB"]);
        scene.assert_waits_out_the_ttl(&waiter).await;
    }
}

#[tokio::test]
async fn release_and_expiry_are_no_data_loss() {
    for layout in LAYOUTS {
        let Some(mut scene) = Scene::start(layout) else { return };
        let (holder, waiter) = scene.wait_behind(claim("released")).await;
        end(&scene.other_client(), &holder).await;
        granted(&scene.store, &waiter).await;

        // Third-party clients release by deleting the key.
        let (_, waiter) = scene.wait_behind(claim("deleted")).await;
        scene.run(&["DEL", if layout.is_empty() { "lock:deleted" } else { "deleted" }]);
        granted(&scene.store, &waiter).await;

        // The waiter's entry expires too. After an hour, so have all keys of the lock.
        for (text, pause) in [("expired", HOLDER_TTL), ("idle", Duration::from_secs(3600))] {
            let (_, waiter) = scene.wait_behind(claim(text)).await;
            scene.advance(pause);
            granted(&scene.store, &waiter).await;
        }

        let (holder, waiter) = scene.wait_behind(claim("saved")).await;
        scene.run(&["SAVE"]);
        scene.restart().await;
        end(&scene.other_client(), &holder).await;
        granted(&scene.store, &waiter).await;
    }
}
