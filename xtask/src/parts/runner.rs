//! The test runner: builds the tests once, selects them by tier and store, and runs them in processes of their own.

mod attributes;
mod binary;
mod cgroup;
mod load;
mod plan;
mod pool;
mod series;
mod targets;

pub(crate) use binary::TestBinary;
use cgroup::Cgroup;
pub(crate) use plan::{ADAPTED_STORES, STORES};
use plan::{Plan, QUICK_TARGETS, Test};

use super::programs::{BUILD, WORKSPACE_FEATURES};
use crate::command::CommandLine;
use crate::context::{Session, Tier};
use crate::servers::{VERSIONS, provide_version};
use crate::{Result, sources};

pub(super) fn build(session: &mut Session<'_>) -> Result<()> {
    binaries(session).map(drop)
}

pub(super) fn servers(session: &mut Session<'_>) -> Result<()> {
    session.skipped.extend(session.context.tools().missing().iter().cloned());
    Ok(())
}

pub(super) fn tests(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let plan = Plan::load(&context.workspace)?;
    let all = list(session, &plan)?;
    // Only a complete list can show that an attribute is unused.
    let is_complete = context.store.is_none() && context.filter.is_empty() && context.tier != Tier::Quick;
    if is_complete && !context.portable && session.problems.is_empty() {
        session.problems.extend(plan.unused_attributes(&all));
    }
    let mut tests = plan::select(all, context.tier, context.store.as_deref());
    tests
        .retain(|test| context.filter.is_empty() || context.filter.iter().any(|text| test.id.contains(text)));
    if tests.is_empty() && session.problems.is_empty() {
        return Err("no test matches the tier, store and filter; try --full, or omit --store".into());
    }
    if context.tier == Tier::Full {
        tests = tests.into_iter().map(|test| test.env("LEASEHOLD_TEST_FULL", "1")).collect();
    }
    run(session, tests)
}

pub(super) fn versions(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let plan = Plan::load(&context.workspace)?;
    let all = list(session, &plan)?;
    let wanted = |store: &str| context.store.as_deref().is_none_or(|wanted| wanted == store);
    let mut tests = Vec::new();
    for version in VERSIONS.iter().filter(|version| wanted(version.store)) {
        let dir = match provide_version(version.name, context.target()) {
            Ok(dir) => dir,
            Err(error) => {
                session.skipped.push(format!("{}: {error}", version.name));
                continue;
            }
        };
        for test in plan::select(all.clone(), Tier::Default, Some(version.store)) {
            let test = test.env("LEASEHOLD_TEST_SERVERS", &dir.to_string_lossy());
            tests.push(Test { version: Some(version.name), ..test });
        }
    }
    run(session, tests)
}

/// The test executables of this tier; empty if the build failed.
fn binaries<'a>(session: &mut Session<'a>) -> Result<&'a [TestBinary]> {
    let built = &session.context.test_binaries;
    if let Some(binaries) = built.get() {
        return Ok(binaries);
    }
    let binaries =
        if session.context.filter.is_empty() { build_all(session)? } else { build_matching(session)? };
    Ok(binaries.map_or(&[], |binaries| built.get_or_init(|| binaries)))
}

fn build_all(session: &mut Session<'_>) -> Result<Option<Vec<TestBinary>>> {
    let mut cargo = session.context.cargo("test --workspace --all-features --no-run")?;
    let tier = session.context.tier;
    if tier == Tier::Quick {
        cargo = cargo.args(["--lib"]).args(QUICK_TARGETS.into_iter().flat_map(|target| ["--test", target]));
    }
    if tier == Tier::Default {
        // This leaves out the examples.
        cargo = cargo.args(["--tests"]);
    }
    if tier != Tier::Full {
        cargo = cargo.args(["--exclude", "leasehold-bench"]);
    }
    TestBinary::build(session, &cargo)
}

/// Builds only the targets that may have a test that the filter selects.
fn build_matching(session: &mut Session<'_>) -> Result<Option<Vec<TestBinary>>> {
    let context = session.context;
    let files = sources::read(context.root())?;
    let mut all = Vec::new();
    for (package, targets) in targets::matching(&context.workspace, &files, &context.filter) {
        let cargo =
            context.cargo(&format!("test --no-run {WORKSPACE_FEATURES} --package {}", package.name))?;
        let cargo = cargo.args(targets.iter().flat_map(|target| targets::cargo_args(target)));
        let Some(binaries) = TestBinary::build(session, &cargo)? else { return Ok(None) };
        all.extend(binaries);
        // These tests also start the command, which Cargo does not know.
        if package.name == "leasehold-harness" && targets.iter().any(|target| target.name == "integration") {
            let command = context.cargo(&format!("{BUILD} {WORKSPACE_FEATURES} --package leasehold-cli"))?;
            if !session.run_checked(&command)? {
                return Ok(None);
            }
        }
    }
    Ok(Some(all))
}

fn list(session: &mut Session<'_>, plan: &Plan) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for binary in binaries(session)? {
        for test in binary.tests(session)? {
            tests.extend(plan.expand(test));
        }
    }
    Ok(tests)
}

fn run(session: &mut Session<'_>, tests: Vec<Test>) -> Result<()> {
    let (tests, left_out): (Vec<_>, Vec<_>) = tests.into_iter().partition(|test| test.linux_only.is_none());
    let describe = |test: Test| Some(format!("not run: {} (Linux only: {})", test.id, test.linux_only?));
    session.notes.extend(left_out.into_iter().filter_map(describe));
    let path = session.context.scratch.path().to_string_lossy();
    // `leasehold run` would otherwise create its socket directory in the user's state directory.
    let isolate =
        |command: CommandLine| command.hidden_env("TMPDIR", &path).hidden_env("XDG_RUNTIME_DIR", &path);
    let tests = tests.into_iter().map(|test| Test { command: isolate(test.command), ..test });
    let _cgroup = Cgroup::enter();
    pool::run(session, series::join(tests.collect()))
}
