//! Statements that decide the most common requests on the server, in one round trip.

use std::sync::Arc;

use leasehold_core::store_support::row_limits::MAX_QUEUE_ENTRIES;
use leasehold_core::{
    Claim, ClaimId, LONG_WAIT, LockMode, LockName, Marker, TOMBSTONE_TTL, Token, WAITER_TTL,
};

use crate::schema::arrays::{ArrayQuery, Part, Step, arrays};
use crate::schema::dialect::Dialect;
use crate::schema::rows::{encode_policy, micros, number};
use crate::schema::statement::{Statement, Value};

/// The index of the statement in a transaction that [locks the row first](ShortcutQueries::behind_row_lock).
pub(crate) const BEHIND_ROW_LOCK: usize = 2;

/// How many milliseconds a shared claim waits for its lock's row. The server goes on even if the client has given up.
const CLAIM_ROW_WAIT: u64 = 1000;
/// The same for a release, which waits as long as a full transaction.
const RELEASE_ROW_WAIT: u64 = 3000;

/// The condition in a grant that there is no marker, for each syntax. Its parameters are the marker's kind and key.
const UNMARKED: &str = "(SELECT made FROM {t}mark
                         WHERE kind = $20 AND name = w.name AND mark_key = $21 AND until_at > clock.now) IS NULL";
const SINGLE_UNMARKED: &str = "NOT EXISTS (SELECT 1 FROM {t}mark m
                                           WHERE m.kind = ? AND m.name = w.name AND m.mark_key = ? AND m.until_at > began)";

/// The SQL of the shortcuts, in PostgreSQL's syntax. Each does what the queue state machine would, or nothing. Each
/// checks under the lock's row lock that its snapshot is still good enough. `$1` is the listener id.
#[derive(Debug, Clone, Copy)]
pub struct Shortcuts {
    /// Grants claims on empty queues. `{unmarked}` is a further condition on each claim `w`.
    pub grant: &'static str,
    /// Releases leases, with a tombstone for each that asks for one, and notifies the waiters whose turn has come.
    pub release: &'static str,
    /// Queues an exclusive claim.
    pub join: &'static str,
    /// Grants the lock to its first waiter, for the full TTL.
    pub take_turn: &'static str,
    /// Locks the rows of the locks `$1` for the next two statements. `{skip_locked}` is empty if it may wait for them, for
    /// `$2` milliseconds.
    pub lock_shared: &'static str,
    /// Grants claims beside other holders.
    pub grant_shared: &'static str,
    /// Releases leases that nobody waits for.
    pub release_shared: &'static str,
    /// Begins a transaction.
    pub begin: &'static str,
    /// Waits for the row of the lock `$1`, so that the queue cannot change under the next statement.
    pub lock: &'static str,
    /// What `{durable}` expands to: expressions that make the commit wait for the disk.
    pub durable: &'static str,
}

/// The SQL of the shortcuts for a database that cannot chain writes in one statement. The statements run in one
/// transaction, behind the lock's row lock. All but the first of each kind take effect only if the previous one has.
#[derive(Debug, Clone, Copy)]
pub struct SingleShortcuts {
    /// Inserts a lease into an empty queue. Parameters, and `{unmarked}` after them: as in [`Shortcuts::grant`].
    pub insert_lease: &'static str,
    /// Updates the lock's row for that lease. Parameters: the name and the id.
    pub note_grant: &'static str,
    /// Selects the lease's name and token. Parameters: the name and the id.
    pub granted: &'static str,
    /// Updates the lock's row if it is a waiter's turn. Parameters: the number of tokens, the name, the highest token
    /// seen, the claim's deadline, the id and the name.
    pub note_turn: &'static str,
    /// Grants that waiter the lock. Parameters: the name, the TTL, the number of tokens, the listener id, the name and
    /// the id.
    pub take_turn: &'static str,
    /// Updates the lock's row if a release need notify nobody. Parameters: the name, the id and the name.
    pub note_release: &'static str,
    /// Parameters: the name and the id.
    pub delete_lease: &'static str,
    /// Parameters: the name and the id.
    pub insert_tombstone: &'static str,
    /// Selects the name, and the id of the queue's first entry. Parameters: the name, twice.
    pub released: &'static str,
}

