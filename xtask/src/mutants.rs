//! Mutation tests: each injected fault must make its test fail, and for the expected reason.
//!
//! The tables are read from source, because xtask depends on none of the crates that it tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use syn::parse::ParseStream;

use crate::command::{CommandLine, Exit};
use crate::context::{Context, Outcome, Session, Tier};
use crate::job::DURATION_LABEL;
use crate::parts::runner::TestBinary;
use crate::stopwatch::Stopwatch;
use crate::tally::{self, Tally};
use crate::{Result, shell};

/// Lists the faults that a build with `--cfg leasehold_faults` contains.
const FAULTS_FILE: &str = "crates/core/src/fault.rs";
/// Lists the test that catches each fault, and its expected failure text.
const TESTS_FILE: &str = "crates/conformance/src/faults.rs";
/// Activates one fault. A normal build does not even contain this name.
const FAULT_VAR: &str = "LEASEHOLD_FAULT";
const BUILD_TIME_LIMIT: Duration = Duration::from_secs(3600);
const TEST_TIME_LIMIT: Duration = Duration::from_secs(240);
const PARALLEL_TESTS: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Test {
    package: String,
    /// A test target, or `lib`.
    target: String,
    name: String,
}

#[derive(Debug)]
struct Mutant {
    fault: String,
    test: Test,
    /// Text that the output of the failing test must contain.
    reason: String,
}

/// Runs all mutants under `--full`, else only those that need no more than the core and the conformance suite to be rebuilt.
pub(crate) fn run(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let all = context.tier == Tier::Full;
    let mut mutants = load(context.root())?;
    mutants.retain(|Mutant { test, .. }| all || (test.package == "leasehold-core" && test.target != "lib"));
    let tests: BTreeSet<&Test> = mutants.iter().map(|mutant| &mutant.test).collect();
    let Some(binaries) = TestBinary::build(session, &build_command(context, &tests)?)? else { return Ok(()) };
    let stopwatch = Stopwatch::start();

    let cli = Path::new("debug").join("leasehold");
    if contains_fault_var(session, &context.target().join(&cli))? {
        session.problems.push(format!("the normal build of the CLI contains {FAULT_VAR}"));
    }
    if all && !contains_fault_var(session, &context.target().join("faults").join(&cli))? {
        session
            .problems
            .push(format!("the search for {FAULT_VAR} does not find it in the build with faults"));
    }

    // A test that fails or is skipped without a fault proves nothing about the fault.
    let commands =
        tests.iter().map(|test| test_command(context, &binaries, test)).collect::<Result<Vec<_>>>()?;
    let mut passing = BTreeMap::new();
    for ((test, command), outcome) in
        tests.iter().zip(&commands).zip(session.capture_all(&commands, PARALLEL_TESTS)?)
    {
        let skipped = tally::skipped(&outcome.output);
        if outcome.exit != Exit::Success || Tally::parse(&outcome.output).passed == 0 {
            session.fail(command, "the test does not exist, or fails without a fault\n", &outcome.output);
        } else if skipped.is_empty() {
            passing.insert(*test, (command, outcome.output));
        } else {
            session.skipped.extend(skipped);
        }
    }

    let runnable: Vec<_> =
        mutants.iter().filter_map(|mutant| Some((mutant, passing.get(&mutant.test)?))).collect();
    let commands: Vec<_> = runnable
        .iter()
        .map(|(mutant, (command, _))| CommandLine::clone(command).env(FAULT_VAR, &mutant.fault))
        .collect();
    let outcomes = session.capture_all(&commands, PARALLEL_TESTS)?;
    for (((mutant, (_, baseline)), command), outcome) in runnable.iter().zip(&commands).zip(outcomes) {
        if let Err(problem) = verdict(&mutant.reason, baseline, &outcome) {
            let problem = format!("the fault {} is not caught: {problem}\n", mutant.fault);
            session.fail(command, &problem, &outcome.output);
        }
    }
    if all {
        session.notes.push(format!("{DURATION_LABEL}{}", stopwatch.elapsed().as_secs()));
    }
    if all && session.problems.is_empty() && runnable.len() == mutants.len() {
        let faults = mutants.iter().map(|mutant| &mutant.fault).collect::<BTreeSet<_>>().len();
        // `cargo xtask prove mutants` records this line.
        session.notes.push(format!("in all: {faults} mutants, all caught by {} tests", tests.len()));
    }
    Ok(())
}

/// Decides whether a test caught its fault. `baseline` is the test's output without the fault.
fn verdict(reason: &str, baseline: &str, outcome: &Outcome) -> Result<(), String> {
    match outcome.exit {
        _ if baseline.contains(reason) => Err(format!("the test prints {reason:?} when it passes, too")),
        Exit::Success => Err("the test passes".to_owned()),
        Exit::TimedOut => Err("the test hangs instead of reporting a failure".to_owned()),
        Exit::Failure if outcome.output.contains(reason) => Ok(()),
        Exit::Failure => Err(format!("the test fails, but not with {reason:?}")),
    }
}

/// Reads the mutants, and checks that both tables name the same faults.
fn load(root: &Path) -> Result<Vec<Mutant>> {
    let read = |path| std::fs::read_to_string(root.join(path));
    let injected: BTreeSet<_> =
        rows(&read(FAULTS_FILE)?, "PLANTED")?.into_iter().map(|[fault, _]| fault).collect();
    let mutant = |[fault, package, target, name, reason]: [String; 5]| Mutant {
        fault,
        test: Test { package, target, name },
        reason,
    };
    let mutants: Vec<_> = rows(&read(TESTS_FILE)?, "CAUGHT")?.into_iter().map(mutant).collect();
    let caught: BTreeSet<_> = mutants.iter().map(|mutant| mutant.fault.clone()).collect();
    let unmatched: Vec<_> = injected.symmetric_difference(&caught).collect();
    if !unmatched.is_empty() {
        return Err(
            format!("these faults are in only one of {FAULTS_FILE} and {TESTS_FILE}: {unmatched:?}").into()
        );
    }
    Ok(mutants)
}

