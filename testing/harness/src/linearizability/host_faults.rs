//! Injects host failures, and checks that all locks become free after a run.

use std::cell::RefCell;

use leasehold_conformance::{Check, Failure, Odds};

use super::driver::{lock, most, scopes, story};
use super::model::Kind;
use super::record::{Recorder, Told};
use super::environment::{Host, Scene};

/// Randomly kills a host, partitions it for a while, or leaves it alone.
pub(super) async fn fate(
    scene: &Scene,
    host: &Host,
    recorder: &Recorder,
    cuts: &RefCell<u64>,
    mut dice: fastrand::Rng,
) {
    let Some(chaos) = &host.chaos else { return };
    let pause = |dice: &mut fastrand::Rng, longest: f64| {
        let until = scene.clock.now().after(scene.ttl.mul_f64(dice.f64() * longest));
        scene.clock.sleep_until(until)
    };
    match dice.u8(..5) {
        0 => {
            pause(&mut dice, 3.0).await;
            chaos.cut_off(true);
            recorder.dies(host.number);
            host.dead.send_replace(true);
        }
        1 => {
            pause(&mut dice, 2.0).await;
            chaos.cut_off(true);
            *cuts.borrow_mut() += 1;
            pause(&mut dice, 2.0).await;
            chaos.cut_off(false);
        }
        _ => {}
    }
}

/// Checks that abandoned claims expire: a later client must acquire every lock.
pub(super) async fn afterwards(scene: &Scene, kinds: &[Kind], recorder: &Recorder) -> Check {
    let Some(host) = scene.hosts.last() else { return Ok(()) };
    for host in scene.hosts.iter().filter(|host| !*host.dead.borrow()) {
        if let Some(chaos) = &host.chaos {
            chaos.with_odds(Odds::default());
        }
    }
    for (name, kind) in kinds.iter().enumerate() {
        let want = most(*kind);
        // Do not record this for a run-once name: its lock is free even if the job is done, which the model
        // forbids.
        let told = *kind != Kind::Once;
        let hold = if told { recorder.asks(name, host.number, want) } else { 0 };
        let lock = lock(&host.client, &scopes(&host.client), *kind, want, name)?.ttl(scene.ttl);
        let lease = lock.acquire_within(scene.ttl * 20).await.map_err(|error| {
            Failure::new(format!("name {name} was never free again: {error}\n{}", story(&recorder.records())))
        })?;
        let tell = |what| {
            if told {
                recorder.tell(name, host.number, hold, what);
            }
        };
        tell(Told::Granted(lease.token().get(), lease.remaining()));
        tell(Told::Releasing);
        // On a busy machine the short lease can expire first. The checker decides whether that is plausible.
        tell(match lease.release().await {
            Ok(()) => Told::Released,
            Err(leasehold::Error::Lost(_)) => Told::ReleasedTooLate,
            Err(leasehold::Error::Store(_)) => Told::LetGo,
            Err(error) => return Err(error.into()),
        });
    }
    Ok(())
}