/// The [`SingleShortcuts`], expanded for one client.
#[derive(Debug)]
pub(crate) struct SingleQueries {
    grant: [Arc<str>; 3],
    insert_unless_marked: Arc<str>,
    take_turn: [Arc<str>; 3],
    release: [Arc<str>; 4],
    listener_id: Value,
}

impl SingleQueries {
    pub(crate) fn new(
        sql: &SingleShortcuts,
        dialect: &Dialect,
        tables: &str,
        listener_id: Option<&str>,
    ) -> Self {
        let expand = |text: &str| expand(text, dialect, tables);
        Self {
            insert_unless_marked: expand(&sql.insert_lease.replace("{unmarked}", SINGLE_UNMARKED)),
            grant: [sql.insert_lease, sql.note_grant, sql.granted].map(expand),
            take_turn: [sql.note_turn, sql.take_turn, sql.granted].map(expand),
            release: [sql.note_release, sql.delete_lease, sql.insert_tombstone, sql.released].map(expand),
            listener_id: listener_id.into(),
        }
    }

    pub(crate) fn grant(&self, claim: &Claim) -> Vec<Statement> {
        let [insert, note, granted] = &self.grant;
        let lease = lease_values(&claim.name, claim.id);
        vec![
            Statement::new(
                insert,
                [self.listener_id.clone()].into_iter().chain(claim_values(claim)).collect(),
            ),
            Statement::new(note, lease.to_vec()),
            Statement::new(granted, lease.to_vec()),
        ]
    }

    pub(crate) fn grant_unless_marked(&self, claim: &Claim, marker: &Marker) -> Vec<Statement> {
        let mut grant = self.grant(claim);
        grant[0].text = self.insert_unless_marked.clone();
        grant[0].values.extend(marker_values(marker));
        grant
    }

    pub(crate) fn take_turn(&self, claim: &Claim) -> Vec<Statement> {
        let [note, take, granted] = &self.take_turn;
        let [name, id, ttl, tokens, seen, not_after] = turn_values(claim);
        vec![
            Statement::new(
                note,
                vec![tokens.clone(), name.clone(), seen, not_after, id.clone(), name.clone()],
            ),
            Statement::new(
                take,
                vec![name.clone(), ttl, tokens, self.listener_id.clone(), name.clone(), id.clone()],
            ),
            Statement::new(granted, vec![name, id]),
        ]
    }

    pub(crate) fn release(&self, name: &LockName, id: ClaimId, needs_tombstone: bool) -> Vec<Statement> {
        let [note, delete, tombstone, released] = &self.release;
        let lease = lease_values(name, id);
        let mut all = vec![
            Statement::new(note, [&lease[..], &[name.as_str().into()]].concat()),
            Statement::new(delete, lease.to_vec()),
        ];
        all.extend(needs_tombstone.then(|| Statement::new(tombstone, lease.to_vec())));
        all.push(Statement::new(released, vec![name.as_str().into(); 2]));
        all
    }
}

fn expand(text: &str, dialect: &Dialect, tables: &str) -> Arc<str> {
    let words = [
        ("{unmarked}", "true".to_owned()),
        ("{later}", dialect.upsert_tombstone.to_owned()),
        ("{exclusive}", LockMode::EXCLUSIVE.take().to_string()),
        ("{waiter_ttl}", WAITER_TTL.as_micros().to_string()),
        ("{long_wait}", LONG_WAIT.as_micros().to_string()),
        ("{tombstone_ttl}", TOMBSTONE_TTL.as_micros().to_string()),
    ];
    let text = words.iter().fold(text.to_owned(), |text, (word, value)| text.replace(word, value));
    dialect.expand(&text, tables).into()
}

