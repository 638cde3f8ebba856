//! The parts that check the Java binding and the Spring Boot starter.

use std::path::Path;

use super::programs::{TIME_LIMIT, build_programs, text, with_stores};
use crate::command::{CommandLine, Exit};
use crate::context::{Session, Tier};
use crate::servers::on_path;
use crate::tally::Tally;
use crate::{Result, failed_tests};

/// What the JVM prints about a misuse of JNI, and what Surefire prints about any output of the JVM itself.
const JNI_WARNINGS: [&str; 3] = ["WARNING in native method", "WARNING: JNI", "Corrupted channel"];

pub(super) const REPOSITORY: &str = "java/repository";

const CORE: &str = "bindings/java";
const STARTER: &str = "bindings/spring-boot";
/// The shared servers that the starter's tests use.
const STARTER_STORES: &str = "postgres mariadb mysql";

/// The full tier tests the starter, as it was built, with this older Spring Boot too.
const WITH_SPRING_BOOT_3: [&str; 2] = ["-Pcheck,boot-3", "surefire:test"];

fn maven(command: CommandLine, project: &str, target: &Path) -> CommandLine {
    command
        .args(["--batch-mode", "--no-transfer-progress", "--file", project])
        .args([format!("-Dmaven.repo.local={}", text(&target.join(REPOSITORY)))])
        .args([format!("-Dcargo.target={}", text(target))])
        .args([format!("-Dnative.directory={}", text(&target.join("debug")))])
        .env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
}

/// Installs the jar with the workspace's own build of the library, unless Java or one of `tools` is missing. Returns
/// whether that succeeded.
pub(super) fn install_jar(session: &mut Session<'_>, tools: &[&str]) -> Result<bool> {
    if let Some(missing) = ["javac", "mvn"].iter().chain(tools).find(|tool| !on_path(tool)) {
        session.skipped.push(format!("{missing} is not installed"));
        return Ok(false);
    }
    let target = session.context.target();
    let install = maven(CommandLine::new("mvn"), CORE, target).args(["install"]).timeout(TIME_LIMIT);
    Ok(build_programs(session)? && session.run_once(&install)?)
}

/// Installs the jar and the starter in a repository under `target`. Returns whether that succeeded.
pub(super) fn install(session: &mut Session<'_>, tools: &[&str]) -> Result<bool> {
    let target = session.context.target();
    let starter = maven(CommandLine::new("mvn"), STARTER, target).args(["install"]).timeout(TIME_LIMIT);
    Ok(install_jar(session, tools)? && session.run_once(&starter)?)
}

/// Compiles a project that uses what [`install`] has installed. Returns whether that succeeded.
pub(super) fn compile(session: &mut Session<'_>, project: &str) -> Result<bool> {
    let maven = maven(CommandLine::new("mvn"), project, session.context.target());
    session.run_checked(&maven.args(["compile"]).timeout(TIME_LIMIT))
}

/// Lints all Java, which the core's configuration lists.
pub(super) fn checkstyle(session: &mut Session<'_>) -> Result<()> {
    if !on_path("mvn") {
        session.skipped.push("mvn is not installed".to_owned());
        return Ok(());
    }
    let maven = maven(CommandLine::new("mvn"), CORE, session.context.target());
    session.run_checked(&maven.args(["-Pcheck", "checkstyle:check"]).timeout(TIME_LIMIT)).map(drop)
}

/// Installs the jar and the starter, and tests them.
pub(super) fn binding(session: &mut Session<'_>) -> Result<()> {
    if !install(session, &["go", "python3", "openssl"])? {
        return Ok(());
    }
    let mut found = test(session, CORE, &["-Pcheck", "test"])?;
    found |= test(session, STARTER, &["-Pcheck", "test"])?;
    if session.context.tier == Tier::Full {
        test(session, STARTER, &WITH_SPRING_BOOT_3)?;
    }
    if !found {
        session.fail(&CommandLine::new("mvn"), "no Java test has run\n", "");
    }
    Ok(())
}

/// Returns whether the project had a test to run. With a filter, it may have none.
fn test(session: &mut Session<'_>, project: &str, goals: &[&str]) -> Result<bool> {
    let root = session.context.root();
    let target = session.context.target();
    let filter = session.context.filter.first().map(|filter| format!("-Dtest={filter}"));
    let may_be_empty = filter.is_some();
    let is_short = session.context.tier != Tier::Full && filter.is_none();
    let test = maven(with_stores(session, "mvn"), project, target)
        .args(goals.iter().copied())
        .args(["-Dsurefire.failIfNoSpecifiedTests=false", "-Dsurefire.runOrder=alphabetical"])
        .args(is_short.then_some("-DexcludedGroups=full"))
        .args(filter)
        .env("LEASEHOLD_TEST_ROOT", text(root))
        .env("LEASEHOLD_TEST_EXECUTABLE", text(&target.join("debug/leasehold")))
        .env("LEASEHOLD_TEST_MAVEN_REPOSITORY", text(&target.join(REPOSITORY)));
    let test = if project == STARTER { test.env("LEASEHOLD_TEST_STORES", STARTER_STORES) } else { test };
    let outcome = session.capture(&test)?;
    let tally = tally(&outcome.output);
    session.tally += tally;
    session.failed_tests.extend(failed_tests::of_surefire(&outcome.output));
    let is_clean = JNI_WARNINGS.iter().all(|warning| !outcome.output.contains(warning));
    let is_missing = tally.passed == 0 && !may_be_empty;
    if outcome.exit != Exit::Success || is_missing || tally.skipped > 0 || !is_clean {
        session.fail(
            &test,
            if is_clean { "" } else { "the JVM printed a warning\n" },
            &without_noise(&outcome.output),
        );
    }
    Ok(tally.passed + tally.failed > 0)
}

/// Removes stack frames and Maven's closing advice, which would push the cause of a JVM's crash out of the excerpt.
fn without_noise(output: &str) -> String {
    let lines = output.lines().take_while(|line| *line != "[ERROR] -> [Help 1]");
    lines.filter(|line| !line.starts_with("[ERROR] \tat ")).flat_map(|line| [line, "\n"]).collect()
}

/// Reads the counts in Surefire's summary.
fn tally(output: &str) -> Tally {
    let summary = output.lines().rfind(|line| line.contains("] Tests run: ")).unwrap_or_default();
    let count = |label: &str| {
        let digits = summary.split_once(label).and_then(|(_, rest)| rest.split(',').next());
        digits.and_then(|digits| digits.trim().parse().ok()).unwrap_or(0)
    };
    let failed = count("Failures:") + count("Errors:");
    let skipped = count("Skipped:");
    Tally { passed: count("run:") - failed - skipped, failed, skipped }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_of_a_crash_ends_with_its_cause() {
        let output =
            "[ERROR] Process Exit Code: 137\n[ERROR] \tat a.B.c(B.java:1)\n[ERROR] -> [Help 1]\nadvice\n";
        assert_eq!(without_noise(output), "[ERROR] Process Exit Code: 137\n");
    }

    #[test]
    fn reads_the_counts_of_surefire() {
        let output = "[INFO] Tests run: 1, Failures: 0, Errors: 0, Skipped: 0, Time elapsed: 1 s\n\
                      [ERROR] Tests run: 30, Failures: 2, Errors: 1, Skipped: 4\n[INFO] BUILD FAILURE\n";
        assert_eq!(tally(output), Tally { passed: 23, failed: 3, skipped: 4 });
    }
}