/// The rows of `const NAME: _ = table! { .. }`, where each string is followed by one punctuation mark.
fn rows<const N: usize>(source: &str, name: &str) -> Result<Vec<[String; N]>> {
    let table = syn::parse_file(source)?.items.into_iter().find_map(|item| match item {
        syn::Item::Const(item) if item.ident == name => match *item.expr {
            syn::Expr::Macro(table) => Some(table.mac),
            _ => None,
        },
        _ => None,
    });
    let strings =
        table.ok_or(format!("no table {name} was found"))?.parse_body_with(|input: ParseStream<'_>| {
            let mut strings = Vec::new();
            while !input.is_empty() {
                strings.push(input.parse::<syn::LitStr>()?.value());
                input.parse::<proc_macro2::Punct>()?;
            }
            Ok(strings)
        })?;
    match strings.as_chunks() {
        (rows, []) => Ok(rows.to_vec()),
        _ => Err(format!("each row of {name} must have {N} strings").into()),
    }
}

/// The command that builds these tests with all faults compiled in.
///
/// A workspace wrapper rebuilds only our own crates, and cargo keeps its output apart from the normal build. Packages are
/// excluded from the workspace instead of selected: `-p` would change the features of dependencies and rebuild them.
fn build_command(context: &Context, tests: &BTreeSet<&Test>) -> Result<CommandLine> {
    let wrapper = context.target().join("xtask").join("with-faults");
    shell::write_rustc_wrapper(&wrapper, "exec \"$@\" --cfg leasehold_faults")?;
    let mut command = CommandLine::cargo("test --no-run --workspace --all-features");
    let targets: BTreeSet<&str> = tests.iter().map(|test| test.target.as_str()).collect();
    for &target in &targets {
        command = if target == "lib" { command.args(["--lib"]) } else { command.args(["--test", target]) };
    }
    for package in context.workspace.members() {
        let name = package.name.as_str();
        let selected = package.targets.iter().any(|target| targets.contains(target.name.as_str()));
        if selected && !tests.iter().any(|test| test.package == name) {
            command = command.args(["--exclude", name]);
        }
    }
    Ok(command
        .env("RUSTC_WORKSPACE_WRAPPER", wrapper.to_string_lossy())
        .env("CARGO_BUILD_BUILD_DIR", context.target().to_string_lossy())
        .env("CARGO_TARGET_DIR", context.target().join("faults").to_string_lossy())
        .timeout(BUILD_TIME_LIMIT))
}

/// The command that runs one test, with no fault active.
fn test_command(context: &Context, binaries: &[TestBinary], test: &Test) -> Result<CommandLine> {
    let Test { package, target, name } = test;
    let manifest = &context.workspace.member(package).ok_or(format!("no package {package}"))?.manifest_path;
    let binary = binaries.iter().find(|binary| {
        let built = if binary.target.is_lib() { "lib" } else { &binary.target.name };
        binary.manifest_path == *manifest && built == target
    });
    let binary = binary.ok_or(format!("{package} has no test target {target}"))?;
    let command = binary.command().prepend_path(context.tools().bin_dir());
    Ok(command.args([name, "--exact", "--show-output"]).timeout(TEST_TIME_LIMIT))
}

fn contains_fault_var(session: &mut Session<'_>, program: &Path) -> Result<bool> {
    if !program.is_file() {
        return Err(format!("{} has not been built", program.display()).into());
    }
    let search = CommandLine::new("grep").args(["-qF", FAULT_VAR, &program.to_string_lossy()]);
    Ok(session.capture(&search)?.exit == Exit::Success)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_with_the_expected_text_counts() {
        let caught = |baseline, exit, output: &str| {
            verdict("two holders", baseline, &Outcome { exit, output: output.to_owned() }).is_ok()
        };
        assert!(caught("ok", Exit::Failure, "panicked: two holders at once"));
        assert!(!caught("ok", Exit::Failure, "panicked: connection refused"));
        assert!(!caught("ok", Exit::TimedOut, "two holders"));
        assert!(!caught("ok", Exit::Success, "two holders"));
        assert!(!caught("looking for two holders", Exit::Failure, "looking for two holders"));
    }

    #[test]
    fn tables_are_read_row_by_row() {
        let source = r#"const A: T = &[]; const A: T = t! { "a": "b", /* "c" */ "d": "e\"", };"#;
        assert_eq!(rows::<2>(source, "A").unwrap(), [["a", "b"], ["d", "e\""]]);
        assert!(rows::<3>(source, "A").is_err() && rows::<2>(source, "B").is_err());
    }

    #[test]
    fn every_fault_has_a_test_and_a_reason() {
        let mutants = load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        assert!(mutants.len() > 100);
        assert!(mutants.iter().all(|mutant| !mutant.reason.is_empty()));
    }

    /// Only the full tier runs most mutants, so it alone would notice a renamed test.
    #[test]
    fn every_test_is_named_in_the_source() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut files = crate::sources::read(&root).unwrap();
        files.remove(TESTS_FILE);
        for Mutant { test, .. } in load(&root).unwrap() {
            let name = test.name.rsplit("::").next().unwrap();
            let is_found = crate::sources::rust(&files, "").any(|(_, text)| text.contains(name));
            assert!(is_found, "{TESTS_FILE} names the test {}, which does not exist", test.name);
        }
    }
}
