// Derives what the pages show from a sample.

import { feed, now } from "./feed.js";
import { outcomeKind, parse } from "./format.js";
import { elapsed, shownAt } from "./freshness.js";
import { glob } from "./patterns.js";

/**
 * Remembers the last result, because pages render far more often than a sample changes.
 * @template {unknown[]} Args
 * @template Result
 * @param {(...args: Args) => Result} compute
 * @returns {(...args: Args) => Result}
 */
export function memo(compute) {
  /** @type {{args: Args, result: Result} | undefined} */
  let last;
  return (...args) => {
    if (!last || last.args.some((arg, index) => arg !== args[index])) last = { args, result: compute(...args) };
    return last.result;
  };
}

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => string} keyOf
 */
export function groupBy(items, keyOf) {
  /** @type {Map<string, Item[]>} */
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.get(key)?.push(item)) groups.set(key, [item]);
  }
  return groups;
}

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => number} valueOf
 */
export const sum = (items, valueOf) => items.reduce((total, item) => total + valueOf(item), 0);

/** Orders names so that `web-2` comes before `web-10`. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Returns the texts that a filter searches.
 * @param {LockRow} lock
 */
export const searchable = (lock) => [
  lock.name,
  lock.state,
  lock.paused?.note,
  lock.last_ok?.host,
  lock.job?.origin,
  lock.job?.crontab,
  ...lock.holders.flatMap((holder) => [holder.host, holder.user, holder.note]),
  ...lock.waiters.map((waiter) => waiter.host),
];

/**
 * Returns the pauses that cover a name, beginning with its own.
 * @param {string} name
 */
export function pausesOf(name) {
  const pauses = (feed.overview?.pauses ?? []).filter((pause) => glob(pause.pattern, name));
  return pauses.sort((a, b) => Number(b.pattern === name) - Number(a.pattern === name));
}

/**
 * Returns a lock that the sample does not have.
 * @param {string} name
 * @returns {LockRow}
 */
export function freeLock(name) {
  const paused = pausesOf(name).at(0) ?? null;
  return {
    name,
    kind: null,
    limit: null,
    state: paused ? "paused" : "free",
    reserved: false,
    token: null,
    holders: [],
    waiters: [],
    once: null,
    last_ok: null,
    last_failure_at: null,
    skips_since_ok: null,
    is_job: false,
    retired: false,
    usual_ms: null,
    slow: false,
    cooldown_ms: null,
    paused,
    recent: [],
    queued_here: 0,
  };
}

/**
 * Applies a pause that has begun or ended since the lock was read.
 * @param {LockRow} lock
 * @returns {LockRow}
 */
function withCurrentPause(lock) {
  const pauses = pausesOf(lock.name);
  if (pauses.length > 0) {
    const paused = pauses.find(({ pattern }) => pattern === lock.paused?.pattern) ?? pauses[0];
    return { ...lock, paused, state: ["free", "cooling", "expired"].includes(lock.state) ? "paused" : lock.state };
  }
  if (lock.state !== "paused") return lock.paused ? { ...lock, paused: null } : lock;
  if (lock.holders.length > 0) return { ...lock, paused: null, state: "expired" };
  return { ...lock, paused: null, state: lock.cooldown_ms ? "cooling" : "free" };
}

/**
 * Adds a lock's entry in the list of jobs.
 * @param {LockRow} lock
 * @param {Job} job
 * @returns {JobRow}
 */
export function withJob(lock, job) {
  const isNewer = parse(lock.last_ok?.ended_at) > parse(job.last_success?.ended_at);
  return { ...lock, job, is_job: true, last_ok: (!isNewer && job.last_success) || lock.last_ok };
}

/**
 * The patterns only tell `memo` that the pauses have changed.
 * @type {(sample: Sample | null, jobs: Job[] | undefined, pausedPatterns: string) => LockRow[]}
 */
const merged = memo((sample, jobs) => {
  const all = new Map(sample?.locks.map((lock) => [lock.name, withCurrentPause(lock)]));
  for (const name of sample?.unreadable ?? []) all.set(name, { ...freeLock(name), state: "unreadable" });
  for (const job of jobs ?? []) {
    const lock = all.get(job.name) ?? { ...freeLock(job.name), skips_since_ok: job.skips_since_ok };
    all.set(job.name, withJob(lock, job));
  }
  return [...all.values()];
});

/** Returns the locks of the sample, and the jobs, which it lacks if they have not run lately. */
export function allLocks() {
  const pausedPatterns = JSON.stringify(feed.overview?.pauses.map(({ pattern }) => pattern));
  return merged(feed.sample, feed.list?.jobs, pausedPatterns);
}

/**
 * Returns the name up to its first separator, as a pattern.
 * @param {string} name
 */
export const prefixOf = (name) => name.replace(/([:/.]).*/, "$1*");

/** @param {LockRow} lock */
export const isHeld = (lock) => lock.holders.length > 0 && lock.state !== "expired";

/** @param {LockRow} lock */
export const isOverdue = (lock) => lock.job?.overdue ?? false;

/**
 * Returns the time until a job is overdue, or for which it has been. Returns null if it cannot become overdue.
 * @param {Job} job
 */
export function overdueDistance({ state, overdue, overdue_at: at }) {
  if (!at || state === "paused") return null;
  return overdue ? now() - parse(at) : parse(at) - now();
}

/**
 * Counts the store's queue, and the requests behind it in this server.
 * @param {LockRow} lock
 */
export const waiting = (lock) => lock.waiters.length + lock.queued_here;

/** @param {Holder} holder */
export const processOf = ({ user, command, pid }) => [user, command, pid && `pid ${pid}`].filter(Boolean).join(" · ");

/** @param {Waiter} waiter */
export const waitedFor = (waiter) => shownAt() - parse(waiter.since);

/** @param {LockRow} lock */
export const lastRun = (lock) => lock.recent.find((run) => run.outcome !== "running");

/** @param {Ending | undefined} run */
export const isFailure = (run) =>
  run !== undefined && ["failed", "at_most", "lost", "not_started", "vanished"].includes(outcomeKind(run));

/** @param {Holder} holder */
export const isLate = (holder) => holder.late;

/**
 * Returns the time left on a lease, or null if it never expires. A lease that was on time is not counted down past
 * half of its TTL: it has probably been renewed since, and only the next sample can tell.
 * @param {Holder} holder
 */
export function leaseLeft(holder) {
  if (holder.left_ms === null) return null;
  const floor = isLate(holder) ? 0 : (holder.ttl_ms ?? holder.left_ms) / 2;
  return Math.max(floor, holder.left_ms - elapsed());
}

/**
 * Returns the time since the last renewal that the sample saw.
 * @param {Holder} holder
 */
export const sinceRenewal = ({ left_ms, ttl_ms }) => (ttl_ms ?? NaN) - (left_ms ?? NaN) + elapsed();

/**
 * Returns the age of a lease, by the store's clock if possible.
 * @param {Holder} holder
 */
export function heldFor({ acquired_at, expires_at, left_ms }) {
  return (left_ms ? parse(expires_at) - left_ms + elapsed() : shownAt()) - parse(acquired_at);
}

export const byName = memo((/** @type {LockRow[]} */ locks) => new Map(locks.map((lock) => [lock.name, lock])));
