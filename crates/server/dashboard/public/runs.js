// The history of one lock.

import { h } from "./dom.js";
import {
  DAY,
  MINUTE,
  attempt,
  count,
  dateTime,
  exact,
  fullTime,
  outcome,
  outcomeKind,
  parse,
  partOf,
} from "./format.js";
import { shownAt } from "./freshness.js";
import { icon } from "./icons.js";
import { compareNames, groupBy, isFailure } from "./model.js";
import { table } from "./table.js";
import { lanesChart } from "./timeline.js";
import { badge, card, clipped, empty, hostLink, muted, notice, toneOf } from "./widgets.js";

const MAX_BARS = 60;
const MAX_HOSTS = 12;
/** Runs are timed by their hosts' clocks, so a small overlap proves nothing. */
const CLOCK_TOLERANCE_MS = 2000;

/**
 * Says who broke a run's lease, and why.
 * @param {Run} run
 */
const brokenBy = ({ broken_by: by, break_note: note }) => by && `broken by ${by}${note ? `: ${note}` : ""}`;

/** @param {Run["later_skips"][number]} skips */
function laterSkips({ last_at: at, reason, times }) {
  const when = times > 1 ? `${count(times, "time")} until ${dateTime(parse(at))}` : dateTime(parse(at));
  return `then skipped ${when}: ${reason.replaceAll("_", " ")}`;
}

/** @param {Run} run */
function details(run) {
  const skips = run.skipped_by.map(({ host, times }) => (times > 1 ? `${host} ×${times}` : host)).join(", ");
  return [
    attempt(run),
    run.error,
    brokenBy(run),
    !run.stopped && run.signal && `signal ${run.signal}`,
    run.slot && !run.firing_at && `slot ${run.slot}`,
    skips && `skipped by ${skips}`,
    ...run.later_skips.map(laterSkips),
  ]
    .filter(Boolean)
    .join(" · ");
}

/** @param {Time | null} at */
const timeCell = (at) => (at ? h("time", { datetime: at, title: fullTime(parse(at)) }, dateTime(parse(at))) : muted());

/**
 * Returns the columns for these runs. If they have firings, the less important columns need a wider screen.
 * @param {Run[]} runs
 * @returns {Column<Run>[]}
 */
function columnsFor(runs) {
  const hasFirings = runs.some((run) => run.firing_at);
  /** @type {Column<Run>} */
  const firing = { title: "For the firing at", class: "w-date", cell: (run) => timeCell(run.firing_at) };
  return [
    { title: "Started (local time)", class: "w-date headline", cell: (run) => timeCell(run.started_at) },
    ...(hasFirings ? [firing] : []),
    { title: "Outcome", class: "w-state headline", cell: (run) => badge(outcomeKind(run), outcome(run)) },
    { title: "Host", class: "w-host", cell: (run) => hostLink(run.host) },
    { title: "Took", class: "w-time right", cell: (run) => exact(run.ms) },
    {
      title: "Waited",
      class: hasFirings ? "w-time right from-large" : "w-time right",
      cell: (run) => (run.waited_ms ? exact(run.waited_ms) : muted()),
    },
    { title: "Details", class: "", cell: (run) => clipped(details(run)) },
    {
      title: "Token",
      class: `w-token right ${hasFirings ? "from-wide" : "from-large"}`,
      cell: (run) => h("code", null, run.token),
    },
  ];
}

/**
 * @param {Run[]} runs
 * @param {number | null} usual
 */
function durationChart(runs, usual) {
  const shown = runs.slice(0, MAX_BARS).reverse();
  const longest = Math.max(1, ...shown.map((run) => run.ms ?? 0));
  // One stuck run must not flatten the others.
  const top = usual ? Math.max(usual, Math.min(longest, 5 * usual)) : longest;
  const percent = (/** @type {number} */ ms) => `${Math.min(100, (100 * ms) / top)}%`;
  return h(
    "div.chart",
    { role: "img", "aria-label": `Durations of the last ${count(shown.length, "run")}` },
    h("div.scale", null, h("span", null, `${exact(top)}${longest > top ? "+" : ""}`), h("span", null, "0")),
    h(
      "div.bars",
      null,
      shown.map((run) =>
        h(
          "span.bar",
          {
            class: toneOf(outcomeKind(run)),
            style: { height: percent(run.ms ?? 0) },
            title: `${fullTime(parse(run.started_at))}, ${run.host}: ${outcome(run)}, ${exact(run.ms)}`,
          },
          isFailure(run) && icon("cross"),
        ),
      ),
      usual !== null && h("div.usual", { style: { bottom: percent(usual) } }, h("span", null, `usual ${exact(usual)}`)),
    ),
  );
}

