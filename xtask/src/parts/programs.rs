//! The parts that are one cargo command each, and the workspace's programs for the tests in other languages.

use std::path::Path;
use std::time::Duration;

use crate::Result;
use crate::command::CommandLine;
use crate::context::Session;
use crate::job::BUILD_TEST_PROGRAM;

/// Includes the build.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(1800);
const OPTIMIZED_BUILD_TIME_LIMIT: Duration = Duration::from_secs(3600);
/// Cargo's arguments that build programs as it builds tests, so that both share their compiled dependencies.
pub(super) const BUILD: &str = "build --profile test";
/// Cargo's arguments with which single packages reuse the dependencies of the whole workspace's build.
pub(super) const WORKSPACE_FEATURES: &str = "--all-features --package leasehold-features";
/// The packages whose executables and native libraries the tests in other languages use.
const PROGRAMS: [&str; 5] =
    ["leasehold-cli", "leasehold-harness", "leasehold-java", "leasehold-node", "leasehold-python"];

fn run(session: &mut Session<'_>, cargo: &str) -> Result<()> {
    session.run_checked(&session.context.cargo(cargo)?.timeout(TIME_LIMIT)).map(drop)
}

/// Builds a program as `cargo xtask prove` does, and runs it.
fn run_optimized(session: &mut Session<'_>, program: &str, args: &str) -> Result<()> {
    let build = session.context.cargo(BUILD_TEST_PROGRAM)?.args(["--bin", program]);
    if session.run_checked(&build.timeout(OPTIMIZED_BUILD_TIME_LIMIT))? {
        let command = CommandLine::new(&text(&session.context.target().join("quick").join(program)));
        session.run_checked(&command.args(args.split(' ')).timeout(TIME_LIMIT))?;
    }
    Ok(())
}

pub(super) fn doctests(session: &mut Session<'_>) -> Result<()> {
    let mut cargo = "test --workspace --all-features --no-fail-fast --doc".to_owned();
    // `--doc` overrides `doctest = false`, and would compile libraries that no other test needs.
    for package in session.context.workspace.members() {
        if package.targets.iter().any(|target| target.is_lib() && !target.doctest) {
            cargo += &format!(" --exclude {}", package.name);
        }
    }
    run(session, &cargo)
}

pub(super) fn build(session: &mut Session<'_>) -> Result<()> {
    build_programs(session).map(drop)
}

pub(super) fn libraries(session: &mut Session<'_>) -> Result<()> {
    run(session, "test --locked --no-fail-fast -p leasehold-core -p leasehold -p leasehold-sqlite")
}

pub(super) fn models(session: &mut Session<'_>) -> Result<()> {
    run_optimized(session, "leasehold-models", "--states 200000 --steps 1000000")
}

pub(super) fn simulation(session: &mut Session<'_>) -> Result<()> {
    run_optimized(session, "leasehold-simulation", "--scenarios 500")
}

pub(super) fn alert_simulation(session: &mut Session<'_>) -> Result<()> {
    run_optimized(session, "leasehold-simulation", "--jobs --alerts --scenarios 500")
}

/// Builds the executables and native libraries, and returns whether that succeeded.
pub(super) fn build_programs(session: &mut Session<'_>) -> Result<bool> {
    let build = session.context.cargo(&format!("{BUILD} {WORKSPACE_FEATURES}"))?;
    let build = build.args(PROGRAMS.iter().flat_map(|package| ["--package", package]));
    session.run_once(&build.timeout(TIME_LIMIT))
}

/// Returns a command that runs `program` while one server of each store is up.
pub(super) fn with_stores(session: &Session<'_>, program: &str) -> CommandLine {
    CommandLine::new(&text(&session.context.target().join("debug/leasehold-harness")))
        .args(["with-stores", program])
        .hidden_env("TMPDIR", &text(session.context.scratch.path()))
        .prepend_path(session.context.tools().bin_dir())
        .timeout(TIME_LIMIT)
}

pub(super) fn text(path: &Path) -> String {
    path.display().to_string()
}
