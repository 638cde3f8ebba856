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
use leasehold_sql::{Connection as _, Failure, Hosts, ListenCallback, PROBE, Result, Row, Statement, Value};

use crate::config::Settings;
use crate::conn::{MySqlLink, connect};
use crate::dialect::{DIALECT, TABLES, WAKE_LISTENER};

/// The longest single wait. If wake-ups do not work, messages are found after this long.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Messages are deleted in batches of this size, because each delete is a disk write that would delay
/// waiters.
const DELETE_BATCH: usize = 32;
/// On the first wait that times out, and once per this many after it, delete the messages of dead listeners:
/// those over a minute old.
const PURGE_EVERY: u32 = 64;

/// Listens until a connection fails. A wake-up does not count as a failure.
pub(crate) async fn listen(
    settings: &Settings,
    hosts: &Hosts,
    listener_id: &str,
    callback: ListenCallback<'_>,
) -> Result<()> {
    let mut mailbox = Mailbox::open(settings, hosts, listener_id).await?;
    callback(None);
    // Report a probe only once some wake-up has arrived. A probe that was found by polling does not show that
    // later messages will arrive promptly.
    let (mut probed, mut woken) = (false, false);
    loop {
        probed |= mailbox.read(callback).await?;
        if woken && std::mem::take(&mut probed) {
            callback(Some(PROBE));
        }
        // Delete only now, after the waiters have been notified.
        if mailbox.read_ids.len() >= DELETE_BATCH {
            mailbox.delete_read().await?;
        }
        if mailbox.waiter.acquire_lock(MAX_WAIT).await? {
            woken = true;
            // Read immediately for low latency, and again once a new connection is waiting. Ignore errors,
            // because this connection now holds the lock and may be killed.
            probed |= mailbox.read(callback).await.unwrap_or(false);
            mailbox.rotate(settings, hosts).await?;
        } else {
            mailbox.cleanup().await?;
        }
    }
}

/// A listener's two connections and its read state.
struct Mailbox {
    /// The connection that waits for the named lock.
    waiter: ListenerConnection,
    /// The idle connection that holds the named lock.
    _holder: ListenerConnection,
    /// The ids of messages that were read but not yet deleted.
    read_ids: Vec<i64>,
    /// The number of waits that timed out.
    timeouts: u32,
}

impl Mailbox {
    async fn open(settings: &Settings, hosts: &Hosts, listener_id: &str) -> Result<Self> {
        let mut holder = ListenerConnection::open(settings, hosts, listener_id.into()).await?;
        // Kill any stale connection of this client that still holds the lock. Usually there is none.
        let _ = holder.execute(WAKE_LISTENER, Duration::ZERO).await;
        if !holder.acquire_lock(Duration::from_secs(1)).await? {
            return Err(Failure::new(StoreErrorKind::Unavailable, "the listener's named lock is in use"));
        }
        let waiter = ListenerConnection::open(settings, hosts, listener_id.into()).await?;
        Ok(Self { waiter, _holder: holder, read_ids: Vec::new(), timeouts: 0 })
    }

    /// Makes the connection that just got the lock the idle holder, and opens a new one to wait.
    async fn rotate(&mut self, settings: &Settings, hosts: &Hosts) -> Result<()> {
        let waiter = ListenerConnection::open(settings, hosts, self.waiter.listener_id.clone()).await?;
        self._holder = std::mem::replace(&mut self.waiter, waiter);
        Ok(())
    }

    /// Passes unread messages to `callback`. Returns whether one of them was a probe.
    async fn read(&mut self, callback: ListenCallback<'_>) -> Result<bool> {
        let text = format!(
            "SELECT id, word FROM {{t}}mail WHERE ear = ?{} ORDER BY id LIMIT 10000",
            self.read_ids_condition("NOT IN")
        );
        let mut probed = false;
        for mut row in self.waiter.execute(&text, Duration::ZERO).await? {
            self.read_ids.push(row.int()?);
            let payload = row.text()?;
            if payload == PROBE {
                probed = true;
            } else {
                callback(Some(&payload));
            }
        }
        Ok(probed)
    }

    /// Returns a SQL condition on the ids already read. Ids can commit out of order, so the highest id alone
    /// is not enough.
    fn read_ids_condition(&self, relation: &str) -> String {
        if self.read_ids.is_empty() {
            return String::new();
        }
        let ids: Vec<_> = self.read_ids.iter().map(i64::to_string).collect();
        format!(" AND id {relation} ({})", ids.join(", "))
    }

    /// Deletes the messages that were read.
    async fn delete_read(&mut self) -> Result<()> {
        if !self.read_ids.is_empty() {
            let text = format!("DELETE FROM {{t}}mail WHERE ear = ?{}", self.read_ids_condition("IN"));
            self.waiter.execute(&text, Duration::ZERO).await?;
            self.read_ids.clear();
        }
        Ok(())
    }

    async fn cleanup(&mut self) -> Result<()> {
        self.delete_read().await?;
        self.timeouts = self.timeouts.wrapping_add(1);
        if self.timeouts % PURGE_EVERY == 1 {
            let old = "DELETE FROM {t}mail WHERE made <= {now} - 60000000 AND ear <> ?";
            self.waiter.execute(old, Duration::ZERO).await?;
        }
        Ok(())
    }
}

/// A connection whose statements take the listener id as their parameter.
struct ListenerConnection {
    conn: MySqlLink,
    listener_id: Value,
    timeout: Duration,
}

impl ListenerConnection {
    async fn open(settings: &Settings, hosts: &Hosts, listener_id: Value) -> Result<Self> {
        Ok(Self { conn: connect(settings, hosts).await?, listener_id, timeout: settings.timeout })
    }

    /// Waits up to `max` for the listener's named lock. Returns whether it was acquired.
    async fn acquire_lock(&mut self, max: Duration) -> Result<bool> {
        let text = format!("SELECT GET_LOCK(CONCAT('lh:', ?), {})", max.as_secs());
        let row = self.execute(&text, max).await?.pop();
        Ok(row.map_or(Ok(None), |mut row| row.maybe_int())? == Some(1))
    }

    /// Runs a statement for this listener and returns its rows. `extra_time` extends the timeout.
    async fn execute(&mut self, text: &str, extra_time: Duration) -> Result<Vec<Row>> {
        let batch =
            [Statement { text: DIALECT.expand(text, TABLES).into(), values: vec![self.listener_id.clone()] }];
        let response = tokio::time::timeout(self.timeout + extra_time, self.conn.run(&batch));
        let response = response
            .await
            .map_err(|_| Failure::disconnected("the server does not respond to the listener"))?;
        Ok(response?.into_iter().flatten().collect())
    }
}