/// The [`Shortcuts`], expanded for one client.
#[derive(Debug)]
pub(crate) struct ShortcutQueries {
    grant: Arc<str>,
    grant_unless_marked: Arc<str>,
    release: Arc<ArrayQuery>,
    join: Arc<str>,
    take_turn: Arc<str>,
    lock_shared: Arc<str>,
    lock_free_shared: Arc<str>,
    grant_shared: Arc<str>,
    release_shared: Arc<str>,
    begin: Arc<str>,
    lock: Arc<str>,
    commit: Arc<str>,
    listener_id: Value,
}

impl ShortcutQueries {
    pub(crate) fn new(sql: &Shortcuts, dialect: &Dialect, tables: &str, listener_id: Option<&str>) -> Self {
        let expand = |text: &str| expand(&text.replace("{durable}", sql.durable), dialect, tables);
        Self {
            grant: expand(sql.grant),
            grant_unless_marked: expand(&sql.grant.replace("{unmarked}", UNMARKED)),
            release: Arc::new(ArrayQuery {
                step: Step::Release,
                text: expand(sql.release),
                first: Some(listener_id.into()),
            }),
            join: expand(sql.join),
            take_turn: expand(sql.take_turn),
            lock_shared: expand(&sql.lock_shared.replace("{skip_locked}", "")),
            lock_free_shared: expand(&sql.lock_shared.replace("{skip_locked}", dialect.skip_locked)),
            grant_shared: expand(sql.grant_shared),
            release_shared: expand(sql.release_shared),
            begin: expand(sql.begin),
            lock: expand(sql.lock),
            commit: "COMMIT".into(),
            listener_id: listener_id.into(),
        }
    }

    pub(crate) fn grant<'a>(&self, claims: impl Iterator<Item = &'a Claim>) -> Statement {
        self.statement(&self.grant, arrays(claims.map(claim_values)))
    }

    /// The marker of each claim has the kind and key of `marker`.
    pub(crate) fn grant_unless_marked<'a>(
        &self,
        claims: impl Iterator<Item = &'a Claim>,
        marker: &Marker,
    ) -> Statement {
        let values = arrays(claims.map(claim_values)).into_iter().chain(marker_values(marker));
        self.statement(&self.grant_unless_marked, values)
    }

    /// Each lease comes with whether it needs a tombstone.
    pub(crate) fn release<'a>(
        &self,
        leases: impl Iterator<Item = (&'a LockName, ClaimId, bool)>,
    ) -> Statement {
        self.release
            .statement(leases.map(|(name, id, needs_tombstone)| release_values(name, id, needs_tombstone)))
    }

    /// Returns the release of one lease, which shares its statement with the others of a batch.
    pub(crate) fn release_item(&self, name: &LockName, id: ClaimId, needs_tombstone: bool) -> Part {
        self.release.item(release_values(name, id, needs_tombstone).into())
    }

    pub(crate) fn join(&self, claim: &Claim) -> [Statement; 4] {
        let values = claim_values(claim).into_iter().chain([max_entries()]);
        self.behind_row_lock(self.lock(&claim.name), self.statement(&self.join, values))
    }

    pub(crate) fn take_turn(&self, claim: &Claim) -> [Statement; 4] {
        let values = turn_values(claim).into_iter().chain([max_entries()]);
        self.behind_row_lock(self.lock(&claim.name), self.statement(&self.take_turn, values))
    }

    pub(crate) fn grant_shared(&self, claims: &[&Claim]) -> [Statement; 4] {
        let lock = self.lock_shared(claims.iter().map(|claim| &claim.name), CLAIM_ROW_WAIT);
        let values = arrays(claims.iter().copied().map(claim_values)).into_iter().chain([max_entries()]);
        self.behind_row_lock(lock, self.statement(&self.grant_shared, values))
    }

    /// Each lease comes with whether it needs a tombstone.
    pub(crate) fn release_shared(&self, leases: &[(&LockName, ClaimId, bool)]) -> [Statement; 4] {
        let lock = self.lock_shared(leases.iter().map(|(name, _, _)| *name), RELEASE_ROW_WAIT);
        let rows =
            leases.iter().map(|&(name, id, needs_tombstone)| release_values(name, id, needs_tombstone));
        let values = arrays(rows).into_iter().chain([max_entries()]);
        self.behind_row_lock(lock, self.statement(&self.release_shared, values))
    }

    fn lock(&self, name: &LockName) -> Statement {
        Statement::new(&self.lock, vec![name.as_str().into()])
    }

    /// Waits for the row only if there is one name, so that no lock delays another.
    fn lock_shared<'a>(&self, names: impl ExactSizeIterator<Item = &'a LockName>, millis: u64) -> Statement {
        let text = if names.len() == 1 { &self.lock_shared } else { &self.lock_free_shared };
        let mut values = arrays(names.map(|name| [Value::from(name.as_str())]));
        values.push(number(millis));
        Statement::new(text, values)
    }

    fn statement(&self, text: &Arc<str>, values: impl IntoIterator<Item = Value>) -> Statement {
        Statement::new(text, [self.listener_id.clone()].into_iter().chain(values).collect())
    }

    /// Returns a transaction that runs `statement` with a snapshot that is newer than the row locks of `lock`.
    fn behind_row_lock(&self, lock: Statement, statement: Statement) -> [Statement; 4] {
        [Statement::new(&self.begin, Vec::new()), lock, statement, Statement::new(&self.commit, Vec::new())]
    }
}

