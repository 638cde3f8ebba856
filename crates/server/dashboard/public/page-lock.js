// The page of one lock.

import { findingOf, urgency } from "./attention.js";
import { crontabName, crontabOf, deadNotices, schedulersFact } from "./crontabs.js";
import { breakDialog, pauseDialog, resumeDialog, triggerDialog } from "./dialogs.js";
import { h } from "./dom.js";
import { feed } from "./feed.js";
import { NONE, count, duration, exact, firstOf, fullTime, number, parse, partOf } from "./format.js";
import { asFarAsKnown, elapsed } from "./freshness.js";
import { icon } from "./icons.js";
import {
  heldFor,
  isLate,
  isOverdue,
  overdueDistance,
  pausesOf,
  prefixOf,
  processOf,
  sinceRenewal,
  waitedFor,
  waiting,
  withJob,
} from "./model.js";
import { outputCard } from "./output.js";
import { eventTable } from "./page-events.js";
import { jobBadge, nextDue } from "./page-jobs.js";
import { glob } from "./patterns.js";
import { allows, allowsResume, maySee, readablePatterns } from "./rights.js";
import { breakNotice, overlapNotice, runCharts, runsCard } from "./runs.js";
import { table } from "./table.js";
import {
  ago,
  badge,
  card,
  command,
  copyButton,
  empty,
  hostLink,
  leaseBar,
  lockLink,
  muted,
  notice,
  pageHeader,
  pauseEnd,
  stat,
  stateBadge,
  toneOf,
} from "./widgets.js";

const KINDS = { mutex: "Exclusive lock", rwlock: "Read-write lock", semaphore: "Semaphore" };
const MAX_HOLDERS = 50;

/** @param {LockRow} lock */
function actions({ name, job }) {
  if (!allows("pause", name) && !allows("break", name) && !allows("trigger", name)) {
    const title = "Needs leasehold serve --allow break,pause,trigger, and a token with the right on this name";
    return h("span.muted", { title }, "Read-only");
  }
  const run = h("button", { key: "trigger", onclick: () => triggerDialog(name) }, icon("play"), "Run now…");
  return [allows("trigger", name) && job?.scheduled && run, pauseButton(name)];
}

/** @param {string} name */
function pauseButton(name) {
  const pause = pausesOf(name).find(allowsResume);
  if (pause) return h("button", { key: "pause", onclick: () => resumeDialog(pause) }, icon("play"), "Resume…");
  if (!allows("pause", name)) return null;
  return h("button", { key: "pause", onclick: () => pauseDialog(name) }, icon("pause"), "Pause…");
}

/** @param {string} name */
function pauseNotices(name) {
  return pausesOf(name).map((pause) => {
    const title = h("strong", null, `${pause.pattern} is paused`);
    return notice("pause", "pause", title, ` by ${pause.by}; the pause ${pauseEnd(pause)}. `, pause.note);
  });
}

/**
 * @param {LockRow} lock
 * @param {Run[]} runs
 */
function notices(lock, runs) {
  const finding = urgency(lock) > 0 && findingOf(lock);
  const crontab = crontabOf(lock.name);
  return [
    overlapNotice(lock, runs),
    crontab && deadNotices([crontab]),
    finding && notice(toneOf(finding.kind), "alert", finding.text),
    breakNotice(runs),
    pauseNotices(lock.name),
  ];
}

/** @param {LockRow} lock */
const skips = (lock) => (lock.skips_since_ok === null ? NONE : number(lock.skips_since_ok));

/** @param {Job} job */
function nextLabel(job) {
  if (!job.next_start_at) return "Next due";
  return job.retrying ? "Next start" : "Next firing";
}

/** @param {LockRow} lock */
function stats(lock) {
  const { last_ok: last, once, job } = lock;
  const due = job ? overdueDistance(job) : null;
  if (!lock.is_job && lock.recent.length === 0 && !last) return null;
  return h(
    "dl.stats",
    null,
    stat("Last success", last ? ago(last.ended_at) : "Never", last && `on ${last.host}, took ${exact(last.ms)}`),
    stat("Usual duration", exact(lock.usual_ms), "median of recent successes"),
    !job && stat("Skips", skips(lock), "since the last success"),
    job?.period && stat(nextLabel(job), nextDue(job), job.schedule ?? job.period),
    once && stat(`Once: ${once.period}`, once.done ? "Done" : "Not done", once.slot),
    job &&
      due !== null &&
      stat(
        isOverdue(lock) ? "Overdue by" : "Overdue in",
        duration(due),
        `limit ${exact(job.overdue_limit_ms)}`,
        isOverdue(lock) && "bad",
      ),
  );
}

