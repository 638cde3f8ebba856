//! Releases claims and ends cooldowns.

use leasehold_core::{ClaimId, LockName, Op, Owner, Release, ReleaseMode, Result};

use crate::state::Client;
use crate::state::db::How;
use crate::state::group_commit::Step;
use crate::state::transaction::Round;

pub(crate) async fn release(
    client: &Client,
    name: &LockName,
    id: ClaimId,
    leave: ReleaseMode,
) -> Result<Release> {
    let asked = name.clone();
    // A cooldown must survive a power cut. A plain release need not.
    let how = How { durable: matches!(leave, ReleaseMode::Closed { .. }), gives: true };
    let work = move |round: &mut Round<'_>| {
        round.step(&asked, Some(id), |line, at, _| line.release(at.boot, id, leave.clone()))
    };
    client.share(Op::Release, Step { name: name.clone(), how, lives: false, work: Box::new(work) }).await
}

pub(crate) async fn end_cooldown(client: &Client, name: &LockName, by: &Owner) -> Result<bool> {
    let (asked, by) = (name.clone(), by.clone());
    client
        .ask(Op::Release, Some(name), move |db, gone| {
            db.write(How::DURABLE, gone, |round| {
                round.step(&asked, None, |line, _, _| line.end_cooldown(&by))
            })
        })
        .await
}
