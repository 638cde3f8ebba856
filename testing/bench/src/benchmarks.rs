//! The benchmarks, one module each. Each produces tables and performance targets.

mod flames;
mod handoff;
mod renewal;
mod uncontended;
mod instructions;
mod stores;

use leasehold_harness::Trouble;

use crate::runner::Effort;
use crate::metrics::{Aim, Figures, short};
use crate::perf::Samples;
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
    pub picture: Picture,
    /// The performance targets.
    pub aims: Vec<Aim>,
}

/// A table's chart, with its title.
#[derive(Debug)]
pub enum Picture {
    /// One bar per row.
    Bars(&'static str, Vec<(&'static str, f64)>),
    /// One flame graph per row.
    Flames(&'static str, Vec<(&'static str, Samples)>),
}

/// A named benchmark.
struct Part {
    name: &'static str,
    measure: fn(Effort) -> Result<Vec<Table>, Trouble>,
}

const PARTS: &[Part] = &[
    Part { name: "pairs", measure: uncontended::measure },
    Part { name: "hand-on", measure: handoff::measure },
    Part { name: "held", measure: renewal::measure },
    Part { name: "sqlite", measure: stores::sqlite },
    Part { name: "etcd", measure: stores::etcd },
    Part { name: "zookeeper", measure: stores::zookeeper },
    Part { name: "postgres", measure: stores::postgres },
    Part { name: "mariadb", measure: stores::mariadb },
    Part { name: "profile", measure: instructions::measure },
    Part { name: "flames", measure: flames::measure },
];

/// Runs all benchmarks, or those in `only`, and prints their results.
///
/// # Errors
///
/// Returns an error if a name is unknown, a server does not start, or a subject fails.
pub fn measure(effort: Effort, only: &[String]) -> Result<Vec<Table>, Trouble> {
    let unknown = only.iter().find(|name| PARTS.iter().all(|part| part.name != **name));
    if let Some(unknown) = unknown {
        let names: Vec<_> = PARTS.iter().map(|part| part.name).collect();
        return Err(format!("unknown benchmark {unknown}; expected one of {}", names.join(", ")).into());
    }
    let mut tables = Vec::new();
    for part in PARTS.iter().filter(|part| only.is_empty() || only.iter().any(|name| name == part.name)) {
        for table in (part.measure)(effort)? {
            println!("{}", table.markdown());
            table.aims.iter().for_each(|aim| println!("{aim}"));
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
type All = [(Subject, Figures)];

/// Builds one row per subject.
fn rows(all: &All, cells: impl Fn(Subject, &Figures) -> Vec<String>) -> Vec<(&'static str, Vec<String>)> {
    all.iter().map(|(subject, figures)| (subject.name, cells(*subject, figures))).collect()
}

/// Builds one bar per subject.
fn bars(all: &All, figure: fn(&Figures) -> f64) -> Vec<(&'static str, f64)> {
    all.iter().map(|(subject, figures)| (subject.name, figure(figures))).collect()
}

/// Returns a subject's results, or zeros if it is not installed.
fn of(all: &All, subject: Subject) -> Figures {
    all.iter().find(|(other, _)| *other == subject).map(|(_, figures)| *figures).unwrap_or_default()
}

/// Formats a value with its ratio to `other`.
fn beside(figure: f64, other: f64) -> String {
    format!("{} ({:.2})", short(figure), figure / other)
}
