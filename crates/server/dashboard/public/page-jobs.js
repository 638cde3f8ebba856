// Lists the locks that have a schedule or an overdue limit.

import { problemsOf, urgency } from "./attention.js";
import { h } from "./dom.js";
import { elapsed } from "./feed.js";
import { duration, exact, number } from "./format.js";
import { compareNames, isHeld, isOverdue, lastRun, matcher, memo, searchable } from "./model.js";
import { param } from "./route.js";
import { table } from "./table.js";
import {
  ago,
  badge,
  card,
  clipped,
  command,
  empty,
  filterBox,
  hostLink,
  lockLink,
  muted,
  noMatch,
  pageHeader,
  runStrip,
} from "./widgets.js";

const jobsOf = memo((/** @type {LockRow[]} */ locks) =>
  locks.filter((lock) => lock.is_job).sort((a, b) => urgency(b) - urgency(a) || compareNames(a.name, b.name)),
);

/** @param {LockRow} job */
function status(job) {
  return problemsOf(job)[0] ?? (isHeld(job) ? "running" : job.paused ? "paused" : (lastRun(job)?.outcome ?? "unknown"));
}

/** @param {LockRow} job */
function deadline(job) {
  if (job.overdue_in_ms === null) return muted("no limit");
  const left = job.overdue_in_ms - elapsed();
  return isOverdue(job) ? h("span.bad.toned", null, `by ${duration(-left)}`) : `in ${duration(left)}`;
}

/** @param {LockRow} job */
const took = ({ last_ok: last, usual_ms: usual }) => (last ? [exact(last.ms), muted(` (${exact(usual)})`)] : muted());

/** @type {Column<LockRow>[]} */
const COLUMNS = [
  { title: "Job", class: "", cell: (job) => lockLink(job.name) },
  { title: "Status", class: "w-state", cell: (job) => badge(status(job)) },
  { title: "Recent runs", class: "w-strip from-small", cell: (job) => runStrip(job.recent) },
  {
    title: "Last success",
    class: "w-ago right",
    cell: (job) => (job.last_ok ? ago(job.last_ok.ended_at) : muted("never")),
  },
  { title: "Host", class: "w-host from-wide", cell: (job) => (job.last_ok ? hostLink(job.last_ok.host) : muted()) },
  { title: "Took (usual)", class: "w-lease right from-large", cell: took },
  { title: "Skips", class: "w-count right from-wide", cell: (job) => job.skips_since_ok || muted() },
  { title: "Overdue", class: "w-ago right from-medium", cell: deadline },
  {
    title: "Once",
    class: "w-host from-medium",
    cell: ({ once }) => (once ? clipped(`${once.period}: ${once.done ? "done" : "not done"}`) : muted()),
  },
];

/** @param {LockRow[]} locks */
export function jobsPage(locks) {
  const [jobs, matches] = [jobsOf(locks), matcher(param("q"))];
  return [
    pageHeader("Jobs", "Locks that run once per period, or that must succeed within a limit, on any host."),
    card(
      "All jobs",
      [h("span.count.idle", null, number(jobs.length)), filterBox("Name, host or status")],
      table({
        label: "Jobs",
        rows: jobs.filter((job) => matches([...searchable(job), status(job), job.last_ok?.host])),
        columns: COLUMNS,
        key: (job) => job.name,
        gone: (job) => jobs.find(({ name }) => name === job.name) ?? job,
        empty:
          jobs.length > 0
            ? noMatch()
            : empty(
                "No jobs yet",
                muted("A lock becomes a job when it runs with --once or --overdue."),
                h("div", null, command("run", "report", "--once", "daily", "--overdue", "26h", "--", "./report.sh")),
              ),
      }),
    ),
  ];
}
