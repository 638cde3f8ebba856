//! Scenario tests of the quorum model and its mutants.

use leasehold_models::quorum::{Event, Message, Mutant, NodeVote, Quorum, World};
use stateright::Model;

/// Applies the events in order and returns the final state.
fn play(quorum: &Quorum, events: &[Event]) -> World {
    let mut world = quorum.init_states().remove(0);
    for event in events {
        let mut enabled = Vec::new();
        quorum.actions(&world, &mut enabled);
        assert!(enabled.contains(event), "{event:?} cannot happen in {world:#?}");
        world = quorum.next_state(&world, event.clone()).unwrap();
    }
    world
}

fn propose(node: u8, client: u8) -> Message {
    Message::Propose { node, id: (client, 1), token: 1 }
}

fn accepted(node: u8, client: u8, token: u64) -> Message {
    Message::Voted { node, id: (client, 1), token: 1, vote: NodeVote::Accepted(token) }
}

#[test]
fn the_highest_of_counters_of_its_own_is_no_token() {
    let first = [
        Event::Acquire(0),
        Event::Duplicate(propose(0, 0)),
        Event::Deliver(propose(0, 0)),
        Event::Deliver(accepted(0, 0, 2)),
        Event::Deliver(propose(1, 0)),
        Event::Deliver(accepted(1, 0, 1)),
        Event::Release(0),
        Event::Deliver(Message::Release { node: 1, id: (0, 1) }),
    ];
    let second = [
        Event::Acquire(1),
        Event::Deliver(propose(1, 1)),
        Event::Deliver(propose(2, 1)),
        Event::Deliver(accepted(1, 1, 2)),
        Event::Deliver(accepted(2, 1, 1)),
    ];
    let world = play(&Quorum::for_mutant(Mutant::HighestOfCounters), &[first.as_slice(), &second].concat());
    assert_eq!(world.token_regression, Some((2, 2)), "two leases with one token");
}

#[test]
fn whoever_proposes_what_a_node_has_taken_before_proposes_higher() {
    let quorum = Quorum::small(None);
    let deliver_proposal = |node| Event::Deliver(propose(node, 0));
    let world = play(
        &quorum,
        &[
            Event::Acquire(0),
            deliver_proposal(0),
            deliver_proposal(1),
            Event::Deliver(accepted(0, 0, 1)),
            Event::Deliver(accepted(1, 0, 1)),
            Event::Release(0),
            Event::Deliver(Message::Release { node: 0, id: (0, 1) }),
            Event::Deliver(Message::Release { node: 1, id: (0, 1) }),
            Event::Acquire(1),
            Event::Deliver(propose(0, 1)),
            Event::Deliver(Message::Voted { node: 0, id: (1, 1), token: 1, vote: NodeVote::Above(1) }),
            Event::Deliver(propose(1, 1)),
            Event::Deliver(Message::Voted { node: 1, id: (1, 1), token: 1, vote: NodeVote::Above(1) }),
        ],
    );
    assert!(world.network.contains(&Message::Propose { node: 0, id: (1, 1), token: 2 }), "{world:#?}");
}

/// A release sent to a slow node must not undo a retry under the same id.
#[test]
fn what_a_late_node_has_to_give_back_is_not_claimed_again() {
    let deliver_proposal = |node, client| Event::Deliver(propose(node, client));
    let deliver_vote =
        |node, client, vote| Event::Deliver(Message::Voted { node, id: (client, 1), token: 1, vote });
    // The first client has two nodes, and both reject the second. The third node accepted the second but has
    // not responded.
    let late = [
        Event::Acquire(0),
        deliver_proposal(0, 0),
        deliver_proposal(1, 0),
        Event::Acquire(1),
        deliver_proposal(0, 1),
        deliver_proposal(1, 1),
        deliver_proposal(2, 1),
        deliver_vote(0, 1, NodeVote::Taken),
        deliver_vote(1, 1, NodeVote::Taken),
    ];
    let mut enabled = Vec::new();
    let correct = Quorum::with_retries();
    let world = play(&correct, &late);
    correct.actions(&world, &mut enabled);
    assert!(!enabled.contains(&Event::Retry(1)), "a response is still pending: {world:#?}");
    // After that response, the claim is released on that node and the id is never retried.
    let world = play(&correct, &[late.as_slice(), &[deliver_vote(2, 1, NodeVote::Accepted(1))]].concat());
    assert!(world.network.contains(&Message::Release { node: 2, id: (1, 1) }), "{world:#?}");
    enabled.clear();
    correct.actions(&world, &mut enabled);
    assert!(!enabled.contains(&Event::Retry(1)), "{world:#?}");
    // The mutant retries, and wins with a vote that is about to be released.
    let broken = Quorum::for_mutant(Mutant::ClaimsWhatItGivesBack);
    let is_retry = [
        deliver_vote(0, 0, NodeVote::Accepted(1)),
        deliver_vote(1, 0, NodeVote::Accepted(1)),
        Event::Release(0),
        Event::Deliver(Message::Release { node: 0, id: (0, 1) }),
        Event::Deliver(Message::Release { node: 1, id: (0, 1) }),
        Event::Retry(1),
        deliver_vote(2, 1, NodeVote::Accepted(1)),
    ];
    let world = play(&broken, &[late.as_slice(), &is_retry].concat());
    assert!(world.network.contains(&Message::Release { node: 2, id: (1, 1) }), "{world:#?}");
    assert!(world.network.contains(&Message::Propose { node: 2, id: (1, 1), token: 2 }), "{world:#?}");
}
