//! Ends leases after a reboot or a file copy. They were never released, so their cooldowns apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_core::{BootTime, LockName, Note, Queue, QueueEntry, StoredCooldown};
use rusqlite::Connection;

use crate::conn::liveness::ANCHOR_EXTENSION;
use crate::conn::run_dir::RunDir;
use crate::error::Result;
use crate::schema::rows::{self, has_no_rows, parse_name, unsigned};
use crate::schema::time::{HostTime, to_sql};

/// Removes all leases and waiters after a reboot. Markers and cooldowns continue by the wall clock, capped at
/// their original duration because a machine without a battery-backed clock may boot in 1970.
pub(crate) fn after_reboot(connection: &Connection, time: &HostTime) -> Result<()> {
    let left = cooldowns_after_reboot(connection, time)?;
    let now = to_sql(time.now().as_nanos());
    let wall = to_sql(time.wall_micros());
    connection.execute_batch("DELETE FROM member; DELETE FROM tombstone;")?;
    for table in ["closure", "mark"] {
        let left = "min(lasting, max(0, until_wall - ?2) * 1000)";
        let sql = format!("UPDATE {table} SET until = ?1 + {left} WHERE until < {}", i64::MAX);
        connection.execute(&sql, [now, wall])?;
    }
    for table in ["mark", "record"] {
        let sql = format!("UPDATE {table} SET made = ?1 - max(0, ?2 - made_wall) * 1000");
        connection.execute(&sql, [now, wall])?;
    }
    for (name, cooldown) in left {
        let before = load_queue(connection, &name, time.now())?;
        let cooldowns = before.cooldown.clone().into_iter().chain([cooldown]);
        let after = Queue {
            cooldown: cooldowns.reduce(StoredCooldown::longer),
            version: before.version + 1,
            ..before.clone()
        };
        rows::save(connection, &name, &before, &after, time)?;
    }
    Ok(())
}

/// Returns the cooldowns that leases from the previous boot leave, in this boot's clock.
fn cooldowns_after_reboot(
    connection: &Connection,
    time: &HostTime,
) -> Result<BTreeMap<LockName, StoredCooldown>> {
    let mut left: BTreeMap<LockName, StoredCooldown> = BTreeMap::new();
    let mut query = connection.prepare(
        "SELECT name, place, wall FROM member WHERE token IS NOT NULL AND (delay > 0 OR at_least > 0)",
    )?;
    let mut rows = query.query([])?;
    while let Some(row) = rows.next()? {
        let name: String = row.get(0)?;
        let place = unsigned(row.get(1)?);
        let wall = unsigned(row.get(2)?);
        let name = parse_name(&name)?;
        let queue = rows::load(connection, &name, None)?;
        let Some(entry) = queue.members.into_iter().find(|entry| entry.position == place) else { continue };
        let lasting = remaining_cooldown(&entry, wall, time.wall_micros());
        if !lasting.is_zero() {
            let cooldown =
                StoredCooldown { until: time.now().after(lasting), by: entry.owner, note: Note::NONE };
            let cooldown = left.remove(&name).into_iter().chain([cooldown]).reduce(StoredCooldown::longer);
            left.extend(cooldown.map(|cooldown| (name, cooldown)));
        }
    }
    Ok(left)
}

/// Returns the remaining cooldown for a lease from an earlier boot. `renewed` is the wall-clock time of its
/// last renewal, needed because its boot-clock timestamps mean nothing in this boot.
fn remaining_cooldown(entry: &QueueEntry, renewed: u64, now: u64) -> Duration {
    let Some(held) = &entry.held else { return Duration::ZERO };
    let delay = entry.lock_delay.delay;
    let at_least = entry.lock_delay.at_least;
    // The lease ended at an unknown time, so assume the latest possible one.
    let end = renewed.saturating_add(micros(entry.until.since(entry.renewed))).min(now);
    let granted = renewed.saturating_sub(micros(entry.renewed.since(held.since)));
    let left = |from: u64, lasting: Duration| {
        let until = from.saturating_add(micros(lasting));
        Duration::from_micros(until.saturating_sub(now)).min(lasting)
    };
    left(end, delay).max(left(granted, at_least))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Cleans up a file that was copied or restored during this boot: keeps the entries of live clients and ends
/// the rest. Only here does a missing liveness file count as death. Elsewhere it may just have been deleted.
pub(crate) fn after_copy(connection: &Connection, run_dir: &RunDir, time: &HostTime) -> Result<()> {
    let now = time.now();
    let mut query = connection.prepare("SELECT DISTINCT name, life FROM member")?;
    let known = query.query_map([], |row| Ok((row.get(0)?, row.get::<_, Option<String>>(1)?)))?;
    let known: Vec<(String, Option<String>)> = known.collect::<rusqlite::Result<_>>()?;
    let alive: BTreeSet<&str> =
        known.iter().filter_map(|(_, life)| life.as_deref()).filter(|life| run_dir.is_alive(life)).collect();
    let is_alive = |entry: &QueueEntry| entry.liveness_id.as_deref().is_some_and(|life| alive.contains(life));
    let names: BTreeSet<&str> = known.iter().map(|(name, _)| name.as_str()).collect();
    for name in names {
        let name = parse_name(name)?;
        let before = load_queue(connection, &name, now)?;
        let mut after = before.clone();
        for entry in &mut after.members {
            if entry.until <= now && entry.anchored && entry.held.is_some() && is_alive(entry) {
                entry.until = now.after(ANCHOR_EXTENSION);
            }
        }
        after.sweep(now, |entry| !is_alive(entry));
        rows::save(connection, &name, &before, &after, time)?;
    }
    Ok(())
}

fn load_queue(connection: &Connection, name: &LockName, now: BootTime) -> Result<Queue> {
    let mut queue = rows::load(connection, name, None)?;
    if has_no_rows(&queue) {
        queue.version = now.as_nanos();
    }
    Ok(queue)
}
