//! Finds the server that accepts a connection among those of a URL.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_sql::{Failure, Result};
use tokio::time::sleep;

/// Starts the attempts in order, and returns the first that succeeds within `limit`.
///
/// The next attempt starts when one fails, or after `head_start`. Earlier ones go on, so a silent server does
/// not hide the others, and a slow one is not given up.
pub(super) async fn first_success<T>(
    attempts: Vec<impl Future<Output = Result<T>>>,
    head_start: Duration,
    limit: Duration,
) -> Result<T> {
    let mut attempts = attempts.into_iter();
    let mut deadline = pin!(sleep(limit));
    let mut running = FuturesUnordered::new();
    let mut last = Failure::disconnected("the URL has no server");
    loop {
        running.extend(attempts.next());
        tokio::select! {
            biased;
            ended = running.next() => match ended {
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(failure)) => last = last.or_later(failure),
                None => return Err(last),
            },
            () = &mut deadline => {
                let silent = Failure::disconnected(format!("no primary responded within {limit:?}"))
                    .help("check the servers and the network, or raise timeout= in the URL");
                return Err(last.or_later(silent));
            }
            () = sleep(head_start) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;
    use leasehold_core::StoreErrorKind;

    use super::*;

    const SHORT: Duration = Duration::from_millis(1);

    #[tokio::test]
    async fn slow_server_is_not_given_up() {
        let slow = sleep(SHORT * 20).map(Ok);
        let attempts = vec![slow.boxed(), pending().boxed()];
        first_success(attempts, SHORT, Duration::from_secs(60)).await.unwrap();
    }

    #[tokio::test]
    async fn silent_server_does_not_hide_a_refusal() {
        let refused = ready(Err::<(), _>(Failure::new(StoreErrorKind::Denied, "wrong password")));
        let attempts = vec![refused.boxed(), pending().boxed()];
        let failure = first_success(attempts, SHORT, SHORT * 20).await.unwrap_err();
        assert_eq!(failure.message(), "wrong password");
    }
}
