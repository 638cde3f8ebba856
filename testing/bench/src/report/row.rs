//! The tables of the page, and how figures become their rows.

use serde::{Deserialize, Serialize};

use crate::metrics::{Measured, Metrics, format_number};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Table {
    Rate,
    Latency,
    Contended,
    Trips,
    Single,
}

impl Table {
    pub(super) const ALL: [Self; 5] = [Self::Rate, Self::Latency, Self::Contended, Self::Trips, Self::Single];

    /// Returns the title, and the first two lines of the table.
    pub(super) fn head(self) -> (&'static str, &'static str) {
        match self {
            Self::Rate => (
                "Locks per second, without contention",
                "| Workload | Peer | Leasehold | Peer's | Ratio | p99 in ms, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|---|",
            ),
            Self::Latency => (
                "Median time of one caller's lock, in µs",
                "| Workload | Peer | Leasehold | Peer's | Ratio | Part |\n|---|---|--:|--:|--:|---|",
            ),
            Self::Contended => (
                "Locks per second, with 16 processes on one name",
                "| Store | Peer | Leasehold | Peer's | Ratio | Handoffs/s, ours / peer's | Unfairness, ours / peer's | Part |\n\
                 |---|---|--:|--:|--:|--:|--:|---|",
            ),
            Self::Trips => (
                "Sequential round trips of `leasehold run --once daily`",
                "| Store | Daily run | A job's first run | Already done | Part |\n|---|--:|--:|--:|---|",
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
    pub(crate) fn rate(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Rate, workload, [ours, peer], &[|it| it.p99 / 1000.0])
    }

    pub(crate) fn latency(workload: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Latency, workload, [ours, peer], &[])
    }

    pub(crate) fn contended(store: &str, ours: &Measured, peer: &Measured) -> Self {
        Self::comparison(Table::Contended, store, [ours, peer], &[|it| it.changes, |it| it.unfairness])
    }

    pub(crate) fn trips(store: &str, counts: [u32; 3]) -> Self {
        let cells = [store.to_owned()].into_iter().chain(counts.map(|count| count.to_string())).collect();
        Self { table: Table::Trips, cells, speedup: None }
    }

    pub(crate) fn single(what: &str, result: String) -> Self {
        Self { table: Table::Single, cells: vec![what.to_owned(), result], speedup: None }
    }

    fn comparison(table: Table, workload: &str, sides: [&Measured; 2], more: &[Metric]) -> Self {
        let is_time = table == Table::Latency;
        let [ours, theirs] = sides.map(|side| if is_time { side.metrics.p50 } else { side.metrics.rate });
        let speedup = if is_time { theirs / ours } else { ours / theirs };
        let ratio = format_number(ours / theirs);
        let ratio = if speedup < 1.0 { format!("**{ratio}**") } else { ratio };
        let mut cells = vec![
            workload.to_owned(),
            sides[1].name.to_owned(),
            format_number(ours),
            format_number(theirs),
            ratio,
        ];
        cells.extend(
            more.iter().map(|metric| sides.map(|side| format_number(metric(&side.metrics))).join(" / ")),
        );
        Self { table, cells, speedup: Some(speedup) }
    }
}
