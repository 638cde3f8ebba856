//! Post-commit work: notifies waiters and removes dead clients.

use std::time::Duration;

use leasehold_core::LockName;

use crate::conn::socket::Letter;
use crate::error::Result;
use crate::schema::rows::parse_name;
use crate::state::db::{Db, How};

/// Maximum number of retries for a notification to a full socket.
const MOST_TRIES: u32 = 250;
/// The delay between those retries.
const TRY_AGAIN: Duration = Duration::from_millis(2);

impl Db {
    /// Delivers notifications: in memory to local waiters, and by socket to other clients.
    pub(crate) fn deliver(&mut self, letters: Vec<Letter>) {
        let mut dead = Vec::new();
        for letter in letters {
            if self.lives.is_mine(&letter.to) {
                self.waits.tell(letter.called, letter.word);
                continue;
            }
            match self.lives.dir().send(&self.sender, &letter.to, &letter.to_bytes()) {
                Ok(()) => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    self.pending.push((letter, 0))
                }
                Err(_) if self.lives.is_over(&letter.to) => dead.push(letter.name),
                // The waiter is unreachable. It finds out when it next refreshes its queue entry.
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
        self.write(How::LEASE, &|| false, |round| round.step(name, None, |_, _, _| ()))
    }

    /// Removes the clients that were found dead, and notifies the waiters that they blocked. Deletes a
    /// client's rows before its FIFO, because a client with a missing FIFO is not treated as dead.
    pub(crate) fn bury(&mut self) {
        if std::mem::replace(&mut self.burying, true) {
            return;
        }
        for life in self.lives.take_over() {
            if self.sweep_life(&life).is_ok_and(|()| !self.lives.is_mine(&life)) {
                self.lives.dir().bury(&life);
            }
        }
        // Discard the clients that the sweeps above detected again.
        self.lives.take_over();
        self.burying = false;
    }

    fn sweep_life(&mut self, life: &str) -> Result<()> {
        let names = self.read(&|| false, |db, _| {
            let mut query =
                db.connection.prepare_cached("SELECT DISTINCT name FROM member WHERE life = ?")?;
            let names = query.query_map([life], |row| row.get(0))?;
            Ok(names.collect::<rusqlite::Result<Vec<String>>>()?)
        })?;
        names.iter().try_for_each(|name| self.sweep(&parse_name(name)?))
    }

    /// Retries notifications to full sockets. Returns the delay until the next retry, if any remain.
    pub(crate) fn retry_letters(&mut self) -> Option<Duration> {
        let dir = self.lives.dir().clone();
        self.pending.retain_mut(|(letter, tries)| {
            *tries += 1;
            let sent = dir.send(&self.sender, &letter.to, &letter.to_bytes());
            *tries < MOST_TRIES && sent.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        });
        (!self.pending.is_empty()).then_some(TRY_AGAIN)
    }
}
