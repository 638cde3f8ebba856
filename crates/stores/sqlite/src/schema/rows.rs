//! Loads a queue from its rows, and writes back only what changed.

use std::sync::LazyLock;

use leasehold_core::store_support::row_limits::{MAX_QUEUE_ENTRIES, select_list};
use leasehold_core::{
    BootTime, ClaimId, Held, LockDelay, LockMode, LockName, Note, Owner, Queue, QueueEntry, QueuePolicy,
    StoredCooldown, Token,
};
use rusqlite::{Connection, Params, Row, params};

use crate::error::{Failure, Result};
use crate::schema::columns::columns;
use crate::schema::time::{HostTime, duration, from_sql, nanos, to_sql};

/// The columns of which only the start is read.
const TEXT_COLUMNS: [&str; 6] = ["life", "host", "user", "program", "tag", "note"];

columns!(MEMBER: MemberColumns {
    place, version, id, life, host, user, pid, program, tag, take, limits, turn, ttl, note, since, until,
    renewed, token, first, run, held_since, renewals, tenure, anchored, wants, delay, at_least, reshape,
});
columns!(COOLDOWN: CooldownColumns { version, until, host, user, pid, program, tag, note });

/// The select list for [`push_member`].
pub(super) static MEMBER_COLUMNS: LazyLock<String> =
    LazyLock::new(|| select_list("", MEMBER.sql, &TEXT_COLUMNS));
pub(super) static SELECT_MEMBERS: LazyLock<String> =
    LazyLock::new(|| format!("SELECT {} FROM member WHERE name = ? ORDER BY place", *MEMBER_COLUMNS));
static SELECT_COOLDOWN: LazyLock<String> = LazyLock::new(|| {
    let columns = select_list("", COOLDOWN.sql, &TEXT_COLUMNS);
    format!("SELECT {columns} FROM closure WHERE name = ?")
});

/// Refuses a queue that is too long to be read whole.
fn check_length(queue: &Queue) -> Result<()> {
    Failure::check_limit(queue.members.len(), MAX_QUEUE_ENTRIES, "holders and waiters of one lock")
}

/// Loads a lock's queue, with the tombstone for `id`.
pub(crate) fn load(connection: &Connection, name: &LockName, id: Option<ClaimId>) -> Result<Queue> {
    let mut queue = load_members(connection, &SELECT_MEMBERS, [name.as_str()])?;
    load_cooldown_and_tombstone(connection, name, id, &mut queue)?;
    Ok(queue)
}

/// Loads the holders and waiters that a query selects.
pub(super) fn load_members(connection: &Connection, query: &str, values: impl Params) -> Result<Queue> {
    let mut queue = Queue::default();
    let mut query = connection.prepare_cached(query)?;
    let mut rows = query.query(values)?;
    while let Some(row) = rows.next()? {
        push_member(&mut queue, row)?;
    }
    Ok(queue)
}

pub(super) fn push_member(queue: &mut Queue, row: &Row<'_>) -> Result<()> {
    queue.version = queue.version.max(unsigned(row.get(MEMBER.version)?));
    queue.members.push(decode_entry(row)?);
    check_length(queue)
}

/// Completes a queue. Of its tombstones, which may number 100,000, loads only the one for `id`.
pub(crate) fn load_cooldown_and_tombstone(
    connection: &Connection,
    name: &LockName,
    id: Option<ClaimId>,
    queue: &mut Queue,
) -> Result<()> {
    let mut query = connection.prepare_cached(&SELECT_COOLDOWN)?;
    let mut rows = query.query([name.as_str()])?;
    if let Some(row) = rows.next()? {
        queue.version = queue.version.max(unsigned(row.get(COOLDOWN.version)?));
        let by = Owner {
            host: row.get(COOLDOWN.host)?,
            user: row.get(COOLDOWN.user)?,
            pid: row.get(COOLDOWN.pid)?,
            program: row.get(COOLDOWN.program)?,
            tag: row.get(COOLDOWN.tag)?,
        };
        let note = note(row, COOLDOWN.note)?;
        queue.cooldown = Some(StoredCooldown { until: from_sql(row.get(COOLDOWN.until)?), by, note });
    }
    if let Some(id) = id {
        let mut query = connection.prepare_cached("SELECT until FROM tombstone WHERE id = ? AND name = ?")?;
        let mut rows = query.query(params![id.to_bytes(), name.as_str()])?;
        if let Some(row) = rows.next()? {
            queue.tombstones.insert(id, from_sql(row.get(0)?));
        }
    }
    Ok(())
}

