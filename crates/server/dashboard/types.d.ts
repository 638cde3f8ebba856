// The server's JSON, and the types that several modules share. Times are RFC 3339.

type Time = string;

interface Holder {
  id: string;
  host: string;
  user: string;
  pid: number | null;
  command: string;
  token: number | null;
  note: string | null;
  acquired_at: Time | null;
  expires_at: Time | null;
  ttl_ms: number | null;
  left_ms: number | null;
  late: boolean;
  renewals: number | null;
}

interface Waiter {
  id: string;
  host: string;
  since: Time | null;
  position: number;
}

interface Pause {
  pattern: string;
  by: string;
  note: string | null;
  until: Time | null;
}

interface RecentRun {
  outcome: string;
  /** Whether it was told to stop, as in a deployment. Its outcome is then `failed`. */
  stopped: boolean;
  exit_code: number | null;
  ms: number | null;
  host: string;
}

/** How a run, or the lease of an event, has ended. */
type Ending = { outcome: string | null; stopped: boolean };

interface Attempt {
  attempt: number | null;
  takeover: boolean;
}

interface Run extends RecentRun, Attempt {
  started_at: Time | null;
  ended_at: Time | null;
  signal: number | null;
  error: string | null;
  token: number | null;
  waited_ms: number | null;
  slot: string | null;
  firing_at: Time | null;
  broken_by: string | null;
  break_note: string | null;
  skipped_by: { host: string; times: number }[];
  later_skips: { last_at: Time | null; reason: string; times: number }[];
}

interface RunOutput {
  token: number;
  host: string;
  started_at: Time | null;
  failure: string | null;
  omitted_bytes: number;
  text: string;
}

interface JobRun {
  ended_at: Time | null;
  host: string;
  ms: number;
  reason: string | null;
}

interface Job {
  name: string;
  state: "paused" | "overdue" | "failed" | "late" | "unknown" | "new" | "ok";
  overdue: boolean;
  late: boolean;
  missed: boolean;
  /** A predicate, such as `has missed its firing at ...`. */
  missed_text: string | null;
  hung: { host: string; held_ms: number } | null;
  blocked_by: { firing_at: Time | null; lock: string; host: string; held_ms: number } | null;
  failed: boolean;
  /** Set if this entry stands for a line of a crontab that does not run, because another crontab has its name. */
  refused: { job: string; owner: string; message: string } | null;
  retrying: boolean;
  period: string | null;
  tz: string | null;
  scheduled: boolean;
  schedule: string | null;
  schedule_tz: string | null;
  origin: string | null;
  crontab: string | null;
  line_removed: boolean;
  overdue_limit_ms: number | null;
  last_start: (Attempt & { host: string }) | null;
  last_success: JobRun | null;
  last_failure: JobRun | null;
  skips_since_ok: number;
  next_due_at: Time | null;
  next_start_at: Time | null;
  overdue_at: Time | null;
  /** Days in UTC, ending with that of `read_at`. */
  days: ("none" | "ok" | "failed" | "mixed")[];
  read_at: Time | null;
}

interface Crontab {
  name: string;
  namespace: string;
  jobs: string[];
  /** Null if they are unknown. */
  schedulers: { id: string; host: string; heartbeat_at: Time | null }[] | null;
  warning: string | null;
}

type JobRow = LockRow & { job: Job };

/** A lock in a sample. Durations are as of the sample's time. */
interface LockRow {
  name: string;
  kind: "mutex" | "rwlock" | "semaphore" | null;
  /** A semaphore's limit in force. */
  limit: number | null;
  /** The dashboard adds `unreadable`. */
  state: "free" | "paused" | "held" | "shared" | "cooling" | "suspect" | "expired" | "unreadable";
  reserved: boolean;
  token: number | null;
  holders: Holder[];
  waiters: Waiter[];
  once: { period: string; slot: string; done: boolean } | null;
  last_ok: { ended_at: Time | null; host: string; ms: number } | null;
  last_failure_at: Time | null;
  skips_since_ok: number | null;
  is_job: boolean;
  retired: boolean;
  /** Its entry in the list of jobs, which the dashboard adds. */
  job?: Job;
  usual_ms: number | null;
  slow: boolean;
  cooldown_ms: number | null;
  paused: Pause | null;
  /** Newest first. */
  recent: RecentRun[];
  queued_here: number;
}

/** When a sample was read, and what it lacks. */
interface SampleInfo {
  id: number | string;
  at: Time;
  interval_ms: number;
  /** When its names were listed. A lock that was first taken later may be missing. */
  scanned_at: Time;
  scan_interval_ms: number;
  /** The names under which the store has something other than a lock. */
  unreadable: string[];
  /** Whether some free locks are left out. */
  cut_short: boolean;
}

interface Sample extends SampleInfo {
  locks: LockRow[];
}

/** A direct read of one lock. */
interface LockRead {
  at: Time;
  lock: LockRow;
  /** Newest first. */
  runs: Run[];
  /** Whether the store has anything under its name. */
  known: boolean;
}

/** The patterns of the names on which the viewer has each right. */
type Rights = Record<"read" | "admin" | "output" | "trigger", string[]>;

interface LockEvent {
  at: Time | null;
  name: string;
  event: string;
  by: string;
  token: number | null;
  ms: number | null;
  outcome: string | null;
  stopped: boolean;
  note: string | null;
}

interface Overview {
  now: Time;
  started_at: Time;
  version: string;
  store: string;
  namespace: string | null;
  scope: string | null;
  allow: string[];
  user: string | null;
  rights: Rights;
  sample: SampleInfo | null;
  jobs: { id: number | string; at: Time; interval_ms: number } | null;
  data_lost_at: Time | null;
  webhook_error: string | null;
  error: string | null;
  health: { p50_ms: number | null; p99_ms: number | null; errors_per_minute: number; clock_offset_ms: number | null };
  handled: { acquired: number; refused: number; released: number; lost: number; waiting: number };
  pauses: Pause[];
  /** Oldest first. */
  events: LockEvent[];
  /** The locks that were read again after the sample, oldest first. */
  updated: { at: Time; lock: LockRow }[];
}

interface Doctor {
  at: Time | null;
  checks: { name: string; health: string; says: string; fix: string | null; code: string | null }[];
}

/** The meaning of a color. */
type Tone = "good" | "info" | "warn" | "bad" | "pause" | "idle";

/** Something that needs attention. */
interface Finding {
  name: string;
  href: string;
  /** A word that has a badge. */
  kind: string;
  text: string;
}

type Props = Record<string, unknown>;
type VNode = { tag: string; props: Props; children: (VNode | string)[] };
type Child = VNode | string | number | false | null | undefined | Child[];

interface Column<Row> {
  title: string;
  /** Sets the column's width, and which screens show it. On a narrow one, a `headline` comes first, without a label. */
  class: string;
  cell: (row: Row) => Child;
}

interface Table<Row> {
  /** The accessible name, which is unique on the page. */
  label: string;
  rows: Row[];
  columns: Column<Row>[];
  key: (row: Row) => string;
  /** Returns what to show for a row that disappears while the order is frozen. */
  gone?: (row: Row) => Row;
  empty: Child;
}

/** A period in which one client held a lock, or an instant if `start` equals `end`. */
interface Span {
  start: number;
  end: number;
  host: string;
  /** `running`, `suspect`, `skipped`, or how it ended. */
  kind: string;
}
