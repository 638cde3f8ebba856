//! Publishes results: the figures as JSON, and from them the chart and the page's section of results.

mod chart;
mod row;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use leasehold_harness::BoxError;
use serde::{Deserialize, Serialize};

pub(crate) use self::row::Row;
use self::row::Table;

/// The headings between which the page is generated.
const BEGIN: &str = "\n## Results\n";
const END: &str = "\n## Method\n";
const CHART: &str = "chart.svg";
/// Keeps the results of the parts that a run leaves out.
const RESULTS: &str = "results.json";

/// The results of one part.
#[derive(Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub(crate) part: String,
    /// The commit, the date, the machine and the method.
    pub(crate) source: String,
    pub(crate) rows: Vec<Row>,
}

impl Outcome {
    /// Returns the part's name if it failed.
    #[must_use]
    pub fn failed(&self) -> Option<&str> {
        self.rows.is_empty().then_some(&self.part)
    }
}

/// Renders the tables that have rows.
pub(crate) fn tables(outcomes: &[&Outcome]) -> String {
    let mut markdown = String::new();
    for table in Table::ALL {
        let mut lines = String::new();
        for Outcome { part, rows, .. } in outcomes {
            for row in rows.iter().filter(|row| row.table == table) {
                lines.push_str(&format!("| {} | `{part}` |\n", row.cells.join(" | ")));
            }
        }
        if !lines.is_empty() {
            let (title, head) = table.head();
            markdown.push_str(&format!("\n### {title}\n\n{head}\n{lines}"));
        }
    }
    markdown
}

/// Says where the figures come from, and which of all `parts` have none.
fn sources(outcomes: &[&Outcome], parts: &[&str]) -> String {
    let mut by_source = BTreeMap::<_, Vec<_>>::new();
    for outcome in outcomes {
        by_source.entry(&outcome.source).or_default().push(outcome.part.as_str());
    }
    let mut groups: Vec<_> = by_source.into_iter().collect();
    groups.sort_by_key(|(_, parts)| std::cmp::Reverse(parts.len()));
    let mut lines = String::new();
    for (index, (source, parts)) in groups.iter().enumerate() {
        let subject = if groups.len() == 1 {
            "Measured".to_owned()
        } else if index == 0 {
            "- Parts that this list does not name: measured".to_owned()
        } else {
            format!("- `{}`: measured", parts.join("`, `"))
        };
        lines.push_str(&format!("{subject} at {source}.\n"));
    }
    let mut missing = parts.to_vec();
    missing.retain(|part| outcomes.iter().all(|outcome| outcome.part != *part));
    if !missing.is_empty() {
        lines.push_str(&format!("\nStill not measured: `{}`.\n", missing.join(",")));
    }
    lines
}

