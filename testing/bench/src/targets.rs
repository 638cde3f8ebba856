//! The performance targets: what each compares, its floor and its goal.

use crate::figures::Figures;
use crate::figures::Load::{Aged, Held, Many, MoreTasks, NewRedis, One, Processes, Tasks, TwoProcesses};
use crate::metrics::{Metrics, format_number};
use crate::subjects::{
    AGED_STORES, BASELINE, DASHBOARD, ETCD_LOCK, ETCD_PUT, HANDWRITTEN, HOLDER, HTTP_HEALTH, HTTP_LOCKS,
    JAVA, LEASEHOLD, LEASEHOLD_ATTEMPT, LEASEHOLD_BLOCKING, LEASEHOLD_FAIR, POLLING, PYTHON_ASYNCIO,
    PYTHON_BLOCKING, RAW, RAW_REPLAY, REDIS_PY, REDIS_PY_BLOCKING, REDISSON, REDISSON_THREADS, REDSYNC,
    RSLOCK, RUEIDISLOCK, SEMAPHORE, SQL_REPLAY, STORE_SEMAPHORES, Subject, TOKIO_SEMAPHORE, ZOOKEEPER_RECIPE,
};

/// Computes a target's value from the results of its part.
type Value = fn(&Figures) -> f64;

/// A performance target.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target {
    /// The part of the benchmark that measures it.
    pub(crate) part: &'static str,
    pub(crate) what: &'static str,
    /// The worst acceptable value. Without one, the figure is only reported.
    floor: Option<Bound>,
    value: Value,
    goal: Option<Bound>,
    /// The value that the goal applies to, if that is another one.
    goal_value: Option<Value>,
}

#[derive(Debug, Clone, Copy)]
enum Bound {
    Min(f64),
    Max(f64),
}

use Bound::{Max, Min};

/// The best bound that a target meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    NotMeasured,
    NoFloor,
    Missed,
    Floor,
    Goal,
}

pub(crate) const HEADER: &str = "| measure | result | floor | goal | met |\n|---|---:|---:|---:|---|\n";