/// Returns the limit of a queue's scan. As a parameter, it makes a prepared plan use a plain index scan, which marks
/// the index entries of earlier holders as dead. A bitmap scan would visit them all until the next vacuum.
fn max_entries() -> Value {
    number(MAX_QUEUE_ENTRIES as u64)
}

fn marker_values(marker: &Marker) -> [Value; 2] {
    [marker.kind.as_str().into(), (&marker.key).into()]
}

fn lease_values(name: &LockName, id: ClaimId) -> [Value; 2] {
    [name.as_str().into(), id.to_bytes().into()]
}

fn release_values(name: &LockName, id: ClaimId, needs_tombstone: bool) -> [Value; 3] {
    let [name, id] = lease_values(name, id);
    [name, id, i64::from(needs_tombstone).into()]
}

/// Returns the name, the id, the TTL, the number of tokens, the highest token seen and the deadline.
fn turn_values(claim: &Claim) -> [Value; 6] {
    let [name, id, .., ttl, _delay, _at_least, _note, tokens, seen, not_after] = claim_values(claim);
    [name, id, ttl, tokens, seen, not_after]
}

/// Returns the parameters `$2` to `$19`.
fn claim_values(claim: &Claim) -> [Value; 18] {
    let Claim {
        name,
        id,
        owner,
        lock_mode,
        mode_sequence,
        queue_policy,
        ttl,
        note,
        lock_delay,
        tokens,
        seen,
        not_after,
        ..
    } = claim;
    [
        name.as_str().into(),
        id.to_bytes().into(),
        (&owner.host).into(),
        (&owner.user).into(),
        owner.pid.into(),
        (&owner.program).into(),
        (&owner.tag).into(),
        lock_mode.take().into(),
        lock_mode.of().into(),
        (*mode_sequence).into(),
        encode_policy(*queue_policy).into(),
        micros(*ttl),
        micros(lock_delay.delay),
        micros(lock_delay.at_least),
        note.text().unwrap_or("").into(),
        (*tokens).max(1).into(),
        seen.map_or(0, Token::as_i64).into(),
        number(not_after.map_or(u64::MAX, |last| last.as_micros())),
    ]
}
