//! Repeats a change to a marker until the store has acknowledged it.

use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{Backoff, Error, Result};

use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::engine::Engine;
use crate::engine::context::admission::Urgency;
use crate::engine::errors::is_permanent;
use crate::engine::options::{self, JITTER};

/// The delays during an outage. They stay short, because a waiter repeats the job if the lease ends first.
const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(20), Duration::from_millis(200)).with_jitter(JITTER);
/// The delay after a refused login, which may cost the server a password hash.
const LOGIN_DELAY: Duration = Duration::from_millis(500);

/// Sends `request` until it succeeds. After each error that may pass, `retry` decides whether to try again. A refused
/// login may pass, and a missing permission does not.
pub(crate) async fn persist<T: Send + 'static>(
    client: &Leasehold,
    request: impl AsyncLedger<T> + Clone,
    retry: &mut impl FnMut(&Error) -> bool,
) -> Result<T> {
    let client = &client.with_urgency(Urgency::Result);
    let mut backoff = BACKOFF;
    let mut was_logged_in = false;
    loop {
        let error = match client.with_ledger(request.clone()).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let delay = if !is_permanent(&error) {
            backoff.next_delay()
        } else if was_logged_in {
            return Err(error);
        } else {
            match check_login(client, &error).await {
                Login::Irrelevant => return Err(error),
                Login::Refused => options::jitter(LOGIN_DELAY),
                Login::Accepted => {
                    was_logged_in = true;
                    continue;
                }
            }
        };
        was_logged_in = false;
        if client.client.pause(delay).await.is_err() || !retry(&error) {
            return Err(error);
        }
    }
}

/// The state of the login after a request has failed.
enum Login {
    /// The failure has another cause.
    Irrelevant,
    Refused,
    Accepted,
}

async fn check_login(client: &Leasehold, error: &Error) -> Login {
    let Error::Store(failure) = error else { return Login::Irrelevant };
    let Some(name) = failure.name.clone() else { return Login::Irrelevant };
    let error = error.clone();
    let check = |engine: Rc<Engine>| async move {
        if !engine.may_be_refused_login(&error) {
            Login::Irrelevant
        } else if engine.is_logged_in(&name, engine.shared.timeout).await {
            Login::Accepted
        } else {
            Login::Refused
        }
    };
    client.client.on_engine(move |engine| check(engine).boxed_local()).await.unwrap_or(Login::Irrelevant)
}
