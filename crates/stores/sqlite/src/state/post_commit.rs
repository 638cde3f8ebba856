//! Post-commit work: notifies waiters and removes dead clients.

use std::time::Duration;

use leasehold_core::LockName;

use crate::conn::socket::Message;
use crate::error::Result;
use crate::schema::rows::parse_name;
use crate::state::db::{Db, WriteOptions};

/// Maximum number of retries for a notification to a full socket.
const MAX_RETRIES: u32 = 250;
/// The delay between those retries.
const RETRY_DELAY: Duration = Duration::from_millis(2);

impl Db {
    /// Delivers notifications: in memory to local waiters, and by socket to other clients.
    pub(crate) fn deliver(&mut self, messages: Vec<Message>) {
        let mut dead = Vec::new();
        for message in messages {
            if self.liveness.is_mine(&message.to) {
                self.registry.notify(message.tag, message.kind);
                continue;
            }
            match self.liveness.dir().send(&self.sender, &message.to, &message.to_bytes()) {
                Ok(()) => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    self.pending.push((message, 0))
                }
                Err(_) if self.liveness.is_dead(&message.to) => dead.push(message.name),
                // The waiter is unreachable. It finds out when it next polls or refreshes its queue entry.
                Err(_) => {}
            }
        }
        // The notified waiter is dead. Remove it now, so the next one need not wait for its entry to expire.
        for name in dead {
            let _ = self.sweep(&name);
        }
    }

    /// Removes expired and dead entries from a queue and notifies the next waiters.
    pub(crate) fn sweep(&mut self, name: &LockName) -> Result<()> {
        self.write(WriteOptions::LEASE, &|| false, |tx| tx.update(name, None, |_, _, _| ()))
    }

    /// Removes the clients that were found dead, and notifies the waiters that they blocked. Deletes a
    /// client's rows before its liveness file, because a client with a missing liveness file is not treated as dead.
    pub(crate) fn remove_dead_clients(&mut self) {
        if std::mem::replace(&mut self.removing_dead, true) {
            return;
        }
        for life in self.liveness.take_dead() {
            if self.sweep_client(&life).is_ok_and(|()| !self.liveness.is_mine(&life)) {
                self.liveness.dir().remove_client(&life);
            }
        }
        // Discard the clients that the sweeps above detected again.
        self.liveness.take_dead();
        self.removing_dead = false;
    }

    fn sweep_client(&mut self, life: &str) -> Result<()> {
        let names = self.read(&|| false, |db, _| {
            let mut query =
                db.connection.prepare_cached("SELECT DISTINCT name FROM member WHERE life = ?")?;
            let names = query.query_map([life], |row| row.get(0))?;
            Ok(names.collect::<rusqlite::Result<Vec<String>>>()?)
        })?;
        names.iter().try_for_each(|name| self.sweep(&parse_name(name)?))
    }

    /// Retries notifications to full sockets. Returns the delay until the next retry, if any remain.
    pub(crate) fn retry_messages(&mut self) -> Option<Duration> {
        let dir = self.liveness.dir().clone();
        self.pending.retain_mut(|(message, tries)| {
            *tries += 1;
            let sent = dir.send(&self.sender, &message.to, &message.to_bytes());
            *tries < MAX_RETRIES && sent.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        });
        (!self.pending.is_empty()).then_some(RETRY_DELAY)
    }
}
