//! Computes the writes for changed queues: only the differences, batched into few statements.

use leasehold_core::{LockName, Queue, QueueEntry};

use crate::schema::queries::Texts;
use crate::schema::rows::{Loaded, columns, early, late, number, shut_columns};
use crate::schema::statement::{Statement, Value};

/// The pending row changes of several queues, grouped by statement.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    gone: Vec<Vec<Value>>,
    new: Vec<Vec<Value>>,
    changed: Vec<Vec<Value>>,
    buried: Vec<Vec<Value>>,
    /// Lock rows whose counters changed but whose cooldown did not.
    moved: Vec<Vec<Value>>,
    shut: Vec<Vec<Value>>,
}

impl Writes {
    /// Records the difference between `before` and `after`. `last` is the last token issued for the lock.
    pub(crate) fn note(&mut self, name: &LockName, before: &Loaded, after: &Queue, last: u64) {
        let Queue { members, shut, tombstones, version } = after;
        let text = Value::from(name.as_str());
        let find = |line: &[QueueEntry], one: &QueueEntry| {
            line.iter().position(|other| (other.place, other.id) == (one.place, one.id))
        };
        for gone in before.line.members.iter().filter(|old| find(members, old).is_none()) {
            self.gone.push(vec![text.clone(), number(gone.place)]);
        }
        for member in members {
            let place = [text.clone(), number(member.place), member.id.to_bytes().into()];
            match find(&before.line.members, member).map(|index| &before.line.members[index]) {
                None => self.new.push(place.into_iter().chain(columns(member)).collect()),
                Some(old) if old != member => {
                    self.changed.push(columns(member).into_iter().chain(place).collect());
                }
                Some(_) => {}
            }
        }
        for (id, until) in
            tombstones.iter().filter(|(id, until)| before.line.tombstones.until(*id) != Some(*until))
        {
            self.buried.push(vec![id.to_bytes().into(), text.clone(), late(until)]);
        }
        // After a backward clock step, reset `used` too. Otherwise the next operation would rewind the queue
        // again.
        let ahead = before.written.is_some_and(|written| written > before.at.boot);
        let now = early(before.at.boot);
        let head = [number(*version), number(last), now.clone()];
        if *shut != before.line.shut {
            self.shut.push(head.into_iter().chain(shut_columns(shut.as_ref(), now)).chain([text]).collect());
        } else if *version != before.line.version || last != before.last || ahead {
            self.moved.push([text].into_iter().chain(head).collect());
        }
    }

    /// Returns the statements. Deletes come before inserts, which may reuse a position.
    pub(crate) fn statements(self, texts: &Texts) -> Vec<Statement> {
        let Self { gone, new, changed, buried, moved, shut } = self;
        let change = |text| move |values| Statement::new(text, values);
        let mut all: Vec<Statement> = Vec::new();
        all.extend(texts.drop_claims.of(gone));
        all.extend(texts.add_claims.of(new));
        all.extend(changed.into_iter().map(change(&texts.change_claim)));
        all.extend(texts.bury.of(buried));
        all.extend(texts.move_names.of(moved));
        all.extend(shut.into_iter().map(change(&texts.change_name)));
        all
    }
}
