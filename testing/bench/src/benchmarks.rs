//! The benchmarks, one module each. Each produces tables and performance targets.

mod flames;
mod handoff;
mod instructions;
mod renewal;
mod stores;
mod uncontended;

use leasehold_harness::BoxError;

use crate::metrics::{Metrics, Target, format_number};
use crate::perf::Samples;
use crate::runner::Budget;
use crate::subjects::Subject;

/// The results of one benchmark.
#[derive(Debug)]
pub struct Table {
    /// The base name of the chart file.
    pub file: &'static str,
    /// The heading.
    pub title: &'static str,
    /// A short description of the method.
    pub text: &'static str,
    /// The column names.
    pub columns: Vec<&'static str>,
    /// Each row's label and cells.
    pub rows: Vec<(&'static str, Vec<String>)>,
    /// The chart.
    pub chart: Chart,
    /// The performance targets.
    pub targets: Vec<Target>,
}

/// A table's chart, with its title.
#[derive(Debug)]
pub enum Chart {
    /// One bar per row.
    Bars(&'static str, Vec<(&'static str, f64)>),
    /// One flame graph per row.
    Flames(&'static str, Vec<(&'static str, Samples)>),
}

/// A named benchmark.
struct Benchmark {
    name: &'static str,
    measure: fn(Budget) -> Result<Vec<Table>, BoxError>,
}

const BENCHMARKS: &[Benchmark] = &[
    Benchmark { name: "pairs", measure: uncontended::measure },
    Benchmark { name: "hand-on", measure: handoff::measure },
    Benchmark { name: "held", measure: renewal::measure },
    Benchmark { name: "sqlite", measure: stores::sqlite },
    Benchmark { name: "etcd", measure: stores::etcd },
    Benchmark { name: "zookeeper", measure: stores::zookeeper },
    Benchmark { name: "postgres", measure: stores::postgres },
    Benchmark { name: "mariadb", measure: stores::mariadb },
    Benchmark { name: "profile", measure: instructions::measure },
    Benchmark { name: "flames", measure: flames::measure },
];

/// Runs all benchmarks, or those in `only`, and prints their results.
///
/// # Errors
///
/// Returns an error if a name is unknown, a server does not start, or a subject fails.
pub fn measure(budget: Budget, only: &[String]) -> Result<Vec<Table>, BoxError> {
    let unknown = only.iter().find(|name| BENCHMARKS.iter().all(|part| part.name != **name));
    if let Some(unknown) = unknown {
        let names: Vec<_> = BENCHMARKS.iter().map(|part| part.name).collect();
        return Err(format!("unknown benchmark {unknown}; expected one of {}", names.join(", ")).into());
    }
    let mut tables = Vec::new();
    for part in BENCHMARKS.iter().filter(|part| only.is_empty() || only.iter().any(|name| name == part.name))
    {
        for table in (part.measure)(budget)? {
            println!("{}", table.markdown());
            table.targets.iter().for_each(|target| println!("{target}"));
            tables.push(table);
        }
    }
    Ok(tables)
}

impl Table {
    /// Renders the table as Markdown, without its chart.
    #[must_use]
    pub fn markdown(&self) -> String {
        let Self { title, text, columns, rows, .. } = self;
        let mut page = format!("## {title}\n\n{text}\n\n| | {} |\n|---|", columns.join(" | "));
        page.push_str(&"---:|".repeat(columns.len()));
        for (name, cells) in rows {
            page.push_str(&format!("\n| {name} | {} |", cells.join(" | ")));
        }
        page + "\n"
    }
}

/// The results of all subjects.
type Results = [(Subject, Metrics)];

/// Builds one row per subject.
fn rows(all: &Results, cells: impl Fn(Subject, &Metrics) -> Vec<String>) -> Vec<(&'static str, Vec<String>)> {
    all.iter().map(|(subject, metrics)| (subject.name, cells(*subject, metrics))).collect()
}

/// Builds one bar per subject.
fn bars(all: &Results, metric: fn(&Metrics) -> f64) -> Vec<(&'static str, f64)> {
    all.iter().map(|(subject, metrics)| (subject.name, metric(metrics))).collect()
}

/// Returns a subject's results, or zeros if it is not installed.
fn of(all: &Results, subject: Subject) -> Metrics {
    all.iter().find(|(other, _)| *other == subject).map(|(_, metrics)| *metrics).unwrap_or_default()
}

/// Formats a value with its ratio to `other`.
fn with_ratio(metric: f64, other: f64) -> String {
    format!("{} ({:.2})", format_number(metric), metric / other)
}
