//! Converts between a lock's queue and its rows.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use leasehold_core::store_support::row_limits::MAX_QUEUE_ENTRIES;
use leasehold_core::{
    BootTime, ClaimId, Held, LockDelay, LockMode, LockName, Moment, Note, Owner, Queue, QueueEntry,
    QueuePolicy, ServerTime, StoredCooldown, Token,
};

use crate::error::{Failure, Result};
use crate::schema::queries::Queries;
use crate::schema::shedlock::ShedlockRow;
use crate::schema::statement::{Row, Statement, Value};

/// The stored state of one lock.
#[derive(Debug, Clone)]
pub(crate) struct Loaded {
    /// The leases whose rows another transaction has locked, if that was asked for.
    pub(crate) pinned: Vec<ClaimId>,
    pub(crate) queue: Queue,
    /// The last token issued for this lock.
    pub(crate) last: u64,
    /// When the lock's row was last written, by the server's clock. `None` if it has no row.
    pub(crate) written: Option<BootTime>,
    /// The server's time of the read.
    pub(crate) at: Moment,
    /// The lock's row in ShedLock's table, if that is shared.
    pub(crate) shedlock_row: Option<ShedlockRow>,
}

impl Loaded {
    /// Returns the queue, adjusted for any backward step of the server's clock since it was written.
    pub(crate) fn clock_adjusted(&self, now: BootTime) -> Queue {
        let mut queue = self.queue.clone();
        if !leasehold_core::fault!("sql_ignores_clock_step") {
            queue.rewind(&mut self.written.unwrap_or_default(), now);
        }
        queue
    }

    /// Like `clock_adjusted`, but without expired entries and with any ShedLock holder added.
    pub(crate) fn swept(&self) -> Queue {
        let now = self.at.boot;
        let mut queue = self.clock_adjusted(now);
        queue.sweep(now, |_| false);
        self.add_foreign_holder(&mut queue, now);
        queue
    }

    /// Sorts on the client, because `ORDER BY` may make the server use an on-disk temporary table.
    fn sort_entries(&mut self) {
        self.queue.members.sort_unstable_by_key(|entry| entry.position);
    }
}

/// Returns the query that reads a queue without locking it. It omits tombstones.
pub(crate) fn read_statement(queries: &Queries, name: &LockName) -> Statement {
    Statement::new(&queries.read_queue, vec![name.as_str().into(), name.as_str().into()])
}

/// Like [`read_statement`], for only the entries from the first of these places to the second.
pub(crate) fn read_places_statement(queries: &Queries, name: &LockName, places: [u64; 2]) -> Statement {
    let mut values = vec![name.as_str().into(); 2];
    values.extend(places.map(number));
    Statement::new(&queries.read_places, values)
}

/// Decodes the response to [`read_statement`].
pub(crate) fn load(rows: Vec<Row>) -> Result<Loaded> {
    let mut loaded = None;
    for mut row in rows {
        let at = decode_now(&mut row)?;
        let head = decode_lock_row(&mut row, at)?;
        let loaded = loaded.get_or_insert(head);
        if let Some(place) = row.maybe_int()? {
            loaded.queue.members.push(decode_entry(&mut row, unsigned(place))?);
        }
    }
    let mut loaded = loaded.ok_or_else(|| Failure::invalid_data("the query returned no rows"))?;
    check_length(&loaded.queue)?;
    loaded.sort_entries();
    Ok(loaded)
}

/// Decodes the responses for [locked rows](Queries::lock_rows): the lock rows, the claims with the server's time,
/// and the relevant tombstones. Returns the queues in the order of `names`, with `None` for a lock that has
/// no row.
pub(crate) fn load_locked(
    names: &[&LockName],
    lock_rows: Vec<Row>,
    claims: Vec<Row>,
    tombstones: Vec<Row>,
) -> Result<Vec<Option<Loaded>>> {
    let indexes: HashMap<&str, usize> =
        names.iter().enumerate().map(|(index, name)| (name.as_str(), index)).collect();
    let place =
        |row: &mut Row| Ok::<_, Failure>(row.maybe_text()?.and_then(|name| indexes.get(&*name).copied()));
    let mut queues: Vec<Option<Loaded>> = names.iter().map(|_| None).collect();
    let at = claims.first().cloned().ok_or_else(|| Failure::invalid_data("the server time is missing"));
    let at = at.and_then(|mut row| decode_now(&mut row))?;
    for mut row in lock_rows {
        if let Some(index) = place(&mut row)? {
            queues[index] = Some(decode_lock_row(&mut row, at)?);
        }
    }
    for mut row in claims {
        decode_now(&mut row)?;
        if let Some(loaded) = place(&mut row)?.and_then(|index| queues[index].as_mut()) {
            let place = row.count()?;
            loaded.queue.members.push(decode_entry(&mut row, place)?);
        }
    }
    for mut row in tombstones {
        if let Some(loaded) = place(&mut row)?.and_then(|index| queues[index].as_mut()) {
            loaded.queue.tombstones.insert(ClaimId::from_bytes(row.id()?), decode_time(&mut row)?);
        }
    }
    for loaded in queues.iter_mut().flatten() {
        check_length(&loaded.queue)?;
        loaded.sort_entries();
    }
    Ok(queues)
}

