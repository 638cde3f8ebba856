//! Each order in which a release and its sharers can meet, on the simulated clock.

use super::*;
use crate::lease::outer::OuterLease;
use crate::sim::Sim;

const TTL: Duration = Duration::from_secs(60);

/// A script that holds the lock `m`.
struct Script {
    sim: Sim,
    name: LockName,
    ticket: LeaseTicket,
}

impl Script {
    async fn new() -> Self {
        Self::on(Sim::new()).await
    }

    async fn on(sim: Sim) -> Self {
        let lease = sim.host("script").lock("m").ttl(TTL).attempt().await.unwrap();
        let ticket = lease.ticket().await.unwrap();
        lease.keep();
        Self { sim, name: LockName::parse("m").unwrap(), ticket }
    }

    fn sharer(&self, host: &str) -> Sharer {
        Sharer::new(&self.sim.host(host), &self.name, self.ticket.token()).unwrap()
    }

    async fn share(&self, host: &str) -> (Sharer, Lease) {
        let sharer = self.sharer(host);
        let Joined { lease, announced } = sharer.join(self.ticket.clone()).await.unwrap();
        announced.unwrap();
        (sharer, lease)
    }

    async fn begin_release(&self) -> SharedRelease {
        SharedRelease::begin(&self.sim.host("release"), &self.name, self.ticket.token()).await.unwrap()
    }

    async fn finish(&self, release: SharedRelease) -> bool {
        let lease = self.sim.host("release").resume(self.ticket.clone()).await.unwrap();
        release.finish(lease, Releaser::Script).await.unwrap()
    }

    async fn release(&self) -> bool {
        self.finish(self.begin_release().await).await
    }

    async fn is_free(&self) -> bool {
        let snapshot = self.sim.host("observer").inspect("m").await.unwrap();
        snapshot.holders.is_empty() && snapshot.closed.is_none()
    }

    async fn keys(&self) -> Vec<String> {
        let Markers { client, short_name: _, name } =
            Markers::of(&self.sim.host("observer"), &self.name).unwrap();
        client.read_ledger(Keys(name)).await.unwrap()
    }
}

#[tokio::test]
async fn a_release_without_a_sharer_frees_the_lock_and_leaves_nothing() {
    let script = Script::new().await;
    let (sharer, lease) = script.share("a").await;
    lease.keep();
    sharer.withdraw().await.unwrap();
    assert!(!script.release().await);
    assert!(script.is_free().await);
    assert_eq!(script.keys().await, [""; 0]);
}

#[tokio::test]
async fn only_the_last_sharer_opens_the_lock() {
    let script = Script::new().await;
    let (first, _first_lease) = script.share("a").await;
    let (second, _second_lease) = script.share("b").await;
    assert!(script.release().await);
    first.withdraw().await.unwrap();
    assert!(!script.is_free().await);
    second.withdraw().await.unwrap();
    assert!(script.is_free().await);
}

#[tokio::test]
async fn a_sharer_that_drops_its_lease_releases_nothing() {
    let script = Script::new().await;
    drop(script.share("a").await);
    script.sim.advance(Duration::from_secs(1)).await;
    assert!(!script.is_free().await);
}

#[tokio::test]
async fn the_release_of_a_lost_lease_waits_for_its_sharers() {
    let script = Script::new().await;
    let (sharer, _lease) = script.share("a").await;
    let lost = script.sim.host("release").resume(script.ticket.clone()).await.unwrap();
    lost.shared().end(LostReason::StoreForgot);
    let released = script.begin_release().await.finish(lost, Releaser::Script).await;
    assert!(matches!(released, Err(Error::Lost(_))), "{released:?}");
    assert!(!script.is_free().await);
    assert!(script.keys().await.contains(&intent_key(script.ticket.token())));
    sharer.withdraw().await.unwrap();
    assert!(script.is_free().await);
}

#[tokio::test]
async fn no_sharer_starts_once_a_release_has_looked_for_sharers() {
    let script = Script::new().await;
    let release = script.begin_release().await;
    let early = script.sharer("a").join(script.ticket.clone()).await;
    assert!(matches!(early, Err(Error::Lost(_))), "{early:?}");
    assert!(!script.finish(release).await);
    let late = script.sharer("b").join(script.ticket.clone()).await;
    assert!(matches!(late, Err(Error::Lost(_))), "{late:?}");
}

#[tokio::test]
async fn a_release_opens_the_lock_if_its_sharer_has_stopped_meanwhile() {
    let script = Script::new().await;
    let (sharer, lease) = script.share("a").await;
    let release = script.begin_release().await;
    lease.keep();
    sharer.withdraw().await.unwrap();
    script.finish(release).await;
    assert!(script.is_free().await);
}

#[tokio::test]
async fn the_cooldown_outlasts_a_sharer_that_is_cut_off() {
    let script = Script::new().await;
    let (_sharer, lease) = script.share("a").await;
    script.sim.cut_off(&script.sim.host("a"));
    script.release().await;
    script.sim.advance(lease.remaining()).await;
    assert!(lease.check().is_err() && !script.is_free().await);
    script.sim.advance(TTL / 10).await;
    assert!(script.is_free().await);

    // Its announcement does not keep a later lease closed.
    let next = Script::on(script.sim).await;
    let (sharer, _lease) = next.share("b").await;
    assert_eq!(next.keys().await, [sharer.key()]);
}

#[tokio::test]
async fn a_release_that_cannot_look_for_sharers_leaves_a_cooldown() {
    let script = Script::new().await;
    let (_sharer, _lease) = script.share("a").await;
    let host = script.sim.host("release");
    script.sim.cut_off(&host);
    let release = script.sim.until(script.begin_release()).await;
    script.sim.heal(&host).await;
    assert!(script.finish(release).await);
    assert!(!script.is_free().await);
}

#[tokio::test]
async fn a_job_that_borrows_the_lease_of_a_script_is_a_sharer() {
    for is_cancelled in [false, true] {
        let script = Script::new().await;
        let client = script.sim.host("job");
        let outer = OuterLease::with_token(&client, "m", script.ticket.token()).await.unwrap().unwrap();
        let lease = outer.of_script().borrow(&client, "m").await.unwrap();
        assert!(script.release().await);
        assert!(!script.is_free().await);
        if is_cancelled {
            drop(lease);
            script.sim.advance(Duration::from_secs(1)).await;
        } else {
            lease.give_back().await;
        }
        assert!(script.is_free().await);
    }
}
