//! What is measured: a file for each question, which gives a table and what is aimed at.

mod flames;
mod hand_on;
mod held;
mod pairs;
mod profile;
mod stores;

use leasehold_harness::puppet::Trouble;

use crate::field::Effort;
use crate::figures::{Aim, Figures, short};
use crate::samples::Samples;
use crate::subjects::Subject;

/// What came of one question.
#[derive(Debug)]
pub struct Table {
    /// By which its picture is called.
    pub file: &'static str,
    /// The question, as a heading.
    pub title: &'static str,
    /// What was done, in a sentence or two.
    pub text: &'static str,
    /// The names of the figures.
    pub columns: Vec<&'static str>,
    /// Who it is about, and a cell for each column.
    pub rows: Vec<(&'static str, Vec<String>)>,
    /// What is drawn.
    pub picture: Picture,
    /// What was aimed at.
    pub aims: Vec<Aim>,
}

/// What is drawn beside a table, under this heading.
#[derive(Debug)]
pub enum Picture {
    /// One figure of each.
    Bars(&'static str, Vec<(&'static str, f64)>),
    /// A flame graph of each.
    Flames(&'static str, Vec<(&'static str, Samples)>),
}

/// Asks a question.
struct Part {
    name: &'static str,
    measure: fn(Effort) -> Result<Vec<Table>, Trouble>,
}

const PARTS: &[Part] = &[
    Part { name: "pairs", measure: pairs::measure },
    Part { name: "hand-on", measure: hand_on::measure },
    Part { name: "held", measure: held::measure },
    Part { name: "sqlite", measure: stores::sqlite },
    Part { name: "etcd", measure: stores::etcd },
    Part { name: "zookeeper", measure: stores::zookeeper },
    Part { name: "postgres", measure: stores::postgres },
    Part { name: "mariadb", measure: stores::mariadb },
    Part { name: "profile", measure: profile::measure },
    Part { name: "flames", measure: flames::measure },
];

/// Asks all questions, or only these, and prints what comes of each.
///
/// # Errors
///
/// When a server does not start, or somebody who is measured fails.
pub fn measure(effort: Effort, only: &[String]) -> Result<Vec<Table>, Trouble> {
    let unknown = only.iter().find(|name| PARTS.iter().all(|part| part.name != **name));
    if let Some(unknown) = unknown {
        let names: Vec<_> = PARTS.iter().map(|part| part.name).collect();
        return Err(format!("there is no part {unknown}: {}", names.join(", ")).into());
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
    /// As it stands on the page, without its picture.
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

/// The figures of all who took part.
type All = [(Subject, Figures)];

/// A row for each.
fn rows(all: &All, cells: impl Fn(Subject, &Figures) -> Vec<String>) -> Vec<(&'static str, Vec<String>)> {
    all.iter().map(|(subject, figures)| (subject.name, cells(*subject, figures))).collect()
}

/// A bar for each.
fn bars(all: &All, figure: fn(&Figures) -> f64) -> Vec<(&'static str, f64)> {
    all.iter().map(|(subject, figures)| (subject.name, figure(figures))).collect()
}

/// The figures of one of them, all zero where it was not on this machine.
fn of(all: &All, subject: Subject) -> Figures {
    all.iter().find(|(other, _)| *other == subject).map(|(_, figures)| *figures).unwrap_or_default()
}

/// A figure, and how it compares with another one.
fn beside(figure: f64, other: f64) -> String {
    format!("{} ({:.2})", short(figure), figure / other)
}
