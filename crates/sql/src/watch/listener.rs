//! The notification listener. It forwards notifications to local waiters, and its health decides how often
//! they poll.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Notification, WaiterRegistry, WaiterTag};
use tokio::sync::{Notify, watch};

use crate::database::Database;
use crate::pool::Haste;
use crate::statement::Statement;
use crate::store::Core;

/// The probe payload that a client sends to its own listener to test delivery.
pub const HELLO: &str = "hello";
/// How long to wait for the probe to arrive.
const ECHO: Duration = Duration::from_millis(500);
/// The first delay before reconnecting a listener or repeating a probe. It is short because a freshly started
/// server may be slow, and waiters without a listener add load by polling. It doubles up to [`MOST_PAUSE`].
const PAUSE: Duration = Duration::from_millis(100);
/// The maximum delay. Behind some poolers, notifications never arrive.
const MOST_PAUSE: Duration = Duration::from_secs(30);

/// Encodes a notification payload.
pub(crate) fn word_of(called: WaiterTag, word: Notification) -> String {
    let word = match word {
        Notification::Go => 'g',
        Notification::Look => 'l',
    };
    format!("{word}{:016x}", called.0)
}

fn parse(text: &str) -> Option<(WaiterTag, Notification)> {
    let (word, called) = text.split_at_checked(1)?;
    let word = match word {
        "g" => Notification::Go,
        "l" => Notification::Look,
        _ => return None,
    };
    Some((WaiterTag(u64::from_str_radix(called, 16).ok()?), word))
}

/// Whether the listener is known to receive notifications.
#[derive(Debug)]
pub(crate) struct Hearing(watch::Sender<bool>);

impl Default for Hearing {
    fn default() -> Self {
        Self(watch::Sender::new(false))
    }
}

impl Hearing {
    pub(crate) fn hears(&self) -> bool {
        *self.0.borrow()
    }
}

/// Runs the listener, reconnecting with backoff, until the task is aborted.
pub(crate) async fn listen<D: Database>(core: Arc<Core<D>>) {
    let mut pause = PAUSE;
    loop {
        let began = Notify::new();
        let heard = |word: Option<&str>| match word {
            None => began.notify_one(),
            Some(HELLO) => {
                if !core.hearing.0.send_replace(true) {
                    // Earlier notifications were missed, so make all waiters poll.
                    core.waits.tell_all();
                }
            }
            Some(word) => say(&core.waits, word),
        };
        tokio::select! {
            ended = core.pool.database.hear(&core.ear, &heard) => {
                if let Err(fail) = ended {
                    tracing::debug!(why = fail.message(), "cannot listen for database notifications");
                }
            }
            () = greet(&core, &began) => {}
        }
        if core.hearing.0.send_replace(false) {
            core.pool.doubt(leasehold_core::SuspectedLoss::Cut);
            pause = PAUSE;
        }
        core.waits.tell_all();
        tokio::time::sleep(pause.mul_f64(0.5 + fastrand::f64())).await;
        pause = (pause * 2).min(MOST_PAUSE);
    }
}

fn say(waits: &WaiterRegistry, word: &str) {
    if let Some((called, word)) = parse(word) {
        waits.tell(called, word);
    }
}

/// Probes this client's listener from another connection. Behind a pooler, listening can succeed although
/// nothing is ever delivered.
async fn greet<D: Database>(core: &Core<D>, began: &Notify) {
    began.notified().await;
    let mut hears = core.hearing.0.subscribe();
    let mut pause = PAUSE;
    loop {
        let _ = core.say_hello().await;
        let heard = tokio::time::timeout(ECHO, async { hears.wait_for(|hears| *hears).await.is_ok() }).await;
        if heard.is_ok() {
            return std::future::pending().await;
        }
        tracing::debug!("database notifications do not arrive: waiters poll instead");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(MOST_PAUSE);
    }
}

impl<D: Database> Core<D> {
    async fn say_hello(&self) -> crate::fail::Result<()> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let values = vec![(&*self.ear).into(), HELLO.into()];
        lent.run(&[Statement::new(&self.texts.say, values)]).await?;
        if let Some(ring) = &self.texts.ring {
            lent.run(&[Statement::new(ring, vec![(&*self.ear).into()])]).await?;
        }
        lent.give_back();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::ClaimId;

    use super::*;

    #[test]
    fn a_word_says_what_it_was_made_of_and_others_nothing() {
        let called = WaiterTag::of(ClaimId::from_bytes([7; 16]));
        for word in [Notification::Go, Notification::Look] {
            assert_eq!(parse(&word_of(called, word)), Some((called, word)));
        }
        for bad in ["", "g", "x0000000000000000", "gxyz", "\u{e9}12", HELLO] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