/**
 * Leaves out the terms without a value.
 * @param {[string, Child][]} facts
 */
function factList(facts) {
  return h(
    "dl.facts",
    null,
    facts.map(([term, value]) => value && [h("dt", null, term), h("dd", null, value)]),
  );
}

/** @param {JobRow} row */
function scheduleCard(row) {
  const { job } = row;
  const { schedule, schedule_tz: zone, period, tz, next_start_at: start } = job;
  const crontab = crontabOf(job.name);
  const hasOwnPeriod = period !== schedule || tz !== zone;
  return card(
    "Schedule",
    !job.scheduled && muted("not started by a Leasehold scheduler"),
    factList([
      ["Fires", schedule && [h("code", null, schedule), muted(` in ${zone}`)]],
      ["Period", period && hasOwnPeriod && [h("code", null, period), muted(` in ${tz}`)]],
      [nextLabel(job), period && [nextDue(job), start && muted(` · ${fullTime(parse(start))}`)]],
      ["Defined in", job.origin],
      ["Crontab", crontab && crontabName(crontab)],
      ["Schedulers", crontab && schedulersFact(crontab)],
      ["Skips", [skips(row), muted(" since the last success")]],
    ]),
  );
}

/**
 * @param {string} name
 * @param {Holder} holder
 */
function holderFacts(name, holder) {
  const [{ token }, process] = [holder, processOf(holder)];
  const renewals = holder.renewals ? ` · ${count(holder.renewals, "renewal")}` : "";
  /** @type {[string, Child][]} */
  const facts = [
    ["Host", [hostLink(holder.host), process && muted(` · ${process}`)]],
    ["Held for", duration(heldFor(holder))],
    ["Lease left", [leaseBar(holder), holder.ttl_ms !== null && muted(` of ${exact(holder.ttl_ms)}`)]],
    [
      "Last heard from",
      holder.ttl_ms !== null && Boolean(holder.left_ms) && [`${duration(sinceRenewal(holder))} ago`, muted(renewals)],
    ],
    ["Fencing token", token !== null && [h("code", null, token), copyButton(String(token))]],
    ["Note", holder.note],
  ];
  return h(
    "div.holder",
    { key: token ?? holder.id },
    factList(facts),
    allows("break", name) &&
      token !== null &&
      h("button.bad.toned", { onclick: () => breakDialog(name, holder) }, icon("unlock"), "Break…"),
  );
}

/** @param {Holder[]} holders */
const lateFirst = (holders) => holders.toSorted((a, b) => Number(isLate(b)) - Number(isLate(a)));

/** @param {LockRow} lock */
function holdersCard({ name, holders, cooldown_ms: cooldown }) {
  const shown = partOf(MAX_HOLDERS, holders.length) || holders.length;
  return card(
    holders.length > 1 ? "Holders" : "Holder",
    holders.length > 1 && muted(shown),
    holders.length === 0
      ? empty(
          asFarAsKnown("Nobody holds this lock"),
          cooldown ? muted(`Its cooldown ends in ${duration(cooldown - elapsed())}.`) : null,
        )
      : h(
          "div.scroller",
          null,
          lateFirst(holders)
            .slice(0, MAX_HOLDERS)
            .map((holder) => holderFacts(name, holder)),
        ),
  );
}

/** @param {LockRow} lock */
function queueCard(lock) {
  const unlisted = lock.queued_here;
  return card(
    "Queue",
    waiting(lock) > 0 && muted(`${number(waiting(lock))} waiting`),
    table({
      label: "Queue",
      rows: lock.waiters,
      key: (waiter) => waiter.id,
      columns: [
        { title: "Position", class: "w-count", cell: (waiter) => waiter.position },
        { title: "Host", class: "headline", cell: (waiter) => hostLink(waiter.host) },
        { title: "Waiting for", class: "w-ago right", cell: (waiter) => duration(waitedFor(waiter)) },
      ],
      empty: unlisted === 0 && empty(asFarAsKnown("Nobody is waiting")),
    }),
    unlisted > 0 &&
      h("p.body.muted", null, `${count(unlisted, "request")} waiting in this server, outside the store's queue.`),
  );
}

/**
 * Returns a page without a state and without actions.
 * @param {string} name
 * @param {Child[]} content
 */
