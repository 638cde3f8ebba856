//! Generates valid histories for the checker's tests: seeded processes that contend on a memory store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, Clock, LockMode, LockName, MemoryStore, Note, QueuePolicy,
    ReleaseMode, Renew, Renewal, State, Store, Token,
};

use crate::recorder::Recorder;
use crate::{EventKind, Record};

const PROCESSES: u32 = 6;

/// A simulated process's current claim, advanced one call at a time.
struct Actor {
    process: u32,
    number: u64,
    claim: Claim,
    attempt: u32,
    held: Option<(Token, BootTime)>,
}

/// Returns a valid history for the seed.
pub(super) fn valid_history(seed: u64) -> Vec<Record> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let clock = Clock::frozen();
    let store = MemoryStore::with_clock(clock.clone());
    let recorder = Recorder::new(clock.clone());
    let mut actors: Vec<Actor> = (1..=PROCESSES).map(|process| actor(&mut rng, process, 1)).collect();
    for step in 0..900 {
        clock.advance(Duration::from_millis(rng.u64(..60)));
        let index = rng.usize(..actors.len());
        let over = act(&mut actors[index], &mut rng, &store, &clock, &recorder);
        if over {
            actors[index] = actor(&mut rng, actors[index].process, actors[index].number + 1);
        }
        if step % 200 == 100 {
            recorder.fault(rng.u32(1..=PROCESSES), "nothing in particular");
        }
    }
    recorder.records()
}

fn actor(rng: &mut fastrand::Rng, process: u32, number: u64) -> Actor {
    let permits = |take, of| LockMode::permits(take, of).unwrap();
    let kinds = [
        ("mutex", LockMode::EXCLUSIVE),
        ("mutex", LockMode::EXCLUSIVE),
        ("files", LockMode::EXCLUSIVE),
        ("files", LockMode::SHARED),
        ("pool", permits(1, 3)),
        ("pool", permits(2, 3)),
        ("pool", permits(1, 2)),
        ("pool", permits(1, 5)),
    ];
    let (name, lock_mode) = kinds[rng.usize(..kinds.len())];
    let claim = Claim {
        name: LockName::parse(name).unwrap(),
        id: ClaimId::from_bytes(((u128::from(process) << 64) | u128::from(number)).to_be_bytes()),
        owner: Arc::default(),
        lock_mode,
        mode_sequence: 0,
        queue_policy: if rng.u8(..4) == 0 { QueuePolicy::Any } else { QueuePolicy::Fifo },
        ttl: Duration::from_secs(3),
        note: Note::NONE,
        anchored: false,
        lock_delay: leasehold_core::LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    };
    Actor { process, number, claim, attempt: 0, held: None }
}

/// Makes one store call for an actor, advancing the clock. Returns whether its claim has ended.
fn act(
    actor: &mut Actor,
    rng: &mut fastrand::Rng,
    store: &MemoryStore,
    clock: &Clock,
    recorder: &Recorder,
) -> bool {
    let claim = actor.claim.clone();
    let record = |what| recorder.record(actor.process, actor.number, what);
    let slow = |rng: &mut fastrand::Rng| clock.advance(Duration::from_millis(rng.u64(..5)));
    let valid_until = |sent: BootTime, ttl: Duration| sent.after(ttl.mul_f64(0.99));
    let Some((token, until)) = actor.held else {
        actor.attempt += 1;
        recorder.asked(actor.process, actor.number, actor.attempt, &claim);
        let sent = clock.now();
        slow(rng);
        let state = store.claim(&claim, ClaimKind::Ordinary).now_or_never().unwrap().unwrap().state;
        slow(rng);
        match state {
            State::Granted(grant) => {
                let valid_until = valid_until(sent, grant.ttl);
                record(EventKind::Granted { token: grant.token, valid_until });
                actor.held = Some((grant.token, valid_until));
            }
            State::Waiting { .. } => drop(record(EventKind::Queued)),
            other => panic!("{other:?}"),
        }
        return false;
    };
    if clock.now() < until && rng.bool() {
        let sent = clock.now();
        slow(rng);
        let renewed = store.renew(&[Renew::first(&claim, token)]).now_or_never().unwrap().remove(0).unwrap();
        if let (Renewal::Kept { ttl, .. }, true) = (renewed, clock.now() < until) {
            let until = valid_until(sent, ttl);
            record(EventKind::Renewed { valid_until: until });
            actor.held = Some((token, until));
        }
        return false;
    }
    if rng.u8(..8) > 0 {
        record(EventKind::ReleaseCalled);
        slow(rng);
        store.release(&claim.name, claim.id, ReleaseMode::Open).now_or_never().unwrap().unwrap();
        record(EventKind::Released);
    }
    true
}
