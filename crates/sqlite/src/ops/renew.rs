//! Renews leases in batches.

use leasehold_core::{Error, LockName, Op, Renew, Renewal, Result};

use crate::conn::file::Identity;
use crate::error;
use crate::state::Client;
use crate::state::db::How;

/// Maximum renewals per transaction. More would block other processes for too long.
const MOST_AT_ONCE: usize = 128;

pub(crate) async fn renew(client: &Client, batch: &[Renew]) -> Vec<Result<Renewal>> {
    let mut answers = Vec::with_capacity(batch.len());
    for part in batch.chunks(MOST_AT_ONCE) {
        let owned = part.to_vec();
        let name = part.first().map(|renew| &renew.claim.name).filter(|_| part.len() == 1);
        let done = client
            .ask(Op::Renew, name, move |db, gone| {
                let how = How::claiming(owned.iter().map(|renew| &*renew.claim));
                db.write(how, gone, |round| {
                    let renew = |Renew { claim, tenure, .. }: &Renew| {
                        // Keep the liveness id. The renewing process may be short-lived, like `renew` in
                        // a script.
                        round
                            .step(&claim.name, Some(claim.id), |line, at, _| line.renew(at, claim.id, tenure))
                    };
                    owned.iter().map(renew).collect::<error::Result<Vec<_>>>()
                })
            })
            .await;
        match done {
            Ok(done) => answers.extend(done.into_iter().map(Ok)),
            // The file is gone, perhaps with its directory, and cannot be recreated. Its leases are lost.
            Err(_) if matches!(Identity::of(&client.path), Ok(None)) => {
                answers.extend(part.iter().map(|_| Ok(Renewal::Lost)));
            }
            Err(error) => answers.extend(part.iter().map(|renew| Err(about(&error, &renew.claim.name)))),
        }
    }
    answers
}

/// Copies a batch's error for one lock in the batch.
fn about(error: &Error, name: &LockName) -> Error {
    match error {
        Error::Store(error) => Error::Store(Box::new((**error).clone().about(name))),
        other => other.clone(),
    }
}
