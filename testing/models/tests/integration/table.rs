//! Scenario tests of the SQL table model.

use leasehold_models::table::{Event, FaultBudget, Mutant, Phase, Table, World};
use stateright::Model;

/// Applies the events in order and returns the final state.
fn play(model: &Table, events: &[Event]) -> World {
    let mut world = model.init_states().remove(0);
    for event in events {
        let mut enabled = Vec::new();
        model.actions(&world, &mut enabled);
        assert!(enabled.contains(event), "{event:?} cannot happen in {world:#?}");
        world = model.next_state(&world, event.clone()).unwrap();
    }
    world
}

/// Returns the events that execute a request and deliver its response.
fn done(request: usize) -> [Event; 3] {
    [Event::LockRow(request), Event::Commit(request), Event::Respond(request)]
}

fn holders(world: &World) -> usize {
    world.clients.iter().filter(|client| matches!(client.phase, Phase::Holding { .. })).count()
}

#[test]
fn a_clock_that_is_read_before_the_wait_looks_like_a_step_back_and_cuts_a_lease_short() {
    let events = |reads_early: bool| {
        let early_read: &[Event] = if reads_early { &[Event::ReadEarly(0)] } else { &[] };
        let second = Event::AdvanceTime(1000);
        [
            // The second client waits for the row lock while the first renews its lease.
            &[Event::Acquire(1)],
            early_read,
            &[second.clone(), second.clone(), Event::Renew(0)],
            early_read,
            &done(0),
            &done(0),
            &[second, Event::Acquire(2)],
            early_read,
            &done(0),
        ]
        .concat()
    };
    let broken = Table::for_mutant(Mutant::ClockBeforeWait);
    let correct = Table { mutant: None, ..broken.clone() };
    assert_eq!(holders(&play(&broken, &events(true))), 2);
    assert_eq!(holders(&play(&correct, &events(false))), 1);
}

#[test]
fn a_step_back_is_taken_off_once() {
    let second = Event::AdvanceTime(1000);
    let events = [
        &[Event::Step(-2000), Event::Renew(0)][..],
        &done(0),
        &[second.clone(), Event::Acquire(1)],
        &done(0),
        &[second, Event::Retry(1)],
        &done(0),
    ]
    .concat();
    let broken = Table::for_mutant(Mutant::RewoundAgain);
    let correct = Table { mutant: None, ..broken.clone() };
    assert_eq!(
        holders(&play(&broken, &events)),
        2,
        "the lock's row still has its timestamp from before the step"
    );
    assert_eq!(holders(&play(&correct, &events)), 1);
}

/// A known limit: a claim's execution deadline and the tombstone lifetime both depend on the server's clock.
#[test]
fn a_claim_that_was_given_up_while_the_clock_stepped_back_may_stand_for_its_ttl() {
    let world = Table {
        clients: 1,
        clock_steps: &[-60_000],
        horizon: 10_000,
        setup: Vec::new(),
        faults: FaultBudget { cancels: 1, ..Table::small(None).faults },
        ..Table::small(None)
    };
    let events = |steps: &[Event]| {
        let ten_seconds = vec![Event::AdvanceTime(1000); 10];
        let late = [Event::LockRow(0), Event::Commit(0)];
        [&[Event::Acquire(0)], steps, &[Event::Release(0)], &done(1), &ten_seconds, &late].concat()
    };
    let stepped = play(&world, &events(&[Event::Step(-60_000)]));
    assert_eq!(stepped.rows.queue.members.len(), 1, "the claim is never released: {stepped:#?}");
    assert!(stepped.has_stray_claim, "the model must flag this known limit");
    let steady = play(&world, &events(&[]));
    assert!(steady.rows.queue.members.is_empty(), "the claim missed its deadline: {steady:#?}");
}

#[test]
fn a_withdrawal_beside_an_empty_queue_needs_a_full_transaction() {
    let events = [
        Event::Acquire(0),
        Event::StartStatement(0),
        Event::Release(0),
        Event::StepAside(1),
        Event::CheckAside(1),
        Event::EndStatement(0),
    ];
    let broken = Table::for_mutant(Mutant::AsideOnEmptyQueue);
    let correct = Table { mutant: None, ..broken.clone() };
    assert!(play(&broken, &events).revived, "the statement has missed the tombstone");
    assert!(!play(&correct, &events).revived);
}
