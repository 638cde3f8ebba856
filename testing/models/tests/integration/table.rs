//! Scenario tests of the SQL table model.

use leasehold_models::table::{Event, Mutant, Phase, Table, Trouble, World};
use stateright::Model;

/// Applies the events in order and returns the final state.
fn play(model: &Table, events: &[Event]) -> World {
    let mut world = model.init_states().remove(0);
    for event in events {
        let mut may = Vec::new();
        model.actions(&world, &mut may);
        assert!(may.contains(event), "{event:?} cannot happen in {world:#?}");
        world = model.next_state(&world, event.clone()).unwrap();
    }
    world
}

/// Returns the events that execute a request and deliver its response.
fn done(request: usize) -> [Event; 3] {
    [Event::Take(request), Event::Commit(request), Event::Hear(request)]
}

fn holders(world: &World) -> usize {
    world.clients.iter().filter(|client| matches!(client.phase, Phase::Holding { .. })).count()
}

#[test]
fn a_clock_that_is_read_before_the_wait_looks_like_a_step_back_and_cuts_a_lease_short() {
    let story = |hastes: bool| {
        let haste: &[Event] = if hastes { &[Event::Haste(0)] } else { &[] };
        let second = Event::Pass(1000);
        [
            // The second client waits for the row lock while the first renews its lease.
            &[Event::Ask(1)],
            haste,
            &[second.clone(), second.clone(), Event::Prolong(0)],
            haste,
            &done(0),
            &done(0),
            &[second, Event::Ask(2)],
            haste,
            &done(0),
        ]
        .concat()
    };
    let broken = Table::for_mutant(Mutant::ClockBeforeWait);
    let sound = Table { mutant: None, ..broken.clone() };
    assert_eq!(holders(&play(&broken, &story(true))), 2);
    assert_eq!(holders(&play(&sound, &story(false))), 1);
}

#[test]
fn a_step_back_is_taken_off_once() {
    let second = Event::Pass(1000);
    let story = [
        &[Event::Step(-2000), Event::Prolong(0)][..],
        &done(0),
        &[second.clone(), Event::Ask(1)],
        &done(0),
        &[second, Event::AskAgain(1)],
        &done(0),
    ]
    .concat();
    let broken = Table::for_mutant(Mutant::RewoundAgain);
    let sound = Table { mutant: None, ..broken.clone() };
    assert_eq!(
        holders(&play(&broken, &story)),
        2,
        "the date from before the step is still in the name's row"
    );
    assert_eq!(holders(&play(&sound, &story)), 1);
}

/// A known limit: a claim's execution deadline and the tombstone lifetime both depend on the server's clock.
#[test]
fn a_claim_that_was_given_up_while_the_clock_stepped_back_may_stand_for_its_ttl() {
    let world = Table {
        clients: 1,
        widths: &[-60_000],
        horizon: 10_000,
        before: Vec::new(),
        trouble: Trouble { cancels: 1, ..Table::small(None).trouble },
        ..Table::small(None)
    };
    let story = |steps: &[Event]| {
        let ten_seconds = vec![Event::Pass(1000); 10];
        let late = [Event::Take(0), Event::Commit(0)];
        [&[Event::Ask(0)], steps, &[Event::Leave(0)], &done(1), &ten_seconds, &late].concat()
    };
    let stepped = play(&world, &story(&[Event::Step(-60_000)]));
    assert_eq!(stepped.rows.line.members.len(), 1, "nobody will give it back: {stepped:#?}");
    assert!(stepped.strays, "that much is known, and nothing else is excused");
    let steady = play(&world, &story(&[]));
    assert!(steady.rows.line.members.is_empty(), "it came too late: {steady:#?}");
}