/// Updates the page, and the chart and the figures beside it. Of all `parts`, those without a `new` outcome keep
/// their published one.
///
/// # Errors
///
/// Returns an error if a file cannot be read or written, or the page lacks its headings.
pub fn publish(page: &Path, parts: &[&str], new: &[Outcome]) -> Result<(), BoxError> {
    let old: Vec<Outcome> = match std::fs::read(page.with_file_name(RESULTS)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => serde_json::from_slice(&read?)?,
    };
    let newest = |part: &&str| new.iter().chain(&old).find(|outcome| outcome.part == *part);
    let outcomes: Vec<_> = parts.iter().filter_map(newest).filter(|it| it.failed().is_none()).collect();
    let lines = outcomes.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    std::fs::write(page.with_file_name(RESULTS), format!("[\n{}\n]\n", lines.join(",\n")))?;

    let mut results = format!("\n{}", sources(&outcomes, parts));
    if let Some(svg) = chart::draw(&outcomes.iter().flat_map(|outcome| &outcome.rows).collect::<Vec<_>>()) {
        std::fs::write(page.with_file_name(CHART), svg)?;
        results.push_str(&format!("\n![Leasehold's speed as a multiple of each peer's]({CHART})\n"));
    }
    let text = std::fs::read_to_string(page)?;
    let frame = text.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = frame.ok_or("the page lacks the headings Results and Method")?;
    Ok(std::fs::write(page, format!("{before}{BEGIN}{results}{}{END}{after}", tables(&outcomes)))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Measured, Metrics};

    fn side(figure: f64) -> Measured {
        Measured::new(
            "rslock",
            vec![Metrics { rate: figure, p50: figure, p99: 2000.0, ..Metrics::default() }],
        )
    }

    fn outcome(part: &str, source: &str, rows: &[Row]) -> Outcome {
        Outcome { part: part.to_owned(), source: source.to_owned(), rows: rows.to_vec() }
    }

    #[test]
    fn a_lower_rate_and_a_higher_latency_are_losses() {
        let low = side(100.0);
        let high = side(200.0);
        let rows = [Row::rate("", &low, &high), Row::latency("", &high, &low), Row::latency("", &low, &high)];
        let shown = rows.each_ref().map(|row| (row.cells[4].as_str(), row.speedup.unwrap()));
        assert_eq!(shown, [("**0.50**", 0.5), ("**2.00**", 0.5), ("0.50", 2.0)]);
        let svg = chart::draw(&rows.each_ref()).unwrap();
        assert_eq!(["class=\"loss\"", "class=\"win\""].map(|class| svg.matches(class).count()), [2, 1]);
    }

    #[test]
    fn a_ratio_has_the_spread_of_its_rounds() {
        let round = |changes| Metrics { changes, rate: 500.0, ..Metrics::default() };
        let ours = Measured::new("ours", [90.0, 40.0, 120.0].map(round).to_vec());
        let theirs = Measured::new("theirs", [100.0, 80.0, 100.0].map(round).to_vec());
        assert_eq!(Row::handoffs("", &ours, &theirs).cells[4], "**0.90** (0.50–1.20)");
    }

    #[test]
    fn a_ratio_is_the_median_of_paired_rounds() {
        // The machine's speed halves in the middle of the second round. The medians alone would say 1.60.
        let round = |rate| Metrics { rate, ..Metrics::default() };
        let ours = Measured::new("ours", [160.0, 160.0, 80.0].map(round).to_vec());
        let theirs = Measured::new("theirs", [200.0, 100.0, 100.0].map(round).to_vec());
        let row = Row::rate("", &ours, &theirs);
        assert_eq!(row.cells[2..5], ["160", "100", "**0.80** (0.80–1.60)"]);
        assert_eq!(row.speedup, Some(0.8));
    }

    #[test]
    fn a_baseline_gets_a_row_after_the_peers() {
        let ours = Measured { baseline: Some(Box::new(side(50.0))), ..side(200.0) };
        let rows = Row::against(Row::rate, "", &ours, [&side(100.0)]);
        assert_eq!(rows.iter().map(|row| row.speedup).collect::<Vec<_>>(), [Some(2.0), Some(4.0)]);
    }

    #[test]
    fn publishing_replaces_only_the_parts_that_ran() {
        let folder = tempfile::tempdir().unwrap();
        let page = folder.path().join("README.md");
        std::fs::write(&page, "# Title\n\n## Results\n\nstale\n\n## Method\n\nKept.\n").unwrap();
        let published = |new: &[Outcome]| {
            publish(&page, &["a", "b", "c"], new).unwrap();
            std::fs::read_to_string(&page).unwrap()
        };
        let rate = |ours| [Row::rate("Redis", &side(ours), &side(100.0))];
        let text = published(&["a", "b", "c"].map(|part| outcome(part, "old", &rate(300.0))));
        assert!(text.starts_with("# Title\n\n## Results\n\nMeasured at old.\n\n!["), "{text}");
        assert!(text.ends_with("| `c` |\n\n## Method\n\nKept.\n"), "{text}");

        let text = published(&[outcome("b", "new", &rate(400.0))]);
        assert!(text.contains("does not name: measured at old.\n- `b`: measured at new.\n"), "{text}");
        assert!(
            text.contains("| 3.00 | 2.00 / 2.00 | `a` |\n| Redis | rslock | 400 | 100 | 4.00 |"),
            "{text}"
        );
        assert!(std::fs::read_to_string(folder.path().join(CHART)).unwrap().contains(">4.00<"));

        let text = published(&[outcome("a", "failed", &[])]);
        assert!(text.contains("not measured: `a`") && !text.contains("| `a` |"), "{text}");
    }
}
