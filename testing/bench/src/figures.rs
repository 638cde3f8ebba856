//! The results of one part of the benchmark, and its table.

use crate::metrics::{Metrics, format_number};
use crate::subjects::Subject;

/// The workloads that one part can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    /// One task, uncontended.
    One,
    /// Many tasks on one client, uncontended.
    Many,
    /// Several processes contend for one lock.
    Processes,
    /// The tasks of one process contend for one lock.
    Tasks,
    /// Like `Tasks`, with ten times as many.
    MoreTasks,
    /// The tasks of two processes contend for one lock.
    TwoProcesses,
    /// One process holds many leases.
    Held,
    /// Like `Many`, on the newest Redis.
    NewRedis,
    /// Like `Many`, on a store that has been in use for long.
    Aged,
}

/// Selects or computes one figure.
pub(crate) type Metric = fn(&Metrics) -> f64;

/// A column's heading and contents.
pub(crate) type Column = (&'static str, Load, Metric);

/// The results of each subject in each workload.
#[derive(Debug, Default)]
pub(crate) struct Figures(Vec<(Load, Subject, Metrics)>);

impl Figures {
    pub(crate) fn add(&mut self, load: Load, results: impl IntoIterator<Item = (Subject, Metrics)>) {
        self.0.extend(results.into_iter().map(|(subject, metrics)| (load, subject, metrics)));
    }

    /// Returns one figure, or NaN if it was not measured.
    pub(crate) fn get(&self, load: Load, subject: Subject, metric: Metric) -> f64 {
        let found = self.0.iter().find(|entry| (entry.0, entry.1) == (load, subject));
        found.map_or(f64::NAN, |(.., metrics)| metric(metrics))
    }

    /// Divides one subject's figure by another's.
    pub(crate) fn ratio(&self, load: Load, [ours, theirs]: [Subject; 2], metric: Metric) -> f64 {
        self.get(load, ours, metric) / self.get(load, theirs, metric)
    }

    /// Renders one Markdown row per subject.
    pub(crate) fn rows(&self, columns: &[Column]) -> String {
        let (mut rows, mut seen) = (String::new(), Vec::new());
        for (_, subject, _) in &self.0 {
            if !seen.contains(subject) {
                seen.push(*subject);
                let cell = |(_, load, metric): &Column| format_number(self.get(*load, *subject, *metric));
                let cells: Vec<_> = columns.iter().map(cell).collect();
                rows.push_str(&format!("| {} | {} |\n", subject.name, cells.join(" | ")));
            }
        }
        rows
    }
}
