//! Opens a connection soon after an outage that has dropped packets.

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// How often an unanswered attempt is joined by a new one, and how long that one lasts.
const INTERVAL: Duration = Duration::from_millis(300);

/// Returns the result of the first call of `connect` that completes.
///
/// The kernel repeats a lost SYN only after a second or more, which may be the rest of a lease, so short attempts run
/// beside the first. On a slow link they never complete.
pub async fn connect_promptly<F: Future>(mut connect: impl FnMut() -> F) -> F::Output {
    let first = connect();
    let repeats = async {
        sleep(INTERVAL).await;
        loop {
            if let Ok(result) = timeout(INTERVAL, connect()).await {
                return result;
            }
        }
    };
    tokio::select! {
        biased;
        result = first => result,
        result = repeats => result,
    }
}