pub(crate) const TARGETS: &[Target] = &[
    target("pairs", "Redis, 256 tasks: rate / rslock", Min(1.15), |all| rate_over(all, RSLOCK)).goal(1.5),
    target("peers", "Redis, 256 tasks, new names: rate / rueidislock", Min(1.8), |all| {
        rate_over(all, RUEIDISLOCK)
    })
    .goal(2.5),
    target("peers", "Redis, 256 tasks, new names: rate / redsync", Min(4.2), |all| rate_over(all, REDSYNC))
        .goal(7.0),
    target("peers", "Redis, 256 tasks, new names: rate / Redisson", Min(6.2), |all| rate_over(all, REDISSON))
        .goal(10.0),
    figure("pairs", "Redis, one task: latency / rslock", |all| latency(all, LEASEHOLD)),
    target("pairs", "Redis, one blocking thread: latency / rslock", Max(1.7), |all| {
        latency(all, LEASEHOLD_BLOCKING)
    })
    .goal(1.1),
    Target {
        goal_value: Some(|all| all.ratio(NewRedis, [LEASEHOLD, RAW], |it| it.instructions)),
        ..target(
            "instructions",
            "Redis instructions per batched lock / `SET NX` lock (floor on 7.0; goal on 8.8)",
            Max(1.1),
            |all| all.ratio(Many, [LEASEHOLD, RAW], |it| it.instructions),
        )
        .goal(0.75)
    },
    figure("hand-on", "Redis, 16 processes: default handoffs / `fair()`", |all| {
        all.ratio(Processes, [LEASEHOLD, LEASEHOLD_FAIR], |it| it.changes)
    }),
    target("held", "Client bytes per lease, a million held", Max(450.0), |all| {
        all.get(Held, HOLDER, |it| it.memory)
    })
    .goal(250.0),
    figure("etcd", "etcd: rate / put and delete", |all| rate_over(all, ETCD_PUT)),
    figure("etcd", "etcd: `fair()` handoffs / its own lock", |all| handoffs_over(all, ETCD_LOCK)),
    figure("zookeeper", "ZooKeeper: `fair()` handoffs / zookeeper-client", |all| {
        handoffs_over(all, ZOOKEEPER_RECIPE)
    }),
    target("postgres", "PostgreSQL: rate / advisory locks", Min(0.5), |all| rate_over(all, BASELINE))
        .goal(1.0),
    figure("postgres", "PostgreSQL: `fair()` handoffs / 10 ms polling", |all| handoffs_over(all, POLLING)),
    target("python", "Python, 256 asyncio tasks: rate / redis-py", Min(5.0), |all| {
        all.ratio(Many, [PYTHON_ASYNCIO, REDIS_PY], |it| it.rate)
    })
    .goal(10.0),
    figure("http", "HTTP, 64 connections: lock requests / `/healthz` requests", |all| {
        all.ratio(Many, [HTTP_LOCKS, HTTP_HEALTH], |it| it.rate)
    }),
    // The rest guard against regressions, and have no goal.
    target("semaphore", "Redis semaphore, 1,000 tasks: time / in-process", Max(3.0), |all| {
        all.ratio(Tasks, [SEMAPHORE, TOKIO_SEMAPHORE], Metrics::seconds)
    }),
    target("semaphore", "Redis semaphore: time of 10,000 tasks / 1,000", Max(12.0), |all| {
        all.get(MoreTasks, SEMAPHORE, Metrics::seconds) / all.get(Tasks, SEMAPHORE, Metrics::seconds)
    }),
    target(
        "semaphore-stores",
        "Semaphore: tasks per store that finish without an error",
        Min(300.0),
        |all| {
            let finished = STORE_SEMAPHORES.map(|(_, subject)| all.get(Tasks, subject, |it| it.pairs));
            finished.iter().sum::<f64>() / finished.len() as f64
        },
    ),
    target("http", "HTTP: the server's memory with 10,000 waiting requests, in MB", Max(300.0), |all| {
        all.get(Held, HTTP_LOCKS, |it| it.memory / 1e6)
    }),
    target("java", "Java, one thread: rate / Redisson", Min(1.0), |all| {
        all.ratio(One, [JAVA, REDISSON_THREADS], |it| it.rate)
    }),
    target("java", "Java, 64 threads: rate / Redisson", Min(1.5), |all| {
        all.ratio(Many, [JAVA, REDISSON_THREADS], |it| it.rate)
    }),
    target("dashboard", "Dashboard, 50 viewers: % of a Redis with a million other keys", Max(5.0), |all| {
        all.get(Many, DASHBOARD, |it| it.cores(it.server) * 100.0)
    }),
    target("python", "Python, one thread: rate / redis-py", Min(1.0), |all| {
        all.ratio(One, [PYTHON_BLOCKING, REDIS_PY_BLOCKING], |it| it.rate)
    }),
    target("python", "Python: memory growth over a million locks, in bytes per lock", Max(1.0), |all| {
        all.get(Held, PYTHON_ASYNCIO, |it| it.memory)
    }),
    figure("pairs", "Redis, one task: rate of `acquire()` / `attempt()`", |all| {
        all.ratio(One, [LEASEHOLD, LEASEHOLD_ATTEMPT], |it| it.rate)
    }),
    target("pairs", "Redis, 256 tasks: rate / `redis` crate with our scripts", Min(1.3), |all| {
        rate_over(all, HANDWRITTEN)
    }),
    target("pairs", "Redis, 256 tasks: rate / raw socket with our scripts", Min(0.75), |all| {
        rate_over(all, RAW_REPLAY)
    }),
    figure("hand-on", "Redis, `fair()`: scripts per handoff", |all| {
        all.get(Processes, LEASEHOLD_FAIR, |it| per_handoff(it, it.scripts))
    }),
    figure("hand-on", "Redis, `fair()`: pushes per handoff", |all| {
        all.get(Processes, LEASEHOLD_FAIR, |it| per_handoff(it, it.pushes))
    }),
    target("hand-on", "Redis, `fair()`: unfairness", Max(1.1), unfairness),
    target("hand-on", "Redis, `fair()`: wait p99 / p50", Max(3.0), |all| {
        all.get(Processes, LEASEHOLD_FAIR, |it| it.p99 / it.p50)
    }),
    figure("hand-on", "Redis: handoffs within a process / between processes", |all| {
        all.get(Tasks, LEASEHOLD, |it| it.rate) / all.get(Processes, LEASEHOLD_FAIR, |it| it.changes)
    }),
    figure("hand-on", "Redis: scripts per handoff within a process", |all| {
        all.get(Tasks, LEASEHOLD, |it| it.scripts)
    }),
    target("hand-on", "Redis, two processes of 8 tasks: unfairness", Max(1.2), |all| {
        all.get(TwoProcesses, LEASEHOLD, |it| it.unfairness)
    }),
    target("held", "Renewal delay, a million held: p99 in ms", Max(20.0), |all| {
        all.get(Held, HOLDER, |it| it.p99 / 1000.0)
    }),
    target("sqlite", "SQLite: rate / two hand-written statements", Min(0.9), |all| rate_over(all, BASELINE)),
    target("sqlite", "SQLite, `fair()`: unfairness", Max(1.2), unfairness),
    figure("sqlite", "SQLite, `fair()`: handoff p50 in ms", |all| {
        all.get(Processes, LEASEHOLD_FAIR, |it| it.handoff / 1000.0)
    }),
    target("postgres", "PostgreSQL, `fair()`: unfairness", Max(1.1), unfairness),
    target("aged", "The worst store: p99 when aged / when empty", Max(2.0), |all| {
        let ratio = |(_, subject)| all.get(Aged, subject, |it| it.p99) / all.get(Many, subject, |it| it.p99);
        // A store that was not measured makes the result NaN.
        AGED_STORES.map(ratio).into_iter().max_by(|a, b| a.abs().total_cmp(&b.abs())).unwrap_or(f64::NAN)
    }),
    target("mariadb", "MariaDB: rate / the same statements, unbatched", Min(0.9), |all| {
        rate_over(all, SQL_REPLAY)
    }),
];

