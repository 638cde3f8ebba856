//! The tables of the page, and how figures become their rows.

use serde::{Deserialize, Serialize};

use crate::metrics::{Measured, Metrics, format_number, median};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Table {
    Waits,
    Takeover,
    Rate,
    Latency,
    ServerTime,
    Handoffs,
    Contended,
    Depth,
    Trips,
    Work,
    CallTrips,
    Counts,
    Growth,
    Single,
}

impl Table {
    pub(super) const ALL: [Self; 14] = [
        Self::Waits,
        Self::Takeover,
        Self::Rate,
        Self::Latency,
        Self::ServerTime,
        Self::Handoffs,
        Self::Contended,
        Self::Depth,
        Self::Trips,
        Self::Work,
        Self::CallTrips,
        Self::Counts,
        Self::Growth,
        Self::Single,
    ];

    /// Returns the title, and the first two lines of the table.
    pub(super) fn head(self) -> (&'static str, &'static str) {
        match self {
            Self::Waits => (
                "99th percentile of the wait in ms, with 8 contenders on Redis, a 5 ms hold and a 1 ms round trip",
                "| Language | Peer | Leasehold | Peer's | Ratio | Median, ours / peer's | Locks/s, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|--:|---|",
            ),
            Self::Takeover => (
                "Seconds until a waiter on Redis has the lock of a process that ended without a release",
                "| Language and ending | Peer | Leasehold | Peer's | Ratio | Part |\n|---|---|--:|--:|--:|---|",
            ),
            Self::Rate => (
                "Locks per second, without contention",
                "| Workload | Peer | Leasehold | Peer's | Ratio | p99 in ms, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|---|",
            ),
            Self::Latency => (
                "Median time of one caller's lock, in µs",
                "| Workload | Peer | Leasehold | Peer's | Ratio | Part |\n|---|---|--:|--:|--:|---|",
            ),
            Self::ServerTime => (
                "The server's CPU time for a lock that is not batched, in µs",
                "| Workload | Peer | Leasehold | Peer's | Ratio | Part |\n|---|---|--:|--:|--:|---|",
            ),
            Self::Handoffs => (
                "Handoffs per second, with 16 processes on one name, a 5 ms hold and a 1 ms round trip",
                "| Store | Peer | Leasehold | Peer's | Ratio | Locks/s, ours / peer's | Unfairness, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|--:|---|",
            ),
            Self::Contended => (
                "Locks per second, with 16 processes on one name and no hold or delay",
                "| Store | Peer | Leasehold | Peer's | Ratio | Handoffs/s, ours / peer's | Unfairness, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|--:|---|",
            ),
            Self::Depth => (
                "Round trips of a handoff",
                "| Store | Sequential round trips | Elapsed time, in round trips | Part |\n|---|--:|--:|---|",
            ),
            Self::Trips => (
                "Sequential round trips of `leasehold run --once daily`",
                "| Store | Daily run | A job's first run | Already done | Part |\n|---|--:|--:|--:|---|",
            ),
            Self::Work => (
                "First idempotent calls, or firings, per second",
                "| Workload | Peer | Leasehold | Peer's | Ratio | p99 in ms, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|---|",
            ),
            Self::CallTrips => (
                "Sequential round trips of an idempotent call",
                "| Store | First call | Repeat | Part |\n|---|--:|--:|---|",
            ),
            Self::Counts => {
                ("What calls and jobs cost PostgreSQL", "| Measure | Count | Part |\n|---|--:|---|")
            }
            Self::Growth => (
                "How costs grow with holders and records",
                "| Measure | Few | Many | Ratio | Part |\n|---|--:|--:|--:|---|",
            ),
            Self::Single => ("Other costs", "| Measure | Result | Part |\n|---|---|---|"),
        }
    }
}

/// One line of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(super) table: Table,
    /// A comparison begins with the workload and the peer.
    pub(super) cells: Vec<String>,
    /// Leasehold's speed as a multiple of the peer's.
    pub(super) speedup: Option<f64>,
}

type Metric = fn(&Metrics) -> f64;

