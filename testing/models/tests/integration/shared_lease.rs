//! The release of a lease that other processes share, on any store and on ZooKeeper.

use leasehold_models::search::Budget;
use leasehold_models::sharing::{self, Sharing};
use leasehold_models::zookeeper::{self, Event, Phase, World, ZooKeeper};
use stateright::{Checker as _, Model as _};

#[derive(clap::Parser)]
struct Args {
    #[command(flatten)]
    budget: Budget,
}

fn budget() -> Budget {
    <Args as clap::Parser>::parse_from(["shared_lease", "--steps", "20000"]).budget
}

#[test]
fn nobody_enters_until_the_sharers_have_stopped() {
    let search = Sharing::small(None).checker().spawn_bfs().join();
    search.assert_properties();
    assert!(budget().walk("sharing", "at random", Sharing::large(), &[sharing::COVERED, sharing::OPENED]));
    assert!(
        sharing::Mutant::ALL.into_iter().all(|mutant| budget().detects(mutant, Sharing::small(Some(mutant))))
    );
}

#[test]
fn zookeeper_needs_the_cooldown() {
    let mutant = zookeeper::Mutant::ReleasesUnderSharer;
    let broken = ZooKeeper::for_mutant(mutant);
    let correct = ZooKeeper { mutant: None, ..broken.clone() };
    assert!(budget().detects(mutant, broken));
    assert!(budget().walk(
        "zookeeper",
        "a shared lease, at random",
        correct,
        &[zookeeper::CLOSED_FOR_SHARER]
    ));
}

#[test]
fn a_release_covers_a_takeover_whose_response_is_unread() {
    let model =
        ZooKeeper { servers: 1, start_connected: true, setup: Vec::new(), ..ZooKeeper::with_short_grant() };
    let is_enabled = |world: &World, event: &Event| {
        let mut events = Vec::new();
        model.actions(world, &mut events);
        events.contains(event)
    };
    let step = |world: World, event: Event| {
        assert!(is_enabled(&world, &event), "{event:?} cannot happen in {world:#?}");
        model.next_state(&world, event).unwrap()
    };
    let commit = |world: World, request: Event| {
        [request, Event::Process(0), Event::Apply(0)].into_iter().fold(world, step)
    };
    let mut world = commit(model.init_states().remove(0), Event::Acquire(0));
    world = step(world, Event::Read(0));
    world = commit(world, Event::StartTakeover(2, 0));
    world = commit(world, Event::Release(0));
    world = step(world, Event::Read(2));
    world = step(commit(world, Event::Acquire(1)), Event::Read(1));
    assert!(matches!(world.clients[2].phase, Phase::Holding { .. }), "{world:#?}");
    assert!(matches!(world.clients[1].phase, Phase::Waiting { .. }), "{world:#?}");
    assert!(!is_enabled(&world, &Event::EndCooldown));
    world = step(world, Event::Release(2));
    assert!(is_enabled(&world, &Event::EndCooldown), "the sharer has stopped");
}
