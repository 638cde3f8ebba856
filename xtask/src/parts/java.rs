//! The part that checks the Java binding.

use std::path::Path;

use super::programs::{TIME_LIMIT, build_programs, text, with_stores};
use crate::Result;
use crate::command::{CommandLine, Exit};
use crate::context::Session;
use crate::servers::on_path;
use crate::tally::Tally;

/// What the JVM prints about a misuse of JNI, and what Surefire prints about any output of the JVM itself.
const JNI_WARNINGS: [&str; 3] = ["WARNING in native method", "WARNING: JNI", "Corrupted channel"];

const REPOSITORY: &str = "java/repository";

fn maven(command: CommandLine, target: &Path) -> CommandLine {
    command
        .args(["--batch-mode", "--no-transfer-progress", "--file", "bindings/java"])
        .args([format!("-Dmaven.repo.local={}", text(&target.join(REPOSITORY)))])
        .args([format!("-Dcargo.target={}", text(target))])
        .args([format!("-Dnative.directory={}", text(&target.join("debug")))])
        .env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
}

/// Runs Maven up to `phase` with the workspace's own build of the library, unless Java or one of `tools` is missing.
/// Returns whether that succeeded.
pub(super) fn build(session: &mut Session<'_>, phase: &str, tools: &[&str]) -> Result<bool> {
    if let Some(missing) = ["javac", "mvn"].iter().chain(tools).find(|tool| !on_path(tool)) {
        session.skipped.push(format!("{missing} is not installed"));
        return Ok(false);
    }
    let build = maven(CommandLine::new("mvn"), session.context.target()).args([phase]).timeout(TIME_LIMIT);
    Ok(build_programs(session)? && session.run_checked(&build)?)
}

/// Installs the jar in a repository under `target`, and tests it.
pub(super) fn binding(session: &mut Session<'_>) -> Result<()> {
    if !build(session, "install", &["go", "python3"])? {
        return Ok(());
    }
    let (root, target) = (session.context.root(), session.context.target());
    let test = maven(with_stores(session, "mvn"), target)
        .args(["-Pcheck", "checkstyle:check", "test"])
        .args(session.context.filter.iter().map(|filter| format!("-Dtest={filter}")).take(1))
        .env("LEASEHOLD_TEST_ROOT", text(root))
        .env("LEASEHOLD_TEST_EXECUTABLE", text(&target.join("debug/leasehold")))
        .env("LEASEHOLD_TEST_MAVEN_REPOSITORY", text(&target.join(REPOSITORY)));
    let outcome = session.capture(&test)?;
    let tally = tally(&outcome.output);
    session.tally += tally;
    let is_clean = JNI_WARNINGS.iter().all(|warning| !outcome.output.contains(warning));
    if outcome.exit != Exit::Success || tally.passed == 0 || tally.skipped > 0 || !is_clean {
        session.fail(&test, if is_clean { "" } else { "the JVM printed a warning\n" }, &outcome.output);
    }
    Ok(())
}

/// Reads the counts in Surefire's summary.
fn tally(output: &str) -> Tally {
    let summary = output.lines().rfind(|line| line.contains("] Tests run: ")).unwrap_or_default();
    let count = |label: &str| {
        let digits = summary.split_once(label).and_then(|(_, rest)| rest.split(',').next());
        digits.and_then(|digits| digits.trim().parse().ok()).unwrap_or(0)
    };
    let (failed, skipped) = (count("Failures:") + count("Errors:"), count("Skipped:"));
    Tally { passed: count("run:") - failed - skipped, failed, skipped }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_counts_of_surefire() {
        let output = "[INFO] Tests run: 1, Failures: 0, Errors: 0, Skipped: 0, Time elapsed: 1 s\n\
                      [ERROR] Tests run: 30, Failures: 2, Errors: 1, Skipped: 4\n[INFO] BUILD FAILURE\n";
        assert_eq!(tally(output), Tally { passed: 23, failed: 3, skipped: 4 });
    }
}
