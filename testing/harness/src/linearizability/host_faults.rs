//! Injects host failures, and checks that all locks become free after a run.

use std::cell::RefCell;

use leasehold_conformance::{Check, Failure, FaultRates};

use super::driver::{exclusive_mode, format_history, lock, scopes};
use super::environment::{Environment, Host};
use super::model::Kind;
use super::record::{EventKind, Recorder};

/// Randomly kills a host, partitions it for a while, or leaves it alone.
pub(super) async fn inject_host_fault(
    env: &Environment,
    host: &Host,
    recorder: &Recorder,
    cuts: &RefCell<u64>,
    mut rng: fastrand::Rng,
) {
    let Some(chaos) = &host.chaos else { return };
    let pause = |rng: &mut fastrand::Rng, longest: f64| {
        let until = env.clock.now().after(env.ttl.mul_f64(rng.f64() * longest));
        env.clock.sleep_until(until)
    };
    match rng.u8(..5) {
        0 => {
            pause(&mut rng, 3.0).await;
            chaos.cut_off(true);
            recorder.record_death(host.number);
            host.dead.send_replace(true);
        }
        1 => {
            pause(&mut rng, 2.0).await;
            chaos.cut_off(true);
            *cuts.borrow_mut() += 1;
            pause(&mut rng, 2.0).await;
            chaos.cut_off(false);
        }
        _ => {}
    }
}

/// Checks that abandoned claims expire: a later client must acquire every lock.
pub(super) async fn check_locks_are_freed(env: &Environment, kinds: &[Kind], recorder: &Recorder) -> Check {
    let Some(host) = env.hosts.last() else { return Ok(()) };
    for host in env.hosts.iter().filter(|host| !*host.dead.borrow()) {
        if let Some(chaos) = &host.chaos {
            chaos.with_odds(FaultRates::default());
        }
    }
    for (name, kind) in kinds.iter().enumerate() {
        let mode = exclusive_mode(*kind);
        // Do not record this for a run-once name: its lock is free even if the job is done, which the model
        // forbids.
        let is_recorded = *kind != Kind::Once;
        let lease_id = if is_recorded { recorder.begin_acquire(name, host.number, mode) } else { 0 };
        let lock = lock(&host.client, &scopes(&host.client), *kind, mode, name)?.ttl(env.ttl);
        let lease = lock.acquire_within(env.ttl * 20).await.map_err(|error| {
            Failure::new(format!(
                "name {name} was never free again: {error}\n{}",
                format_history(&recorder.records())
            ))
        })?;
        let record = |what| {
            if is_recorded {
                recorder.record(name, host.number, lease_id, what);
            }
        };
        record(EventKind::Granted(lease.token().get(), lease.remaining()));
        record(EventKind::Releasing);
        // On a busy machine the short lease can expire first. The checker decides whether that is plausible.
        record(match lease.release().await {
            Ok(()) => EventKind::Released,
            Err(leasehold::Error::Lost(_)) => EventKind::ReleasedTooLate,
            Err(leasehold::Error::Store(_)) => EventKind::ReleaseUnknown,
            Err(error) => return Err(error.into()),
        });
    }
    Ok(())
}
