//! The ZooKeeper model assumes that no client releases a lease on which another still relies.

use leasehold_models::zookeeper::{Event, World, ZooKeeper};
use stateright::Model as _;

#[test]
fn a_client_relies_on_a_takeover_whose_response_it_has_not_read() {
    let model =
        ZooKeeper { servers: 1, start_connected: true, setup: Vec::new(), ..ZooKeeper::with_short_grant() };
    let step = |world: World, event: Event| model.next_state(&world, event).unwrap();
    let commit = |world: World, request: Event| {
        [request, Event::Process(0), Event::Apply(0)].into_iter().fold(world, step)
    };
    let may_release = |world: &World, client: u8| {
        let mut events = Vec::new();
        model.actions(world, &mut events);
        events.contains(&Event::Release(client))
    };
    let mut world = commit(model.init_states().remove(0), Event::Acquire(0));
    world = step(world, Event::Read(0));
    world = commit(world, Event::StartTakeover(2, 0));
    world = commit(world, Event::StartTakeover(1, 0));
    assert!(may_release(&world, 0), "the first holder's release may race with the takeovers");
    world = commit(world, Event::Release(0));
    world = step(world, Event::Read(1));
    assert!(!may_release(&world, 1));
    world = step(world, Event::Disconnect(2));
    assert!(may_release(&world, 1), "the response is lost");
}
