//! ShedLock interoperability: a ShedLock holder counts as a holder here, and a Leasehold holder also holds
//! ShedLock's row.
//!
//! Both tables are updated in one transaction, so they never disagree. Rows are never deleted, because
//! ShedLock assumes that a row it has seen still exists.

use std::sync::Arc;

use leasehold_core::{
    BootTime, ClaimId, Held, LockDelay, LockMode, LockName, Moment, Note, Owner, Queue, QueueEntry,
    QueuePolicy, Token,
};

use crate::error::Result;
use crate::schema::dialect::ShedlockWords;
use crate::schema::rows::{Loaded, early, from_micros};
use crate::schema::statement::{Row, Statement};

/// The suffix of `locked_by` in rows that Leasehold holds. ShedLock identifies its rows by host name alone,
/// so without the suffix it could release a Leasehold lock on the same host.
const OURS: &str = " (leasehold)";
/// The maximum length of the host name before that suffix.
const HOST: usize = 200;

/// The statements, with the table name filled in.
#[derive(Debug)]
pub(crate) struct Shedlock {
    take: Vec<Arc<str>>,
    look: Arc<str>,
    write: Arc<str>,
}

/// A row of ShedLock's table.
#[derive(Debug, Clone)]
pub(crate) struct Beside {
    until: BootTime,
    since: BootTime,
    by: String,
    ours: bool,
}

impl Shedlock {
    pub(crate) fn new(words: &ShedlockWords, table: &str) -> Self {
        let worded = |text: &str| -> Arc<str> { text.replace("{shedlock}", table).as_str().into() };
        Self {
            take: words.take.iter().map(|text| worded(text)).collect(),
            look: worded(words.look),
            write: worded(words.write),
        }
    }

    /// Returns the statements that insert the row if needed and lock it until commit.
    pub(crate) fn take(&self, name: &LockName) -> impl Iterator<Item = Statement> {
        self.take.iter().map(|text| Statement::new(text, vec![name.as_str().into()]))
    }

    pub(crate) fn look(&self, name: &LockName) -> Statement {
        Statement::new(&self.look, vec![name.as_str().into()])
    }

    /// Removes the ShedLock holder from `line`, because it is not stored in Leasehold's tables. Returns the
    /// update, if any, that makes ShedLock's row show how long Leasehold holds the lock.
    pub(crate) fn part(
        &self,
        name: &LockName,
        row: &Beside,
        line: &mut Queue,
        at: Moment,
    ) -> Option<Statement> {
        if let Some(stranger) = row.stranger(at.boot) {
            let all = line.members.len();
            line.members.retain(|member| member.id != stranger.id);
            if line.members.len() < all {
                return None;
            }
            // The ShedLock holder was released by force.
        }
        let (until, since, by) = match taken(line) {
            Some((until, by)) => {
                let host: String = by.host.chars().take(HOST).collect();
                // The column has millisecond precision. Round up, because an early expiry would admit a
                // second holder.
                let until = BootTime::from_nanos(until.as_nanos().div_ceil(1_000_000) * 1_000_000);
                let since = if row.until > at.boot && row.ours { row.since } else { at.boot };
                (until, since, format!("{host}{OURS}"))
            }
            None if row.until > at.boot => (at.boot, row.since, row.by.clone()),
            None => return None,
        };
        if (until, &by) == (row.until, &row.by) {
            return None;
        }
        let name = name.as_str();
        Some(Statement::new(
            &self.write,
            vec![name.into(), early(until), early(since), (&by).into(), name.into()],
        ))
    }
}

/// Returns until when Leasehold blocks this lock, including any lock delay or cooldown, and the owner
/// responsible.
fn taken(line: &Queue) -> Option<(BootTime, &Owner)> {
    let holders = line.members.iter().filter_map(|member| {
        let held = member.held.as_ref()?;
        let LockDelay { delay, at_least } = member.aftermath;
        Some((member.until.after(delay).max(held.since.after(at_least)), &member.owner))
    });
    holders.chain(line.shut.iter().map(|shut| (shut.until, &shut.by))).max_by_key(|(until, _)| *until)
}

impl Beside {
    /// Decodes the response to [`Shedlock::look`], if that query was sent.
    pub(crate) fn read(answer: Option<Vec<Row>>, name: &LockName) -> Result<Option<Self>> {
        let Some(mut row) = answer.into_iter().flatten().next() else { return Ok(None) };
        let (stands, until, since, by) = (row.text()?, row.count()?, row.count()?, row.text()?);
        // With a case-insensitive collation, two Leasehold locks can share one row.
        let ours = by.ends_with(OURS) && stands == name.as_str();
        Ok(Some(Self { until: from_micros(until), since: from_micros(since), by, ours }))
    }

    /// Returns the row's third-party holder, if there is one, as an exclusive queue entry.
    pub(crate) fn stranger(&self, now: BootTime) -> Option<QueueEntry> {
        let Self { until, since, by, ours } = self;
        if *ours || *until <= now {
            return None;
        }
        // Derive an id that is stable while the row is unchanged, so the lock can be released by id.
        let id = [until.as_nanos().to_be_bytes(), since.as_nanos().to_be_bytes()].concat();
        let token = Token::new(since.as_nanos() / 1000).or(Token::new(1))?;
        let owner = Owner { host: by.clone(), program: "ShedLock".to_owned(), ..Owner::default() };
        Some(QueueEntry {
            id: ClaimId::from_bytes(id.try_into().unwrap_or_default()),
            owner,
            share: LockMode::EXCLUSIVE,
            wanted: None,
            reshape: 0,
            turn: QueuePolicy::Any,
            ttl: until.since(*since),
            aftermath: LockDelay::NONE,
            note: Note::NONE,
            place: 0,
            since: *since,
            until: *until,
            renewed: *since,
            held: Some(Held { token, first: token, run: 1, since: *since, renewals: 0, tenure: 1 }),
            anchored: false,
            life: None,
        })
    }
}

impl Loaded {
    /// Puts the ShedLock holder at the front of the queue. Returns whether there is one, since its release
    /// sends no notification.
    pub(crate) fn join(&self, line: &mut Queue, now: BootTime) -> bool {
        let stranger = self.beside.as_ref().and_then(|row| row.stranger(now));
        let there = stranger.is_some();
        line.members.splice(0..0, stranger);
        there
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::statement::Cell;

    const NOW: BootTime = BootTime::from_nanos(1_000_000_000);

    fn row(name: &str, by: &str, micros: i64) -> Beside {
        let text = |text: &str| Cell::Text(text.to_owned());
        let cells = vec![text(name), Cell::Int(micros), Cell::Int(0), text(by)];
        Beside::read(Some(vec![Row::new(cells)]), &LockName::parse("job").unwrap()).unwrap().unwrap()
    }

    #[test]
    fn who_has_the_row_is_a_stranger_unless_it_is_ours_or_over() {
        assert!(row("job", "db-1", 1_000_001).stranger(NOW).is_some());
        assert!(row("job", "db-1", 1_000_000).stranger(NOW).is_none());
        assert!(row("job", "db-1 (leasehold)", 2_000_000).stranger(NOW).is_none());
        assert!(
            row("Job", "db-1 (leasehold)", 2_000_000).stranger(NOW).is_some(),
            "the row belongs to another lock"
        );
    }
}
