//! Quorum arithmetic: majorities, token proposals and vote counting. The functions are pure, so a model
//! checks the same code that ships.

use std::time::Duration;

use crate::{ServerTime, Token, fault};

/// Returns the size of a majority of `nodes`, which counts all configured nodes, reachable or not. Any two
/// majorities overlap.
#[must_use]
pub fn majority(nodes: usize) -> usize {
    if fault!("quorum_accepts_half") { nodes / 2 } else { nodes / 2 + 1 }
}

/// Returns the token to propose: based on the nodes' clocks, and higher than `seen`. Returns `None` if the
/// token range is exhausted.
///
/// Uses the median clock, so that one badly wrong clock neither makes the other nodes refuse nor exhausts the
/// range. If `clocks` is empty, uses the caller's `own` clock.
#[must_use]
pub fn proposal(clocks: &mut [ServerTime], own: ServerTime, seen: Option<Token>) -> Option<Token> {
    clocks.sort_unstable();
    let clock = clocks.get(clocks.len() / 2).copied().unwrap_or(own).as_micros();
    let above = seen.map_or(1, |seen| seen.get() + 1);
    Token::new(clock.max(above))
}

/// One node's response to a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Vote {
    /// The node granted the claim.
    Accepted {
        /// The token that the node has for the claim.
        token: Token,
        /// The lease time left on the node, counted from when the request was sent.
        left: Duration,
    },
    /// The proposal does not exceed the node's counter, which has this value.
    Above(Token),
    /// On this node the lock has another holder or is in cooldown.
    Taken,
    /// The id is spent on this node.
    Spent,
    /// The node responded but does not count, because it lost its data or its clock jumped.
    Mute,
    /// The node gave no usable response.
    Silent,
}

/// The outcome of the votes so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// Undecided: more votes may change the outcome.
    Open,
    /// A majority accepted this exact proposal.
    Won {
        /// The time for which a majority still holds the lease.
        left: Duration,
    },
    /// A proposal higher than this token may be accepted.
    Higher(Token),
    /// A majority is impossible, because other claims hold too many nodes.
    Beaten,
    /// Too few nodes responded.
    Unanswered,
}

/// The votes on one proposal. Votes for different tokens are never added together: if some nodes have a lower
/// token, no majority knows the higher one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Tally {
    nodes: usize,
    proposal: Token,
    votes: Vec<Vote>,
}

impl Tally {
    /// Creates an empty tally for a proposal sent to `nodes` nodes.
    #[must_use]
    pub fn new(nodes: usize, proposal: Token) -> Self {
        Self { nodes, proposal, votes: Vec::with_capacity(nodes) }
    }

    /// Counts a vote.
    pub fn count(&mut self, vote: Vote) {
        self.votes.push(vote);
    }

    /// Returns the outcome of the votes so far.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let needed = majority(self.nodes);
        let open = self.nodes.saturating_sub(self.votes.len());
        let mut remaining: Vec<Duration> = self.votes.iter().filter_map(|vote| self.accepts(*vote)).collect();
        remaining.sort_unstable_by(|one, other| other.cmp(one));
        if let Some(left) = remaining.get(needed - 1) {
            return Verdict::Won { left: *left };
        }
        if remaining.len() + open >= needed {
            return Verdict::Open;
        }
        let above = self.votes.iter().filter_map(|vote| match vote {
            Vote::Above(counter) => Some(*counter),
            _ => None,
        });
        let refusals = above.clone().count();
        let highest = above.max();
        if let Some(highest) = highest.filter(|_| remaining.len() + refusals + open >= needed) {
            return Verdict::Higher(highest);
        }
        // The smallest number of nodes that can block a majority.
        let blocking_minority = self.nodes + 1 - needed;
        let of = |kinds: [Vote; 2]| self.votes.iter().filter(|vote| kinds.contains(vote)).count();
        let silent = of([Vote::Silent, Vote::Mute]);
        let taken = of([Vote::Taken, Vote::Spent]);
        if silent >= blocking_minority {
            Verdict::Unanswered
        } else if taken >= blocking_minority || open == 0 {
            Verdict::Beaten
        } else {
            Verdict::Open
        }
    }

    /// Returns whether the id is spent on any node, in which case it can never be held on all of them.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.votes.contains(&Vote::Spent)
    }

    fn accepts(&self, vote: Vote) -> Option<Duration> {
        match vote {
            Vote::Accepted { token, left }
                if token == self.proposal || fault!("quorum_counts_other_tokens") =>
            {
                Some(left)
            }
            _ => None,
        }
    }
}

/// One node's response to a renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RenewalVote {
    /// The node holds the claim for this long.
    Kept(Duration),
    /// The node does not hold the claim.
    Lost,
    /// The node did not respond, or its response does not count.
    Silent,
}