function bareLockPage(name, ...content) {
  return [pageHeader(h("span.name", null, name), h("a", { href: "#/locks" }, "All locks")), content];
}

/** @param {string} name */
function hiddenLockPage(name) {
  const title = h("strong", null, "You may not see this lock. ");
  return bareLockPage(name, notice("idle", "help", title, `Your token may see only ${firstOf(readablePatterns(), 20)}.`));
}

/** @param {string} name */
function unknownLockPage(name) {
  const title = h("strong", null, `${asFarAsKnown("Nothing is known of this name")}. `);
  const text = "It has no holder, waiter, run or job. Check the spelling and the namespace, or ";
  const search = h("a", { href: `#/locks?${new URLSearchParams({ q: prefixOf(name) })}` }, "search for it");
  return bareLockPage(name, notice("idle", "help", title, text, search, "."), pauseNotices(name));
}

/**
 * Returns the page of a crontab's line that does not run. It has no lock, and there is nothing to pause or trigger.
 * @param {Job} job
 * @param {NonNullable<Job["refused"]>} refused
 */
function refusedLinePage({ name, origin, crontab }, refused) {
  return [
    pageHeader([h("span.name", null, name), badge("refused")], h("a", { href: "#/jobs" }, "All jobs")),
    notice("bad", "alert", `${refused.message}.`),
    card(
      "Refused line",
      null,
      factList([
        ["Defined in", origin],
        ["Crontab", crontab],
        ["Name", [lockLink(refused.job), muted(` belongs to the crontab ${refused.owner}`)]],
      ]),
    ),
  ];
}

/**
 * Shows a read of this lock, and never the sample, which may be older or lack it.
 * @param {string} name
 * @param {Overview} overview
 */
export function lockPage(name, overview) {
  if (!maySee(name)) return hiddenLockPage(name);
  const job = feed.list?.jobs.find((listed) => listed.name === name);
  if (job?.refused) return refusedLinePage(job, job.refused);
  const own = feed.own?.name === name ? feed.own : null;
  // An error has its banner.
  if (!own?.read) return bareLockPage(name, empty(own?.error ? "Its state is unknown" : "Reading this lock…"));
  const { lock, runs, known } = own.read;
  const events = overview.events.filter((event) =>
    ["paused", "resumed"].includes(event.event) ? glob(event.name, name) : event.name === name,
  );
  if (!known && !job && !events.some((event) => event.name === name)) return unknownLockPage(name);
  return knownLockPage(job ? withJob(lock, job) : lock, runs, events);
}

/**
 * @param {LockRow} lock
 * @param {Run[]} runs
 * @param {LockEvent[]} events
 */
function knownLockPage(lock, runs, events) {
  const { name, job } = lock;
  const raw = /^[a-z\d]([\w:.-]*[a-z\d])?$/i.test(name) ? [] : ["--raw-name"];
  // Of several holders, none is suggested unless it is late.
  const breakable = lock.holders
    .filter((holder) => holder.token !== null && (lock.holders.length === 1 || isLate(holder)))
    .slice(0, MAX_HOLDERS);
  const limit = lock.limit && `Limit ${number(lock.limit)}`;
  const kind = [lock.kind && KINDS[lock.kind], limit, lock.is_job && "Job"].filter(Boolean).join(" · ");
  const holderAndQueue = h("div.columns.even", { key: "holders" }, holdersCard(lock), queueCard(lock));
  // A job is about its runs, and any other lock about who holds it now.
  const cards = job
    ? [runsCard(runs), outputCard(name, runs), scheduleCard({ ...lock, job }), runCharts(lock, runs), holderAndQueue]
    : [holderAndQueue, outputCard(name, runs), runCharts(lock, runs), runsCard(runs)];
  return [
    pageHeader(
      [h("span.name", null, name), job ? jobBadge({ ...lock, job }) : stateBadge(lock)],
      [h("a", { href: "#/locks" }, "All locks"), kind && ` · ${kind}`],
      actions(lock),
    ),
    notices(lock, runs),
    stats(lock),
    cards,
    card("Events", muted("seen by this server"), eventTable(events, empty("No recent events"), false)),
    card(
      "In a terminal",
      muted("with the same --store as this server"),
      h(
        "div.body.stack",
        null,
        command(...raw, "status", name),
        command(...raw, "history", name),
        breakable.map(({ token }) => command(...raw, "break", name, "--token", String(token))),
      ),
    ),
  ];
}
