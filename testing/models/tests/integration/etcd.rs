//! Scenario tests of the etcd model.

use leasehold_models::etcd::{Etcd, Event, Message, Mutant, Phase, World};
use stateright::Model;

/// Applies the events in order and returns the final state.
fn play(model: &Etcd, events: &[Event]) -> World {
    let mut world = model.init_states().remove(0);
    for event in events {
        let mut enabled = Vec::new();
        model.actions(&world, &mut enabled);
        assert!(enabled.contains(event), "{event:?} cannot happen in {world:#?}");
        world = model.next_state(&world, event.clone()).unwrap();
    }
    world
}

#[test]
fn a_lease_that_was_there_does_not_count_from_when_it_was_asked_for_again() {
    let id = (0, 1);
    let events = [
        Event::Acquire(0),
        Event::Deliver(Message::Grant { id, sent: 1 }),
        Event::Lose(Message::Granted { id, sent: 1, is_new: true }),
        Event::Tick,
        Event::Retry(0),
        Event::Deliver(Message::Grant { id, sent: 2 }),
        Event::Deliver(Message::Granted { id, sent: 2, is_new: false }),
        Event::Deliver(Message::Put { id }),
        Event::Deliver(Message::Enqueued { id, created: Some(1), ahead: None, revision: 1 }),
    ];
    let broken = Etcd::for_mutant(Mutant::CountsFoundLease);
    let correct = Etcd { mutant: None, ..broken.clone() };
    let world = play(&correct, &events);
    assert_eq!(world.leases[&id].ends, 1 + correct.ttl);
    assert!(
        matches!(world.clients[0].phase, Phase::Waiting { .. }),
        "the lease must be confirmed first: {world:#?}"
    );
    assert!(matches!(play(&broken, &events).clients[0].phase, Phase::Holding { .. }));
}

#[test]
fn what_a_leader_says_that_leads_no_more_does_not_count() {
    let id = (0, 1);
    let broken = Etcd::for_mutant(Mutant::TermsNotCompared);
    let events = [
        Event::Deliver(Message::KeepAlive { id, sent: 2, to: 1 }),
        Event::Deliver(Message::KeptAlive { id, sent: 2, term: 1, ok: true }),
        Event::Deliver(Message::CheckKey { id, sent: 2 }),
        Event::Deliver(Message::KeyChecked { id, sent: 2, term: 2, ok: true, revision: 3 }),
    ];
    let until = |model: &Etcd| match play(model, &events).clients[0].phase {
        Phase::Holding { until, .. } => until,
        ref other => panic!("{other:?}"),
    };
    assert!(until(&broken) > until(&Etcd { mutant: None, ..broken.clone() }));
}