/// The outcome of a renewal across the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RenewalOutcome {
    /// Undecided: more responses may change the outcome.
    Open,
    /// A majority holds the claim for this long.
    Kept(Duration),
    /// No majority holds the claim, or ever will.
    Lost,
    /// Too few nodes responded to decide.
    Unknown,
}

/// Returns the outcome of a renewal on `nodes` nodes, given the responses so far.
#[must_use]
pub fn renewal_outcome(nodes: usize, votes: &[RenewalVote]) -> RenewalOutcome {
    let needed = majority(nodes);
    let mut kept: Vec<Duration> = votes
        .iter()
        .filter_map(|vote| match vote {
            RenewalVote::Kept(left) => Some(*left),
            RenewalVote::Lost | RenewalVote::Silent => None,
        })
        .collect();
    kept.sort_unstable_by(|one, other| other.cmp(one));
    if let Some(left) = kept.get(needed - 1) {
        return RenewalOutcome::Kept(*left);
    }
    let lost = votes.iter().filter(|vote| **vote == RenewalVote::Lost).count();
    if nodes - lost < needed {
        return RenewalOutcome::Lost;
    }
    if votes.len() < nodes { RenewalOutcome::Open } else { RenewalOutcome::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(number: u64) -> Token {
        Token::new(number).unwrap()
    }

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn tally(votes: &[Vote]) -> Tally {
        let mut tally = Tally::new(5, token(10));
        votes.iter().for_each(|vote| tally.count(*vote));
        tally
    }

    #[test]
    fn majorities_overlap() {
        for nodes in [3, 5, 7, 9] {
            assert!(2 * majority(nodes) > nodes, "two majorities of {nodes} nodes must overlap");
        }
    }

    #[test]
    fn proposal_ignores_one_wrong_clock() {
        let at = ServerTime::from_micros;
        let mut clocks = [at(100), at(1 << 60), at(102)];
        assert_eq!(proposal(&mut clocks, at(7), None), Some(token(102)));
        assert_eq!(proposal(&mut clocks, at(7), Some(token(500))), Some(token(501)));
        assert_eq!(proposal(&mut [], at(7), None), Some(token(7)));
    }

    #[test]
    fn validity_is_the_shortest_in_the_majority() {
        let yes = |left| Vote::Accepted { token: token(10), left: ms(left) };
        let votes = [yes(30), Vote::Silent, yes(10), yes(20)];
        assert_eq!(tally(&votes).verdict(), Verdict::Won { left: ms(10) });
        assert_eq!(tally(&[yes(30), yes(10), yes(20), yes(15)]).verdict(), Verdict::Won { left: ms(15) });
    }

    #[test]
    fn votes_for_different_tokens_do_not_add_up() {
        let yes = |number| Vote::Accepted { token: token(number), left: ms(10) };
        assert_eq!(
            tally(&[yes(10), yes(10), yes(9), Vote::Taken, Vote::Taken]).verdict(),
            Verdict::Beaten,
            "votes for different tokens must not add up"
        );
    }

    #[test]
    fn verdict_is_open_while_a_vote_can_decide() {
        let yes = Vote::Accepted { token: token(10), left: ms(10) };
        assert_eq!(tally(&[yes, Vote::Taken, Vote::Taken]).verdict(), Verdict::Open);
        assert_eq!(tally(&[yes, Vote::Taken, Vote::Taken, Vote::Taken]).verdict(), Verdict::Beaten);
        // Only the last vote decides between "held by others" and "too few responses".
        let mut mixed = tally(&[Vote::Spent, Vote::Spent, Vote::Silent, Vote::Silent]);
        assert_eq!(mixed.verdict(), Verdict::Open);
        mixed.count(Vote::Silent);
        assert_eq!(mixed.verdict(), Verdict::Unanswered);
        assert_eq!(
            tally(&[Vote::Above(token(12)), Vote::Above(token(11)), Vote::Above(token(9))]).verdict(),
            { Verdict::Higher(token(12)) }
        );
        assert_eq!(tally(&[Vote::Silent, Vote::Mute, Vote::Silent]).verdict(), Verdict::Unanswered);
    }

    #[test]
    fn renewal_is_kept_lost_or_unknown() {
        let kept = |left| RenewalVote::Kept(ms(left));
        assert_eq!(renewal_outcome(3, &[kept(5), kept(4)]), RenewalOutcome::Kept(ms(4)));
        assert_eq!(renewal_outcome(3, &[kept(5), RenewalVote::Lost]), RenewalOutcome::Open);
        assert_eq!(renewal_outcome(3, &[RenewalVote::Lost, RenewalVote::Lost]), RenewalOutcome::Lost);
        assert_eq!(
            renewal_outcome(3, &[kept(5), RenewalVote::Lost, RenewalVote::Silent]),
            RenewalOutcome::Unknown
        );
    }
}