/// Drops each queue in which another transaction has locked a claim row. `free` lists the claim rows that are
/// not locked. A holder that checks its lease inside its own transaction keeps that row locked until it
/// commits.
pub(crate) fn drop_contended(
    names: &[&LockName],
    queues: &mut [Option<Loaded>],
    free: Vec<Row>,
) -> Result<()> {
    let mut rows: HashMap<String, usize> = HashMap::new();
    for mut row in free {
        *rows.entry(row.text()?).or_default() += 1;
    }
    for (name, queue) in names.iter().zip(queues) {
        let free = rows.get(name.as_str()).copied().unwrap_or(0);
        if queue.as_ref().is_some_and(|loaded| loaded.queue.members.len() != free) {
            *queue = None;
        }
    }
    Ok(())
}

/// Marks the leases that are not among the `free` rows as pinned.
pub(crate) fn mark_pinned(names: &[&LockName], queues: &mut [Option<Loaded>], free: Vec<Row>) -> Result<()> {
    let free = free.into_iter().map(|mut row| Ok((row.text()?, row.count()?)));
    let free: HashSet<(String, u64)> = free.collect::<Result<_>>()?;
    for (name, loaded) in names.iter().zip(queues) {
        let Some(Loaded { queue, pinned, .. }) = loaded else { continue };
        let leases = queue.members.iter().filter(|entry| entry.held.is_some());
        pinned.extend(leases.filter(|it| !free.contains(&(name.to_string(), it.position))).map(|it| it.id));
    }
    Ok(())
}

/// Refuses a queue that is too long to be read whole.
pub(crate) fn check_length(queue: &Queue) -> Result<()> {
    Failure::check_limit(queue.members.len(), MAX_QUEUE_ENTRIES, "holders and waiters of one lock")
}

fn decode_now(row: &mut Row) -> Result<Moment> {
    let now: u64 = row.count()?;
    Ok(Moment { boot: from_micros(now), wall: ServerTime::from_micros(now) })
}

/// Decodes a lock's own row.
fn decode_lock_row(row: &mut Row, at: Moment) -> Result<Loaded> {
    let version = row.maybe_int()?;
    let last = row.maybe_int()?;
    let used = row.maybe_int()?;
    let queue =
        Queue { version: version.map_or(0, unsigned), cooldown: decode_cooldown(row)?, ..Queue::default() };
    let written = used.map(unsigned).map(from_micros);
    Ok(Loaded { queue, last: last.map_or(0, unsigned), written, at, shedlock_row: None, pinned: Vec::new() })
}

fn decode_cooldown(row: &mut Row) -> Result<Option<StoredCooldown>> {
    let _made = row.maybe_int()?;
    let until = row.maybe_int()?;
    let by = (row.maybe_text()?, row.maybe_text()?, row.maybe_int()?, row.maybe_text()?, row.maybe_text()?);
    let note = row.maybe_text()?;
    let (Some(until), (Some(host), Some(user), Some(pid), Some(program), Some(tag)), Some(note)) =
        (until, by, note)
    else {
        return Ok(None);
    };
    let pid = u32::try_from(pid).map_err(|_| Failure::invalid_data("invalid process id"))?;
    let by = Owner { host, user, pid, program, tag };
    Ok(Some(StoredCooldown { until: from_micros(unsigned(until)), by, note: decode_note(&note)? }))
}

pub(crate) fn decode_entry(row: &mut Row, position: u64) -> Result<QueueEntry> {
    let id = ClaimId::from_bytes(row.id()?);
    let liveness_id = row.maybe_text()?.map(Into::into);
    let owner = Owner {
        host: row.text()?,
        user: row.text()?,
        pid: row.count()?,
        program: row.text()?,
        tag: row.text()?,
    };
    let take = row.count()?;
    let whole = row.count()?;
    let decode_mode =
        |take| LockMode::from_parts(take, whole).map_err(|_| Failure::invalid_data("invalid lock mode"));
    let wants = row.maybe_int()?;
    let wants = wants
        .map(|wants| u32::try_from(wants).map_err(|_| Failure::invalid_data("invalid lock mode")))
        .transpose()?;
    let mode_sequence = row.count()?;
    let queue_policy = decode_policy(&row.text()?)?;
    let ttl = decode_duration(row)?;
    let delay = decode_duration(row)?;
    let at_least = decode_duration(row)?;
    let note = decode_note(&row.text()?)?;
    let since = decode_time(row)?;
    let until = decode_time(row)?;
    let renewed = decode_time(row)?;
    let held = match row.maybe_int()? {
        // Versions 0.1.1 and 0.1.2 store a waiter's offer to accept a direct grant in the columns that follow.
        None => None,
        Some(token) => Some(Held {
            token: decode_token(token)?,
            first: decode_token(row.int()?)?,
            tokens: row.count()?,
            since: decode_time(row)?,
            renewals: row.count()?,
            tenure: row.count()?,
        }),
    };
    let lock_mode = decode_mode(take)?;
    let upgrade_to = wants.map(decode_mode).transpose()?;
    let lock_delay = LockDelay { delay, at_least };
    Ok(QueueEntry {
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
        // A database server cannot see whether a process is alive, so leases end only by their TTL.
        anchored: false,
        liveness_id,
    })
}