impl Row {
    /// Returns a row of one kind, such as [`Row::rate`], for each peer, and for the baseline if it was measured.
    pub(crate) fn against<'a>(
        kind: fn(&str, &Measured, &Measured) -> Self,
        workload: &str,
        ours: &'a Measured,
        peers: impl IntoIterator<Item = &'a Measured>,
    ) -> Vec<Self> {
        let others = peers.into_iter().chain(ours.baseline.as_deref());
        others.map(|other| kind(workload, ours, other)).collect()
    }

    pub(crate) fn waits(language: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(
            Table::Waits,
            language,
            [ours, peer],
            |it| it.wait_p99 / 1000.0,
            &[|it| it.wait_p50 / 1000.0, |it| it.rate],
        )
    }

    pub(crate) fn takeover(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Takeover, workload, [ours, peer], |it| it.wait_p50 / 1e6, &[])
    }

    pub(crate) fn rate(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Rate, workload, [ours, peer], |it| it.rate, &[|it| it.p99 / 1000.0])
    }

    pub(crate) fn work(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self { table: Table::Work, ..Self::rate(workload, ours, peer) }
    }

    pub(crate) fn latency(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Latency, workload, [ours, peer], |it| it.p50, &[])
    }

    pub(crate) fn server_time(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::ServerTime, workload, [ours, peer], |it| it.server, &[])
    }

    pub(crate) fn handoffs(store: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(
            Table::Handoffs,
            store,
            [ours, peer],
            |it| it.changes,
            &[|it| it.rate, |it| it.unfairness],
        )
    }

    /// Like `handoffs`, for a store without a peer.
    pub(crate) fn handoffs_alone(store: &str, ours: &Measured) -> Self {
        let [changes, rate, unfairness] =
            [ours.metrics.changes, ours.metrics.rate, ours.metrics.unfairness].map(format_number);
        let cells = [store, "none", &changes, "-", "-", &rate, &unfairness].map(str::to_owned).to_vec();
        Self { table: Table::Handoffs, cells, speedup: None }
    }

    pub(crate) fn depth(store: &str, trips: u32, elapsed: f64) -> Self {
        let cells = vec![store.to_owned(), trips.to_string(), format!("{elapsed:.1}")];
        Self { table: Table::Depth, cells, speedup: None }
    }

    pub(crate) fn contended(store: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(
            Table::Contended,
            store,
            [ours, peer],
            |it| it.rate,
            &[|it| it.changes, |it| it.unfairness],
        )
    }

    pub(crate) fn trips(store: &str, counts: [u32; 3]) -> Self {
        let cells = [store.to_owned()].into_iter().chain(counts.map(|count| count.to_string())).collect();
        Self { table: Table::Trips, cells, speedup: None }
    }

    pub(crate) fn call_trips(store: &str, [first, repeat]: [f64; 2]) -> Self {
        let cells = vec![store.to_owned(), first.to_string(), repeat.to_string()];
        Self { table: Table::CallTrips, cells, speedup: None }
    }

    pub(crate) fn growth(what: &str, [few, many]: [f64; 2]) -> Self {
        let cells = [what.to_owned()].into_iter().chain([few, many, many / few].map(format_number)).collect();
        Self { table: Table::Growth, cells, speedup: None }
    }

    pub(crate) fn count(what: &str, result: String) -> Self {
        Self { table: Table::Counts, ..Self::single(what, result) }
    }

    pub(crate) fn single(what: &str, result: String) -> Self {
        Self { table: Table::Single, cells: vec![what.to_owned(), result], speedup: None }
    }

    fn comparison(
        table: Table,
        workload: &str,
        sides: [&Measured; 2],
        main: Metric,
        more: &[Metric],
    ) -> Self {
        let is_cost = matches!(table, Table::Waits | Table::Takeover | Table::Latency | Table::ServerTime);
        let [ours, theirs] = sides.map(|side| main(&side.metrics));
        let ratios = paired_ratios(sides, main);
        let ratio = median(ratios.clone());
        let speedup = if is_cost { 1.0 / ratio } else { ratio };
        let ratio = format_number(ratio);
        let ratio = if speedup < 1.0 { format!("**{ratio}**") } else { ratio };
        let mut cells = vec![
            workload.to_owned(),
            sides[1].name.to_owned(),
            format_number(ours),
            format_number(theirs),
            ratio + &spread(&ratios),
        ];
        cells.extend(
            more.iter().map(|metric| sides.map(|side| format_number(metric(&side.metrics))).join(" / ")),
        );
        Self { table, cells, speedup: Some(speedup) }
    }
}

/// Returns the ratio of each round, in ascending order.
fn paired_ratios([ours, theirs]: [&Measured; 2], metric: Metric) -> Vec<f64> {
    let rounds = ours.rounds.iter().zip(&theirs.rounds);
    let mut ratios: Vec<_> = rounds.map(|(ours, theirs)| metric(ours) / metric(theirs)).collect();
    ratios.sort_by(f64::total_cmp);
    ratios
}

/// Formats the first and the last ratio, if there are several.
fn spread(ratios: &[f64]) -> String {
    match *ratios {
        [lowest, .., highest] => format!(" ({}–{})", format_number(lowest), format_number(highest)),
        [] | [_] => String::new(),
    }
}