fn decode_entry(row: &Row<'_>) -> Result<QueueEntry> {
    let token: Option<i64> = row.get(MEMBER.token)?;
    let held = match token {
        None => None,
        Some(number) => Some(Held {
            token: decode_token(number)?,
            first: decode_token(row.get(MEMBER.first)?)?,
            tokens: row.get(MEMBER.run)?,
            since: from_sql(row.get(MEMBER.held_since)?),
            renewals: row.get(MEMBER.renewals)?,
            tenure: row.get(MEMBER.tenure)?,
        }),
    };
    let life: Option<String> = row.get(MEMBER.life)?;
    let limits = row.get(MEMBER.limits)?;
    let share = |take| LockMode::from_parts(take, limits).map_err(|_| damaged("lock mode"));
    let turn: i64 = row.get(MEMBER.turn)?;
    Ok(QueueEntry {
        id: ClaimId::from_bytes(row.get(MEMBER.id)?),
        owner: Owner {
            host: row.get(MEMBER.host)?,
            user: row.get(MEMBER.user)?,
            pid: row.get(MEMBER.pid)?,
            program: row.get(MEMBER.program)?,
            tag: row.get(MEMBER.tag)?,
        },
        lock_mode: share(row.get(MEMBER.take)?)?,
        upgrade_to: row.get::<_, Option<u32>>(MEMBER.wants)?.map(share).transpose()?,
        mode_sequence: row.get(MEMBER.reshape)?,
        queue_policy: decode_policy(turn)?,
        ttl: duration(row.get(MEMBER.ttl)?),
        lock_delay: LockDelay {
            delay: duration(row.get(MEMBER.delay)?),
            at_least: duration(row.get(MEMBER.at_least)?),
        },
        note: note(row, MEMBER.note)?,
        position: unsigned(row.get(MEMBER.place)?),
        since: from_sql(row.get(MEMBER.since)?),
        until: from_sql(row.get(MEMBER.until)?),
        renewed: from_sql(row.get(MEMBER.renewed)?),
        held,
        anchored: row.get(MEMBER.anchored)?,
        liveness_id: life.map(Into::into),
    })
}

fn note(row: &Row<'_>, column: usize) -> Result<Note> {
    let text = row.get_ref(column)?.as_str().map_err(|_| damaged("note"))?;
    Note::parse(text).map_err(|_| damaged("note"))
}

fn decode_token(number: i64) -> Result<Token> {
    u64::try_from(number).ok().and_then(Token::new).ok_or_else(|| damaged("token"))
}

/// Returns the stored code of a queue policy. These codes must never be reassigned.
const fn encode_policy(turn: QueuePolicy) -> i64 {
    match turn {
        QueuePolicy::Now => 0,
        QueuePolicy::Any => 1,
        QueuePolicy::Fifo => 2,
    }
}

fn decode_policy(number: i64) -> Result<QueuePolicy> {
    let turns = [QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Fifo];
    turns.into_iter().find(|turn| encode_policy(*turn) == number).ok_or_else(|| damaged("queue policy"))
}

fn damaged(what: &str) -> Failure {
    Failure::damaged(format!("the file contains an invalid {what}"))
}

