"""Compares `leasehold history` with the expected runs and with the jobs' journal."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime

from hosts import until

# How much earlier a run may start, or longer it may take, than its job, in seconds.
TOLERANCE = 1.5


@dataclass
class JournalEntry:
    """A job as recorded in the journal."""

    host: str
    token: int
    # The start time on its host's clock.
    clock: datetime
    # The start time on the kernel's clock.
    began: float
    # The time and event of its last journal line.
    last: float
    end: str = "began"


@dataclass
class ExpectedRun:
    """A run that the script caused."""

    host: str
    outcome: str
    skipped: Counter = field(default_factory=Counter)


def parse_time(text):
    """Parses an RFC 3339 timestamp."""
    # Python before 3.11 does not accept the Z suffix.
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


class Checker:
    """Collects the expected runs and the mismatches."""

    def __init__(self, network, clocks_differ):
        self.journal = network.journal
        self.clocks_differ = clocks_differ
        self.done = {}
        self.problems = []

    def fail(self, problem):
        """Records a mismatch."""
        self.problems.append(problem)

    def expect_run(self, name, host, outcome, skipped=()):
        """Records an expected run."""
        self.done.setdefault(name, []).append(ExpectedRun(host, outcome, Counter(skipped)))

    def names(self):
        """Returns the names of all locks."""
        return list(self.done)

    def now(self):
        """Returns the current time on the journal's clock."""
        with open("/proc/uptime", encoding="ascii") as uptime:
            return float(uptime.read().split()[0])

    def entries(self, name):
        """Returns a lock's jobs in the journal, oldest first."""
        entries = {}
        for line in self.journal.read_text(encoding="utf-8").splitlines():
            time, event, host, of, token, *clock = line.split()
            if of != name or event == "OVERLAP":
                continue
            if event == "began":
                time = float(time)
                entries[token] = JournalEntry(host, int(token), parse_time(clock[0]), time, time)
            else:
                entries[token].last = float(time)
                entries[token].end = event
        return list(entries.values())

    def began(self, name, count=1):
        """Waits until `count` jobs of a lock have started, and returns the last."""
        return until(f"{name} begins", lambda: (self.entries(name)[count - 1 :] or [None])[0])

    def compare(self, name, history):
        """Checks a lock's `history --json` against the journal and the expected runs."""
        for line in self.journal.read_text(encoding="utf-8").splitlines():
            if " OVERLAP " in line and f" {name} " in line:
                self.fail(f"{name}: two jobs overlapped: {line}")
        history.reverse()
        entries, done = self.entries(name), self.done[name]
        for before, after in zip(entries, entries[1:]):
            if after.token <= before.token:
                self.fail(f"{name}: token {after.token} came after {before.token}")
            if after.began < before.last:
                self.fail(f"{name}: {after.host} began while the job on {before.host} still worked")
        if [entry.host for entry in entries] != [run.host for run in done]:
            self.fail(f"{name}: the journal has {entries}, expected {done}")
        if [run["token"] for run in history] != [entry.token for entry in entries]:
            output = [(run["host"], run["token"]) for run in history]
            self.fail(f"{name}: history has {output}, the journal has {[(v.host, v.token) for v in entries]}")
            return
        for run, entry, expected in zip(history, entries, done):
            self.compare_run(f"{name}, token {entry.token}", run, entry, expected)

    def compare_run(self, what, run, entry, expected):
        """Checks one run."""
        if (run["host"], run["outcome"]) != (expected.host, expected.outcome):
            self.fail(f"{what}: {expected.outcome} on {expected.host}, history says {run['outcome']} on {run['host']}")
        if (run["outcome"] == "ok") != (entry.end == "ended"):
            self.fail(f"{what}: history says {run['outcome']}, but the job's last event is {entry.end}")
        skipped = Counter({skip["host"]: skip["times"] for skip in run["skipped_by"]})
        if skipped != expected.skipped:
            self.fail(f"{what}: expected skips {dict(expected.skipped)}, history says {dict(skipped)}")
        started = parse_time(run["started_at"])
        # If the host died, another host recorded the run, using its own clock.
        tolerance = TOLERANCE + (self.clocks_differ if run["outcome"] == "unknown" else 0)
        if abs((entry.clock - started).total_seconds()) > tolerance:
            self.fail(f"{what}: it began at {entry.clock}, history says {started}")
        worked = entry.last - entry.began
        if run["ms"] is None:
            if run["outcome"] != "unknown":
                self.fail(f"{what}: history does not say how long it took")
        elif not -TOLERANCE < run["ms"] / 1000 - worked < TOLERANCE:
            self.fail(f"{what}: it worked for {worked:.1f} s, history says {run['ms'] / 1000}")
