//! Claims one lock, or several atomically.

use std::sync::Arc;

use leasehold_core::{
    BatchResult, BatchState, Claim, ClaimId, ClaimStatus, Moment, Op, Queue, Rejection, Result, State,
};

use crate::state::Client;
use crate::state::db::How;
use crate::state::group_commit::Step;
use crate::state::transaction::Round;

/// Whether a client's leases end with its process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ties {
    /// Leases end when the process exits or the TTL expires.
    Life,
    /// Leases outlive the process.
    None,
}

pub(crate) async fn claim(client: &Client, claim: &Claim, ties: Ties) -> Result<ClaimStatus> {
    let asked = claim.clone();
    let work = move |round: &mut Round<'_>| {
        let life = round.life()?;
        round.step(&asked.name, Some(asked.id), |line, at, counter| {
            let state = line.claim(at, &asked, counter, Some(life.clone()))?;
            tie(line, asked.id, &life, ties);
            Ok(standing(line, asked.id, state, at))
        })
    };
    let how = How::claiming([claim]);
    let step = Step { name: claim.name.clone(), how, lives: true, work: Box::new(work) };
    let standing = client.share(Op::Claim, step).await?;
    standing.map_err(|overruled: Rejection| overruled.into_error(&client.label, claim))
}

pub(crate) async fn claim_all(client: &Client, claims: &[Claim], ties: Ties) -> Result<BatchResult> {
    let asked = claims.to_vec();
    let together = client
        .ask(Op::Claim, None, move |db, gone| {
            let life = db.lives.mine()?;
            let done = db.write(How::claiming(&asked), gone, |round| {
                round.step_all(&asked, |pairs, at, counter| {
                    Ok(match Queue::claim_all(at, pairs, counter, Some(&life))? {
                        BatchState::All(states) => BatchResult::All(
                            pairs
                                .iter_mut()
                                .zip(states)
                                .map(|((line, claim), state)| {
                                    tie(line, claim.id, &life, ties);
                                    standing(line, claim.id, state, at)
                                })
                                .collect(),
                        ),
                        BatchState::None { index, state } => {
                            let (line, claim) = &pairs[index];
                            BatchResult::None { index, standing: standing(line, claim.id, state, at) }
                        }
                    })
                })
            });
            db.tidy_seldom();
            done
        })
        .await?;
    together
        .map_err(|(index, overruled): (usize, Rejection)| overruled.into_error(&client.label, &claims[index]))
}

/// Builds the status of a claim after an operation.
fn standing(line: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: line.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Ties a claim to the liveness of the client that last sent it. A detached claim is tied only while it
/// waits, because notifications are addressed by liveness id.
fn tie(line: &mut Queue, id: ClaimId, life: &Arc<str>, ties: Ties) {
    if let Some(member) = line.members.iter_mut().find(|member| member.id == id) {
        let life = (ties == Ties::Life || member.held.is_none()).then_some(life);
        if member.life.as_ref() != life {
            member.life = life.cloned();
        }
    }
}
