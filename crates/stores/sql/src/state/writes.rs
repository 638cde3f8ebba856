//! Computes the writes for changed queues: only the differences, batched into few statements.

use leasehold_core::{LockName, Queue, QueueEntry};

use crate::schema::queries::Queries;
use crate::schema::rows::{Loaded, columns, cooldown_columns, micros_ceil, micros_floor, number};
use crate::schema::statement::{Statement, Value};

/// The pending row changes of several queues, grouped by statement.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    deleted: Vec<Vec<Value>>,
    inserted: Vec<Vec<Value>>,
    updated: Vec<Vec<Value>>,
    new_tombstones: Vec<Vec<Value>>,
    /// Lock rows whose counters changed but whose cooldown did not.
    counters: Vec<Vec<Value>>,
    cooldowns: Vec<Vec<Value>>,
}

impl Writes {
    /// Records the difference between `before` and `after`. `last` is the last token issued for the lock.
    pub(crate) fn diff(&mut self, name: &LockName, before: &Loaded, after: &Queue, last: u64) {
        let Queue { members, cooldown, tombstones, version } = after;
        let text = Value::from(name.as_str());
        let find = |queue: &[QueueEntry], wanted: &QueueEntry| {
            queue.iter().position(|other| (other.position, other.id) == (wanted.position, wanted.id))
        };
        for deleted in before.queue.members.iter().filter(|old| find(members, old).is_none()) {
            self.deleted.push(vec![text.clone(), number(deleted.position)]);
        }
        for entry in members {
            let place = [text.clone(), number(entry.position), entry.id.to_bytes().into()];
            match find(&before.queue.members, entry).map(|index| &before.queue.members[index]) {
                None => self.inserted.push(place.into_iter().chain(columns(entry)).collect()),
                Some(old) if old != entry => {
                    self.updated.push(columns(entry).into_iter().chain(place).collect());
                }
                Some(_) => {}
            }
        }
        let mut version = *version;
        for (id, until) in
            tombstones.iter().filter(|(id, until)| before.queue.tombstones.until(*id) != Some(*until))
        {
            self.new_tombstones.push(vec![id.to_bytes().into(), text.clone(), micros_ceil(until)]);
            // A shortcut that read the queue before this tombstone existed must see that it has changed.
            version = version.max(before.queue.version + 1);
        }
        // After a backward clock step, reset `used` too. Otherwise the next operation would rewind the queue
        // again.
        let ahead = before.written.is_some_and(|written| written > before.at.boot);
        let now = micros_floor(before.at.boot);
        let lock_row = [number(version), number(last), now.clone()];
        if *cooldown != before.queue.cooldown {
            self.cooldowns.push(
                lock_row.into_iter().chain(cooldown_columns(cooldown.as_ref(), now)).chain([text]).collect(),
            );
        } else if version != before.queue.version || last != before.last || ahead {
            self.counters.push([text].into_iter().chain(lock_row).collect());
        }
    }

    /// Returns the statements. Deletes come before inserts, which may reuse a position.
    pub(crate) fn statements(self, queries: &Queries) -> Vec<Statement> {
        let Self { deleted, inserted, updated, new_tombstones, counters, cooldowns } = self;
        let change = |text| move |values| Statement::new(text, values);
        let mut all: Vec<Statement> = Vec::new();
        all.extend(deleted.into_iter().map(change(&queries.delete_claim)));
        all.extend(queries.insert_claims.of(inserted));
        all.extend(updated.into_iter().map(change(&queries.update_claim)));
        all.extend(queries.upsert_tombstones.of(new_tombstones));
        all.extend(queries.upsert_counters.of(counters));
        all.extend(cooldowns.into_iter().map(change(&queries.update_lock)));
        all
    }
}