/** @param {Run[]} runs */
function hostCard(runs) {
  const to = shownAt();
  const spans = runs
    .flatMap((run) => {
      const start = parse(run.started_at);
      const end = run.outcome === "running" ? to : start + (run.ms ?? 0);
      const skips = run.skipped_by.map(({ host }) => ({ host, start: end, end, kind: "skipped" }));
      return [{ host: run.host, start, end, kind: outcomeKind(run) }, ...skips];
    })
    .filter((span) => span.end > to - 7 * DAY);
  if (spans.length === 0) return card("Runs by host", null, empty("No runs in the last 7 days"));
  const hosts = [...groupBy(spans, (span) => span.host)];
  const lanes = hosts.slice(0, MAX_HOSTS).sort(([a], [b]) => compareNames(a, b));
  const length = Math.max(MINUTE, 1.03 * (to - Math.min(...spans.map((span) => span.start))));
  const chart = lanesChart(
    lanes.map(([host, own]) => ({ key: host, label: hostLink(host), spans: own })),
    to - Math.min(length, 7 * DAY),
    to,
  );
  return card("Runs by host", hosts.length > MAX_HOSTS && muted(`${partOf(MAX_HOSTS, hosts.length)} hosts`), chart);
}

/**
 * Explains a break until the next run, because the table may cut its reason off.
 * @param {Run[]} runs
 */
export function breakNotice([last]) {
  return last?.broken_by && notice("warn", "unlock", `The last lease, on ${last.host}, was ${brokenBy(last)}`);
}

/**
 * Warns if two completed runs of an exclusive job overlap.
 * @param {LockRow} lock
 * @param {Run[]} allRuns
 */
export function overlapNotice(lock, allRuns) {
  if (!lock.is_job || (lock.kind ?? "mutex") !== "mutex") return null;
  const runs = allRuns
    .filter((run) => ["ok", "failed"].includes(run.outcome) && run.started_at)
    .sort((a, b) => parse(a.started_at) - parse(b.started_at));
  const index = runs.findLastIndex(
    (run, at) => parse(run.ended_at) - parse(runs[at + 1]?.started_at) > CLOCK_TOLERANCE_MS,
  );
  if (index < 0) return null;
  const both = runs
    .slice(index, index + 2)
    .map((run) => `token ${run.token} on ${run.host}`)
    .join(" and ");
  return h(
    "p.notice.bad",
    { key: "overlap" },
    icon("alert"),
    h(
      "span",
      null,
      h("strong", null, "Two runs overlap: "),
      `${both}. Unless they shared the lock, check the clocks of these hosts, and run leasehold doctor.`,
    ),
  );
}

/** @param {Run[]} runs */
export function runsCard(runs) {
  if (runs.length === 0) {
    return card(
      "Runs",
      null,
      empty(
        "No runs on record",
        muted(
          "Jobs, leasehold run and leasehold lead record their runs. So does an HTTP release that says whether the work " +
            "succeeded. A library's locks, idempotent calls and leaders record nothing.",
        ),
      ),
    );
  }
  const failures = runs.filter(isFailure).length;
  const columns = columnsFor(runs);
  return card(
    "Runs",
    muted(`${failures} of the last ${runs.length} failed`),
    table({ label: "Runs", rows: runs, columns, key: (run) => `${run.token} ${run.host}`, empty: null }),
  );
}

/**
 * @param {LockRow} lock
 * @param {Run[]} runs
 */
export function runCharts(lock, runs) {
  if (runs.length < 2) return null;
  const bars = runs.length > MAX_BARS ? `last ${partOf(MAX_BARS, runs.length)}, ` : "";
  return h(
    "div.columns.even",
    { key: "charts" },
    card("Duration", muted(`${bars}oldest to newest`), durationChart(runs, lock.usual_ms)),
    hostCard(runs),
  );
}