pub(crate) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// Writes the difference between `before` and `after`.
pub(crate) fn save(
    connection: &Connection,
    name: &LockName,
    before: &Queue,
    after: &Queue,
    time: &HostTime,
) -> Result<()> {
    check_length(after)?;
    let Queue { members, cooldown, tombstones, version } = after;
    let version = to_sql(*version);
    // At least one row must store the queue's new version.
    let mut version_stored = after.version == before.version;
    // Queues may be long and are sorted by position, so use binary search.
    let same = |queue: &[QueueEntry], wanted: &QueueEntry| -> Option<usize> {
        let found = queue.binary_search_by_key(&wanted.position, |entry| entry.position).ok()?;
        is_same(&queue[found], wanted).then_some(found)
    };
    for removed in before.members.iter().filter(|old| same(members, old).is_none()) {
        let mut delete = connection.prepare_cached("DELETE FROM member WHERE name = ? AND place = ?")?;
        delete.execute(params![name.as_str(), to_sql(removed.position)])?;
    }
    for entry in members {
        match same(&before.members, entry).map(|index| &before.members[index]) {
            None => insert(connection, name, version, entry, time)?,
            Some(old) if old != entry => update(connection, name, version, entry, time)?,
            Some(_) => continue,
        }
        version_stored = true;
    }
    for (id, until) in tombstones.iter().filter(|(id, until)| before.tombstones.until(*id) != Some(*until)) {
        insert_tombstone(connection, name, id, until)?;
    }
    if *cooldown != before.cooldown {
        match cooldown {
            None => {
                connection.prepare_cached("DELETE FROM closure WHERE name = ?")?.execute([name.as_str()])?;
            }
            Some(cooldown) => {
                insert_cooldown(connection, name, version, cooldown, time)?;
                version_stored = true;
            }
        }
    }
    if !version_stored {
        let mut store_version =
            connection.prepare_cached("UPDATE member SET version = ? WHERE name = ? AND place = ?")?;
        if let Some(first) = members.first() {
            store_version.execute(params![version, name.as_str(), to_sql(first.position)])?;
        } else if cooldown.is_some() {
            let mut store_version =
                connection.prepare_cached("UPDATE closure SET version = ? WHERE name = ?")?;
            store_version.execute(params![version, name.as_str()])?;
        }
        // An empty queue stores no version. Readers substitute a value that differs from earlier ones.
    }
    Ok(())
}

/// Returns whether both entries belong to the same row. A claim that expired and rejoined the queue keeps its
/// id but gets a new row.
fn is_same(old: &QueueEntry, new: &QueueEntry) -> bool {
    let QueueEntry {
        id,
        owner,
        lock_mode: _,
        upgrade_to: _,
        mode_sequence: _,
        queue_policy,
        ttl,
        lock_delay: _,
        position,
        since,
        note: _,
        until: _,
        renewed: _,
        held: _,
        anchored: _,
        liveness_id: _,
    } = old;
    let position = (*id, *position, *since) == (new.id, new.position, new.since);
    position && *owner == new.owner && (*queue_policy, *ttl) == (new.queue_policy, new.ttl)
}

fn insert(
    connection: &Connection,
    name: &LockName,
    version: i64,
    entry: &QueueEntry,
    time: &HostTime,
) -> Result<()> {
    let QueueEntry {
        id,
        owner,
        lock_mode,
        upgrade_to,
        mode_sequence,
        queue_policy,
        ttl,
        lock_delay,
        note,
        position,
        since,
        until,
        renewed,
        held,
        anchored,
        liveness_id,
    } = entry;
    let LockDelay { delay, at_least } = lock_delay;
    let Owner { host, user, pid, program, tag } = owner;
    let held = HeldColumns::of(held.as_ref());
    let mut insert = connection.prepare_cached(
        "INSERT INTO member (name, place, version, id, life, host, user, pid, program, tag, take, limits, turn,
                             ttl, note, since, until, renewed, token, first, run, held_since, renewals, tenure,
                             anchored, wants, reshape, delay, at_least, wall)
         VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    )?;
    insert.execute(params![
        name.as_str(),
        to_sql(*position),
        version,
        id.to_bytes(),
        liveness_id.as_deref(),
        host,
        user,
        pid,
        program,
        tag,
        lock_mode.take(),
        lock_mode.of(),
        encode_policy(*queue_policy),
        nanos(*ttl),
        note.text().unwrap_or(""),
        encode_time(*since),
        encode_time(*until),
        encode_time(*renewed),
        held.token,
        held.first,
        held.run,
        held.since,
        held.renewals,
        held.tenure,
        anchored,
        upgrade_to.map(LockMode::take),
        mode_sequence,
        nanos(*delay),
        nanos(*at_least),
        wall_at(time, *renewed),
    ])?;
    Ok(())
}

