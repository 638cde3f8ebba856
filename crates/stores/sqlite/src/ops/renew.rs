//! Renews leases in batches.

use leasehold_core::{Error, LockName, Op, Renew, Renewal, Result};

use crate::conn::file;
use crate::error;
use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::excerpt::Purpose;

/// Maximum renewals per transaction. More would block other processes for too long.
const MAX_BATCH: usize = 128;

pub(crate) async fn renew(client: &Client, batch: &[Renew]) -> Vec<Result<Renewal>> {
    let mut results = Vec::with_capacity(batch.len());
    for chunk in batch.chunks(MAX_BATCH) {
        let owned = chunk.to_vec();
        let name = chunk.first().map(|renew| &renew.claim.name).filter(|_| chunk.len() == 1);
        let done = client
            .run(Op::Renew, name, move |db, cancelled| {
                let options = WriteOptions::for_claims(owned.iter().map(|renew| &*renew.claim));
                db.write(options, cancelled, |tx| {
                    let renew = |Renew { claim, tenure, .. }: &Renew| {
                        // Keep the liveness id. The renewing process may be short-lived, like `renew` in
                        // a script.
                        tx.update_for(
                            Purpose::Renewal(claim.id),
                            &claim.name,
                            Some(claim.id),
                            |excerpt, at, _| excerpt.queue.renew(at, claim.id, tenure),
                        )
                    };
                    owned.iter().map(renew).collect::<error::Result<Vec<_>>>()
                })
            })
            .await;
        match done {
            Ok(done) => results.extend(done.into_iter().map(Ok)),
            // The file is gone, perhaps with its directory, and cannot be recreated. Its leases are lost.
            Err(_) if matches!(file::id_of(&client.path), Ok(None)) => {
                results.extend(chunk.iter().map(|_| Ok(Renewal::Lost)));
            }
            Err(error) => results.extend(chunk.iter().map(|renew| Err(error_for(&error, &renew.claim.name)))),
        }
    }
    results
}

/// Copies a batch's error for one lock in the batch.
fn error_for(error: &Error, name: &LockName) -> Error {
    match error {
        Error::Store(error) => Error::Store(Box::new((**error).clone().about(name))),
        other => other.clone(),
    }
}
