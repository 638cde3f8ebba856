//! Scenario tests of the ZooKeeper model.

use leasehold_models::zookeeper::{Event, Mutant, Phase, Txn, World, Write, ZooKeeper};
use stateright::Model;

/// Applies the events in order and returns the final state.
fn play(model: &ZooKeeper, events: &[Event]) -> World {
    let mut world = model.init_states().remove(0);
    for event in events {
        let mut enabled = Vec::new();
        model.actions(&world, &mut enabled);
        assert!(enabled.contains(event), "{event:?} cannot happen in {world:#?}");
        world = model.next_state(&world, event.clone()).unwrap();
    }
    world
}

fn holders(world: &World) -> usize {
    world.clients.iter().filter(|client| matches!(client.phase, Phase::Holding { .. })).count()
}

/// A known limit: safety depends on the leader collecting session touches from its followers on time.
#[test]
fn a_leader_that_does_not_ask_in_time_ends_what_is_held() {
    let granted = [
        Event::Acquire(0),
        Event::Process(0),
        Event::Apply(0),
        Event::Read(0),
        Event::Tick,
        Event::Process(0),
    ];
    let first = [&granted[..], &[Event::Tick, Event::Touch(0), Event::Read(0)]].concat();
    let renews = [Event::Renew(0), Event::Process(0), Event::Apply(0), Event::Read(0), Event::Die(0)];
    let touches = [Event::Tick, Event::Touch(1), Event::Read(1), Event::Tick, Event::Process(1)];
    let second = [&touches[..], &[Event::Expire(0), Event::Acquire(1), Event::Process(1)]].concat();
    let applies = vec![Event::Apply(1); 4];
    let then = |ping: Event| [&first[..], &[ping], &renews, &second, &applies, &[Event::Read(1)]].concat();
    let stalls = ZooKeeper { stalls: 1, ..ZooKeeper::small(None) };
    let world = play(&stalls, &then(Event::Stall));
    assert_eq!(holders(&world), 2, "{world:#?}");
    assert!(world.token_regression.is_none(), "tokens must still rise: {world:#?}");
    // Without the stall, the forwarded touch extends the session.
    let ping = [&first[..], &[Event::Tick, Event::Renew(0), Event::Process(0)]].concat();
    assert_eq!(play(&stalls, &ping).sessions[0].expires_at, 4 + stalls.timeout);
}

#[test]
fn a_server_that_lets_a_session_in_proves_nothing_by_that() {
    let reconnects = [Event::Tick, Event::Disconnect(0), Event::Connect(0, 0)];
    let until = |model: &ZooKeeper| {
        let world = play(model, &reconnects);
        assert_eq!(world.sessions[0].expires_at, 1 + model.timeout, "the leader must not see the reconnect");
        let Phase::Holding { until, .. } = world.clients[0].phase else { panic!("{world:#?}") };
        until
    };
    let broken = ZooKeeper::for_mutant(Mutant::ReconnectCounts);
    let correct = ZooKeeper { mutant: None, ..broken.clone() };
    assert!(until(&broken) > until(&correct));
}

/// A session must be touched shortly before it takes over a lease. An unaware holder counts from its own last
/// renewal, but the servers expire the node with the new session.
#[test]
fn a_lease_that_goes_over_to_a_session_that_was_not_touched_for_long_ends_before_its_holder_thinks() {
    let world = ZooKeeper { clients: 3, takeovers: 1, claims: 1, ..ZooKeeper::small(None) };
    let holds = [Event::Acquire(0), Event::Process(0), Event::Apply(0), Event::Read(0)];
    let early = |more: &[Event]| [&holds[..], &[Event::Tick, Event::Touch(0), Event::Read(0)], more].concat();
    // The third client, which is waiting, stays alive.
    let tick = [Event::Tick, Event::Process(0), Event::Process(0), Event::Touch(2), Event::Read(2)];
    let renews = [Event::Renew(0), Event::Process(0), Event::Apply(0), Event::Read(0)];
    let takeover =
        [Event::Apply(1), Event::Apply(1), Event::StartTakeover(1, 0), Event::Process(1), Event::Die(1)];
    let all =
        [&early(&[])[..], &tick, &renews, &takeover, &[Event::Tick, Event::Process(0), Event::Tick]].concat();
    let expiry = [Event::Expire(1), Event::Acquire(2), Event::Process(0)];
    let applies = vec![Event::Apply(0); 3];
    let after = play(&world, &[&all[..], &expiry, &applies, &[Event::Read(2)]].concat());
    assert_eq!(holders(&after), 2, "{after:#?}");
    assert!(after.stalled, "the model must flag this known limit");
    assert!(after.token_regression.is_none(), "tokens must still rise: {after:#?}");
    // Sessions are touched twelve times per timeout, and the servers see those touches.
    let touched = early(&[Event::Touch(1), Event::Read(1), Event::Tick, Event::Process(1)]);
    assert_eq!(play(&world, &touched).sessions[1].expires_at, 3 + world.timeout);
}

/// A release finds the node of a client that took the lease over meanwhile. Its retry over a new session changes nothing.
#[test]
fn a_release_over_another_session_leaves_a_cooldown_for_a_sharer() {
    let holds = [Event::Acquire(0), Event::Process(0), Event::Apply(0), Event::Read(0)];
    let takeover = [
        Event::Apply(1),
        Event::StartTakeover(1, 0),
        Event::Release(0),
        Event::Disconnect(0),
        Event::Process(1),
    ];
    let again =
        [Event::AbandonSession(0), Event::Open(0, 0), Event::Delete(0), Event::Process(0), Event::Process(0)];
    let model = ZooKeeper { takeovers: 1, ..ZooKeeper::small(None) };
    let world = play(&model, &[&holds[..], &takeover, &again].concat());
    let closed = |txn: &&Txn| matches!(txn, Txn::Done { write: Write::Close(_), ok: true, .. });
    assert_eq!(world.log.iter().filter(closed).count(), 1, "{world:#?}");
}
