//! The notification listener: a connection that blocks on the server until the `mail` table has a message for
//! it.
//!
//! The listener waits for a named lock that a second, idle connection of the same client holds. A sender
//! inserts a message and kills the idle connection with `KILL CONNECTION`. The server then grants the lock to
//! the listener, which becomes the new idle holder, and a new connection takes over the waiting.
//!
//! A waiting connection is never killed. Killing a `SLEEP` would work too, but killing many sleepers at once
//! stalls a whole MariaDB server for seconds, because the killer and the waking thread each hold a mutex that
//! the other needs.
//!
//! No message is missed between waits: the table is read once the lock is held again, and the kill follows
//! the commit.

use std::time::Duration;

use leasehold_core::StoreErrorKind;
use leasehold_sql::{Fail, HELLO, Heard, Result, Row, Statement, Value};

use crate::config::Settings;
use crate::conn::{MySqlLink, connect};
use crate::dialect::{DIALECT, RING_EAR, TABLES};
use crate::error::fail;

/// The longest single wait. If wake-ups do not work, messages are found after this long.
const NAP: Duration = Duration::from_secs(2);
/// Messages are deleted in batches of this size, because each delete is a disk write that would delay
/// waiters.
const MOST_READ: usize = 32;
/// On the first wait that times out, and once per this many after it, delete the messages of dead listeners:
/// those over a minute old.
const SELDOM: u32 = 64;

/// Listens until a connection fails. A wake-up does not count as a failure.
pub(crate) async fn listen(settings: &Settings, ear: &str, heard: Heard<'_>) -> Result<()> {
    let mut post = Post::open(settings, ear).await?;
    heard(None);
    // Report a probe only once some wake-up has arrived. A probe that was found by polling does not show that
    // later messages will arrive promptly.
    let (mut greeted, mut rung) = (false, false);
    loop {
        greeted |= post.read(heard).await?;
        if rung && std::mem::take(&mut greeted) {
            heard(Some(HELLO));
        }
        // Delete only now, after the waiters have been notified.
        if post.read.len() >= MOST_READ {
            post.remove().await?;
        }
        if post.wire.takes_the_lock(NAP).await? {
            rung = true;
            // Read immediately for low latency, and again once a new connection is waiting. Ignore errors,
            // because this connection now holds the lock and may be killed.
            greeted |= post.read(heard).await.unwrap_or(false);
            post.wait_anew(settings).await?;
        } else {
            post.tidy().await?;
        }
    }
}

/// A listener's two connections and its read state.
struct Post {
    /// The connection that waits for the named lock.
    wire: Wire,
    /// The idle connection that holds the named lock.
    _bell: Wire,
    /// The ids of messages that were read but not yet deleted.
    read: Vec<i64>,
    /// The number of waits that timed out.
    naps: u32,
}

impl Post {
    async fn open(settings: &Settings, ear: &str) -> Result<Self> {
        let mut bell = Wire::open(settings, ear.into()).await?;
        // Kill any stale connection of this client that still holds the lock. Usually there is none.
        let _ = bell.ask(RING_EAR, Duration::ZERO).await;
        if !bell.takes_the_lock(Duration::from_secs(1)).await? {
            return Err(Fail::new(StoreErrorKind::Unavailable, "the listener's named lock is in use"));
        }
        let wire = Wire::open(settings, ear.into()).await?;
        Ok(Self { wire, _bell: bell, read: Vec::new(), naps: 0 })
    }

    /// Makes the connection that just got the lock the idle holder, and opens a new one to wait.
    async fn wait_anew(&mut self, settings: &Settings) -> Result<()> {
        let wire = Wire::open(settings, self.wire.ear.clone()).await?;
        self._bell = std::mem::replace(&mut self.wire, wire);
        Ok(())
    }

    /// Passes unread messages to `heard`. Returns whether one of them was a probe.
    async fn read(&mut self, heard: Heard<'_>) -> Result<bool> {
        let text =
            format!("SELECT id, word FROM {{t}}mail WHERE ear = ?{} ORDER BY id", self.but_read("NOT IN"));
        let mut greeted = false;
        for mut row in self.wire.ask(&text, Duration::ZERO).await? {
            self.read.push(row.int()?);
            let word = row.text()?;
            if word == HELLO {
                greeted = true;
            } else {
                heard(Some(&word));
            }
        }
        Ok(greeted)
    }

    /// Returns a SQL condition on the ids already read. Ids can commit out of order, so the highest id alone
    /// is not enough.
    fn but_read(&self, relation: &str) -> String {
        if self.read.is_empty() {
            return String::new();
        }
        let numbers: Vec<_> = self.read.iter().map(i64::to_string).collect();
        format!(" AND id {relation} ({})", numbers.join(", "))
    }

    /// Deletes the messages that were read.
    async fn remove(&mut self) -> Result<()> {
        if !self.read.is_empty() {
            let text = format!("DELETE FROM {{t}}mail WHERE ear = ?{}", self.but_read("IN"));
            self.wire.ask(&text, Duration::ZERO).await?;
            self.read.clear();
        }
        Ok(())
    }

    async fn tidy(&mut self) -> Result<()> {
        self.remove().await?;
        self.naps = self.naps.wrapping_add(1);
        if self.naps % SELDOM == 1 {
            let old = "DELETE FROM {t}mail WHERE made <= {now} - 60000000 AND ear <> ?";
            self.wire.ask(old, Duration::ZERO).await?;
        }
        Ok(())
    }
}

/// A connection whose statements take the listener id as their parameter.
struct Wire {
    link: MySqlLink,
    ear: Value,
    timeout: Duration,
}

impl Wire {
    async fn open(settings: &Settings, ear: Value) -> Result<Self> {
        Ok(Self { link: connect(settings).await?, ear, timeout: settings.timeout })
    }

    /// Waits up to `most` for the listener's named lock. Returns whether it was acquired.
    async fn takes_the_lock(&mut self, most: Duration) -> Result<bool> {
        let text = format!("SELECT GET_LOCK(CONCAT('lh:', ?), {})", most.as_secs());
        let got = self.ask(&text, most).await?.pop();
        Ok(got.map_or(Ok(None), |mut row| row.maybe_int())? == Some(1))
    }

    /// Runs a statement for this listener and returns its rows. `longer` extends the timeout.
    async fn ask(&mut self, text: &str, longer: Duration) -> Result<Vec<Row>> {
        let batch = [Statement { text: DIALECT.expand(text, TABLES).into(), values: vec![self.ear.clone()] }];
        let mut answers = Vec::new();
        let asked = tokio::time::timeout(self.timeout + longer, self.link.ask(&batch, &mut answers));
        let asked = asked.await.map_err(|_| Fail::away("the server does not respond to the listener"))?;
        asked.map_err(fail)?;
        Ok(answers.into_iter().flatten().collect())
    }
}