fn decode_note(text: &str) -> Result<Note> {
    Note::parse(text).map_err(|_| Failure::invalid_data("invalid note"))
}

pub(crate) fn decode_token(number: i64) -> Result<Token> {
    Token::new(unsigned(number)).ok_or_else(|| Failure::invalid_data("invalid token"))
}

fn decode_duration(row: &mut Row) -> Result<Duration> {
    Ok(Duration::from_micros(row.count()?))
}

fn decode_time(row: &mut Row) -> Result<BootTime> {
    Ok(from_micros(row.count()?))
}

/// The stored names of the queue policies. They must never be reassigned.
const POLICIES: [(QueuePolicy, &str); 3] =
    [(QueuePolicy::Now, "now"), (QueuePolicy::Any, "any"), (QueuePolicy::Fifo, "fifo")];

pub(crate) fn encode_policy(queue_policy: QueuePolicy) -> &'static str {
    POLICIES.iter().find(|(other, _)| *other == queue_policy).map_or("any", |(_, word)| word)
}

fn decode_policy(word: &str) -> Result<QueuePolicy> {
    POLICIES
        .iter()
        .find(|(_, other)| *other == word)
        .map(|(queue_policy, _)| *queue_policy)
        .ok_or_else(|| Failure::invalid_data("invalid queue policy"))
}

/// Encodes a queue entry in the column order that [`Queries`] uses.
pub(crate) fn columns(entry: &QueueEntry) -> Vec<Value> {
    let QueueEntry {
        id: _,
        owner,
        lock_mode,
        upgrade_to,
        mode_sequence,
        queue_policy,
        ttl,
        lock_delay,
        note,
        position: _,
        since,
        until,
        renewed,
        held,
        anchored: _,
        liveness_id,
    } = entry;
    let Owner { host, user, pid, program, tag } = owner;
    let LockDelay { delay, at_least } = lock_delay;
    let mut values = vec![
        liveness_id.as_deref().into(),
        host.into(),
        user.into(),
        (*pid).into(),
        program.into(),
        tag.into(),
        lock_mode.take().into(),
        lock_mode.of().into(),
        upgrade_to.map(|upgrade_to| i64::from(upgrade_to.take())).into(),
        (*mode_sequence).into(),
        encode_policy(*queue_policy).into(),
        micros(*ttl),
        micros(*delay),
        micros(*at_least),
        note.text().unwrap_or("").into(),
        micros_floor(*since),
        micros_ceil(*until),
        micros_floor(*renewed),
    ];
    match held {
        None => values.extend(std::iter::repeat_n(Value::Int(None), 6)),
        Some(Held { token, first, tokens, since, renewals, tenure }) => values.extend([
            token.as_i64().into(),
            first.as_i64().into(),
            (*tokens).into(),
            micros_floor(*since),
            (*renewals).into(),
            (*tenure).into(),
        ]),
    }
    values
}

pub(crate) fn cooldown_columns(cooldown: Option<&StoredCooldown>, now: Value) -> Vec<Value> {
    let Some(StoredCooldown { until, by, note }) = cooldown else {
        let number = Value::Int(None);
        let text = Value::Text(None);
        let none = [&number, &number, &text, &text, &number, &text, &text, &text];
        return none.into_iter().cloned().collect();
    };
    let Owner { host, user, pid, program, tag } = by;
    let note = note.text().unwrap_or("").into();
    vec![now, micros_ceil(*until), host.into(), user.into(), (*pid).into(), program.into(), tag.into(), note]
}

pub(crate) fn from_micros(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

pub(crate) fn number(number: u64) -> Value {
    i64::try_from(number).unwrap_or(i64::MAX).into()
}

pub(crate) fn micros(duration: Duration) -> Value {
    number(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

/// Encodes a start time in microseconds, rounding down.
pub(crate) fn micros_floor(at: BootTime) -> Value {
    number(at.as_nanos() / 1000)
}

/// Encodes an expiry in microseconds, rounding up so that it is never earlier than promised.
pub(crate) fn micros_ceil(at: BootTime) -> Value {
    number(at.as_nanos().div_ceil(1000))
}