fn update(
    connection: &Connection,
    name: &LockName,
    version: i64,
    entry: &QueueEntry,
    time: &HostTime,
) -> Result<()> {
    // The id, owner, queue policy, TTL, lock delay, position and creation time of an entry never change.
    let QueueEntry {
        id: _,
        owner: _,
        lock_mode,
        upgrade_to,
        mode_sequence,
        queue_policy: _,
        ttl: _,
        lock_delay: _,
        note,
        position,
        since: _,
        until,
        renewed,
        held,
        anchored: _,
        liveness_id,
    } = entry;
    let held = HeldColumns::of(held.as_ref());
    let mut update = connection.prepare_cached(
        "UPDATE member SET version = ?, life = ?, take = ?, wants = ?, reshape = ?, note = ?, until = ?, renewed = ?,
                           wall = ?, token = ?, first = ?, run = ?, held_since = ?, renewals = ?, tenure = ?
         WHERE name = ? AND place = ?",
    )?;
    update.execute(params![
        version,
        liveness_id.as_deref(),
        lock_mode.take(),
        upgrade_to.map(LockMode::take),
        mode_sequence,
        note.text().unwrap_or(""),
        encode_time(*until),
        encode_time(*renewed),
        wall_at(time, *renewed),
        held.token,
        held.first,
        held.run,
        held.since,
        held.renewals,
        held.tenure,
        name.as_str(),
        to_sql(*position),
    ])?;
    Ok(())
}

/// The columns that describe a held lease. All are null for a waiter.
#[derive(Default)]
struct HeldColumns {
    token: Option<i64>,
    first: Option<i64>,
    run: Option<u32>,
    since: Option<i64>,
    renewals: Option<u32>,
    tenure: Option<u32>,
}

impl HeldColumns {
    fn of(held: Option<&Held>) -> Self {
        let Some(Held { token, first, tokens, since, renewals, tenure }) = held else {
            return Self::default();
        };
        Self {
            token: Some(token.as_i64()),
            first: Some(first.as_i64()),
            run: Some(*tokens),
            since: Some(encode_time(*since)),
            renewals: Some(*renewals),
            tenure: Some(*tenure),
        }
    }
}

fn insert_tombstone(connection: &Connection, name: &LockName, id: ClaimId, until: BootTime) -> Result<()> {
    let mut insert = connection.prepare_cached(
        "INSERT INTO tombstone (id, name, until) VALUES (?, ?, ?)
         ON CONFLICT DO UPDATE SET until = max(until, excluded.until)",
    )?;
    insert.execute(params![id.to_bytes(), name.as_str(), encode_time(until)])?;
    Ok(())
}

fn insert_cooldown(
    connection: &Connection,
    name: &LockName,
    version: i64,
    shut: &StoredCooldown,
    time: &HostTime,
) -> Result<()> {
    let StoredCooldown { until, by, note } = shut;
    let Owner { host, user, pid, program, tag } = by;
    let lasting = until.since(time.now());
    let mut insert = connection.prepare_cached(
        "INSERT OR REPLACE INTO closure (name, version, until, until_wall, lasting, host, user, pid, program,
                                         tag, note)
         VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    )?;
    insert.execute(params![
        name.as_str(),
        version,
        encode_time(*until),
        wall_after(time, lasting),
        nanos(lasting),
        host,
        user,
        pid,
        program,
        tag,
        note.text().unwrap_or(""),
    ])?;
    Ok(())
}

/// Returns the wall-clock time `lasting` from now, in microseconds, for data that must survive a reboot.
pub(crate) fn wall_after(time: &HostTime, lasting: std::time::Duration) -> i64 {
    let micros = u64::try_from(lasting.as_micros()).unwrap_or(u64::MAX);
    to_sql(time.wall_micros().saturating_add(micros))
}

/// Converts a past boot-clock time to wall-clock microseconds.
fn wall_at(time: &HostTime, at: BootTime) -> i64 {
    let ago = u64::try_from(time.now().since(at).as_micros()).unwrap_or(u64::MAX);
    to_sql(time.wall_micros().saturating_sub(ago))
}

fn encode_time(at: BootTime) -> i64 {
    to_sql(at.as_nanos())
}

/// Parses a stored lock name.
pub(crate) fn parse_name(text: &str) -> Result<LockName> {
    LockName::parse(text).map_err(|error| Failure::damaged(error.to_string()))
}

/// Returns whether the queue has no rows, and so no stored version.
pub(crate) fn has_no_rows(queue: &Queue) -> bool {
    queue.members.is_empty() && queue.cooldown.is_none()
}