const fn target(part: &'static str, what: &'static str, floor: Bound, value: Value) -> Target {
    Target { floor: Some(floor), ..figure(part, what, value) }
}

const fn figure(part: &'static str, what: &'static str, value: Value) -> Target {
    Target { part, what, floor: None, value, goal: None, goal_value: None }
}

fn rate_over(all: &Figures, other: Subject) -> f64 {
    all.ratio(Many, [LEASEHOLD, other], |it| it.rate)
}

fn handoffs_over(all: &Figures, other: Subject) -> f64 {
    all.ratio(Processes, [LEASEHOLD_FAIR, other], |it| it.changes)
}

fn latency(all: &Figures, ours: Subject) -> f64 {
    all.ratio(One, [ours, RSLOCK], |it| it.p50)
}

fn unfairness(all: &Figures) -> f64 {
    all.get(Processes, LEASEHOLD_FAIR, |it| it.unfairness)
}

/// Rounds to one decimal, because the first and last acquisitions of a round are uncontended.
fn per_handoff(metrics: &Metrics, per_lock: f64) -> f64 {
    (per_lock * metrics.rate / metrics.changes * 10.0).round() / 10.0
}

impl Target {
    const fn goal(self, goal: f64) -> Self {
        let goal = match self.floor {
            Some(Min(_)) => Some(Min(goal)),
            Some(Max(_)) => Some(Max(goal)),
            None => None,
        };
        Self { goal, ..self }
    }

    pub(crate) fn verdict(&self, figures: &Figures) -> Verdict {
        let (value, goal_value) = ((self.value)(figures), self.goal_value.unwrap_or(self.value)(figures));
        if !value.is_finite() || !goal_value.is_finite() {
            Verdict::NotMeasured
        } else if self.floor.is_none() {
            Verdict::NoFloor
        } else if self.floor.is_some_and(|floor| !floor.admits(value)) {
            Verdict::Missed
        } else if self.goal.is_some_and(|goal| goal.admits(goal_value)) {
            Verdict::Goal
        } else {
            Verdict::Floor
        }
    }

    /// Renders the target as a row under [`HEADER`].
    pub(crate) fn row(&self, figures: &Figures) -> String {
        let values = [self.value].into_iter().chain(self.goal_value);
        let result = values.map(|value| format_number(value(figures))).collect::<Vec<_>>().join("; ");
        let [floor, goal] =
            [self.floor, self.goal].map(|bound| bound.map_or_else(|| "-".to_owned(), Bound::text));
        let met = match self.verdict(figures) {
            Verdict::NotMeasured => "**not measured**",
            Verdict::NoFloor => "-",
            Verdict::Missed => "**no**",
            Verdict::Floor => "floor",
            Verdict::Goal => "goal",
        };
        format!("| {} | {result} | {floor} | {goal} | {met} |\n", self.what)
    }
}

impl Bound {
    fn admits(self, value: f64) -> bool {
        match self {
            Min(min) => value >= min,
            Max(max) => value <= max,
        }
    }

    fn text(self) -> String {
        match self {
            Min(min) => format!("≥ {min}"),
            Max(max) => format!("≤ {max}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_and_the_goal_each_apply_to_their_own_server() {
        let target = TARGETS.iter().find(|target| target.part == "instructions").unwrap();
        let verdict = |counts: &[f64]| {
            let mut figures = Figures::default();
            for (load, ours) in [Many, NewRedis].into_iter().zip(counts) {
                let counted = |instructions| Metrics { instructions, ..Metrics::default() };
                figures.add(load, [(LEASEHOLD, counted(*ours)), (RAW, counted(100.0))]);
            }
            target.verdict(&figures)
        };
        assert_eq!(verdict(&[111.0, 75.0]), Verdict::Missed);
        assert_eq!(verdict(&[70.0, 76.0]), Verdict::Floor);
        assert_eq!(verdict(&[110.0, 75.0]), Verdict::Goal);
        assert_eq!(verdict(&[110.0]), Verdict::NotMeasured);
    }

    #[test]
    fn no_target_is_met_without_figures() {
        assert!(TARGETS.iter().all(|target| target.verdict(&Figures::default()) == Verdict::NotMeasured));
    }
}
