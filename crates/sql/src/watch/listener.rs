//! The notification listener. It forwards notifications to local waiters, and its health decides how often
//! they poll.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Backoff, Notification, WaiterRegistry, WaiterTag};
use tokio::sync::Notify;

use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::schema::statement::Statement;
use crate::watch::Watcher;

/// The probe payload that a client sends to its own listener to test delivery.
pub const HELLO: &str = "hello";
/// How long to wait for the probe to arrive.
const ECHO: Duration = Duration::from_millis(500);
/// The delays before reconnecting a listener or repeating a probe. The first is short because a freshly
/// started server may be slow, and waiters without a listener add load by polling. The last is long because
/// behind some poolers notifications never arrive.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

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

/// Runs the listener, reconnecting with backoff, until the task is aborted.
pub(crate) async fn listen<D: Database>(watcher: Arc<Watcher<D>>) {
    let mut backoff = BACKOFF.with_jitter(0.5);
    loop {
        let began = Notify::new();
        let heard = |word: Option<&str>| match word {
            None => began.notify_one(),
            Some(HELLO) => {
                if !watcher.delivering.send_replace(true) {
                    // Earlier notifications were missed, so make all waiters poll.
                    watcher.waits.tell_all();
                }
            }
            Some(word) => say(&watcher.waits, word),
        };
        tokio::select! {
            ended = watcher.client.pool.database.hear(&watcher.ear, &heard) => {
                if let Err(fail) = ended {
                    tracing::debug!(target: "leasehold_sql::hearing", why = fail.message(), "cannot listen for database notifications");
                }
            }
            () = greet(&watcher, &began) => {}
        }
        if watcher.delivering.send_replace(false) {
            watcher.client.pool.doubt(leasehold_core::SuspectedLoss::Cut);
            backoff.reset();
        }
        watcher.waits.tell_all();
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

fn say(waits: &WaiterRegistry, word: &str) {
    if let Some((called, word)) = parse(word) {
        waits.tell(called, word);
    }
}

/// Probes this client's listener from another connection. Behind a pooler, listening can succeed although
/// nothing is ever delivered.
async fn greet<D: Database>(watcher: &Watcher<D>, began: &Notify) {
    began.notified().await;
    let mut hears = watcher.delivering.subscribe();
    let mut backoff = BACKOFF;
    loop {
        let _ = watcher.say_hello().await;
        let heard = tokio::time::timeout(ECHO, async { hears.wait_for(|hears| *hears).await.is_ok() }).await;
        if heard.is_ok() {
            return std::future::pending().await;
        }
        tracing::debug!(target: "leasehold_sql::hearing", "database notifications do not arrive: waiters poll instead");
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

impl<D: Database> Watcher<D> {
    async fn say_hello(&self) -> Result<()> {
        let mut lent = self.client.pool.lend(Haste::Usual).await?;
        let values = vec![(&*self.ear).into(), HELLO.into()];
        lent.run(&[Statement::new(&self.client.texts.say, values)]).await?;
        if let Some(ring) = &self.client.texts.ring {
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
