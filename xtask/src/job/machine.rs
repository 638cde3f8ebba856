//! Describes the conditions of a run: commit, date, seed and machine.

use std::path::Path;
use std::process::Command;

use crate::ledger;

/// Where runs write their results, which changes nothing that the next run tests.
const RESULTS: [&str; 4] =
    [ledger::PAGE, crate::bench::SPEED, "testing/bench/chart.svg", "testing/bench/results.json"];

/// Returns one line per condition.
pub(super) fn describe(root: &Path, seed: u64) -> Vec<String> {
    let commit = stdout_of(root, "git", &["rev-parse", "HEAD"]);
    let exclusions = RESULTS.map(|path| format!(":(exclude){path}"));
    let mut status = vec!["status", "--porcelain", "--"];
    status.extend(exclusions.iter().map(String::as_str));
    let changed = stdout_of(root, "git", &status).lines().count();
    let state = if changed == 0 { "clean".to_owned() } else { format!("{changed} files changed") };
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    vec![
        format!("commit     {commit} ({state})"),
        format!("date       {}", stdout_of(root, "date", &["-u", "+%Y-%m-%dT%H:%M:%SZ"])),
        format!("seed       {seed}"),
        format!("system     {}", stdout_of(root, "uname", &["-srm"])),
        format!("processor  {cores} cores, {}", field(&read("/proc/cpuinfo"), "model name")),
        format!("memory     {}", field(&read("/proc/meminfo"), "MemTotal")),
        format!("load       {}", read("/proc/loadavg").trim()),
    ]
}

/// Condenses the output of `describe` to one line.
pub(super) fn summarize(lines: &[String]) -> String {
    let value = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
    let commit = value("commit");
    let changed = if commit.ends_with("(clean)") { "" } else { " and changes" };
    let date = value("date").split('T').next().unwrap_or_default();
    format!(
        "{}{changed}, {date}, seed {}, {}",
        commit.get(..7).unwrap_or_default(),
        value("seed"),
        value("processor")
    )
}

fn stdout_of(dir: &Path, program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).current_dir(dir).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

/// Returns the value for `name` in a text of `name : value` lines.
pub(crate) fn field<'a>(text: &'a str, name: &str) -> &'a str {
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    let mut values = fields.filter(|(key, _)| key.trim() == name).map(|(_, value)| value.trim());
    values.next().unwrap_or("unknown")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_not_changes() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        stdout_of(root, "git", &["init"]);
        std::fs::create_dir_all(root.join("testing/bench")).unwrap();
        for path in [ledger::PAGE, crate::bench::SPEED, "testing/bench/chart.svg"] {
            std::fs::write(root.join(path), "").unwrap();
            stdout_of(root, "git", &["add", path]);
        }
        assert!(describe(root, 1)[0].ends_with("(clean)"));
        std::fs::write(root.join("main.rs"), "").unwrap();
        assert!(describe(root, 1)[0].ends_with("(1 files changed)"));
    }

    #[test]
    fn describes_and_summarizes_the_conditions() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert!(describe(root, 7).contains(&"seed       7".to_owned()));
        assert_eq!(field("a : 1\nmodel name\t: X 3000\n", "model name"), "X 3000");
        assert_eq!(field("", "model name"), "unknown");
        let lines = ["commit     0123456789 (clean)", "date       2026-01-02T03:04:05Z", "seed       7"];
        let lines = [lines.as_slice(), &["processor  2 cores, X"]].concat().into_iter().map(str::to_owned);
        assert_eq!(summarize(&lines.collect::<Vec<_>>()), "0123456, 2026-01-02, seed 7, 2 cores, X");
    }
}
