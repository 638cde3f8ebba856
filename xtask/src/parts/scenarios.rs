//! The part that requires the same behaviour from the CLI, Rust, Python, Java, Node.js and HTTP, and of jobs on every
//! store.

use super::programs::text;
use super::python::{Staged, run_tests};
use super::runner::{ADAPTED_STORES, STORES};
use super::{java, node};
use crate::Result;
use crate::command::CommandLine;
use crate::context::{Session, Tier};

const TESTS: &str = "testing/scenarios";
const TABLE: &str = "testing/scenarios/test_table.py";
/// The store on which the default tier runs the whole table, through every front end.
const REDIS: &str = "redis";
/// The other deployments of that store.
const REDIS_DEPLOYMENTS: [&str; 2] = ["sentinel", "cluster"];
/// The tests of the default tier.
const DEFAULT_MARKER: &str = "not full and not adapters";

/// Runs the scenarios that no other part runs. With `--store`, only the table runs, on that store.
pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let only = context.store.as_deref();
    let mut stores: Vec<_> =
        STORES.into_iter().filter(|store| only.is_none_or(|only| only == *store)).collect();
    let has_redis = stores.contains(&REDIS);
    if has_redis {
        stores.extend(REDIS_DEPLOYMENTS);
    }
    let Some(staged) = Staged::new(session)? else { return Ok(()) };
    if has_redis && !build_bindings(session)? {
        return Ok(());
    }
    let tests = if only.is_some() { TABLE } else { TESTS };
    let mut pytest = pytest(session, &staged).env("LEASEHOLD_TEST_STORES", stores.join(" "));
    if context.tier == Tier::Full {
        pytest = pytest.env("LEASEHOLD_TEST_FULL", "1");
    }
    // The README's samples mostly wait, so they run beside the table.
    let pytest = pytest.args(["--numprocesses=2", "--dist=loadfile"]);
    run_tests(session, &pytest.args([tests, "-m", DEFAULT_MARKER, "-k", &context.filter.join(" or ")]))
}

/// This rebuilds files of the parts `python`, `java` and `node`, so it cannot run beside them.
pub(super) fn run_marked(session: &mut Session<'_>, marker: &str, filter: &str) -> Result<()> {
    let Some(staged) = Staged::new(session)? else { return Ok(()) };
    if !build_bindings(session)? {
        return Ok(());
    }
    let pytest = pytest(session, &staged);
    run_tests(session, &pytest.args([TESTS, "-m", marker, "-k", filter]))
}

/// Runs the whole table, and Python's test of threads and forks, on each store of the record adapter.
pub(super) fn on_adapters(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let stores =
        ADAPTED_STORES.into_iter().filter(|store| context.store.as_deref().is_none_or(|only| only == *store));
    for store in stores {
        let Some(staged) = Staged::new(session)? else { return Ok(()) };
        if !build_bindings(session)? {
            return Ok(());
        }
        let table = pytest(session, &staged).env("LEASEHOLD_TEST_STORES", store);
        run_tests(session, &table.args([TABLE, "-k", &context.filter.join(" or ")]))?;
        let forks = ["bindings/python/tests/test_stores.py", "-k", &format!("never_overlap and {store}")];
        let pytest = staged.pytest(session).env("LEASEHOLD_TEST_STORE", store);
        run_tests(session, &pytest.args(["-p", "leasehold._pytest_plugin"]).args(forks))?;
    }
    Ok(())
}

/// Builds the Java and Node.js packages, and returns whether that succeeded.
fn build_bindings(session: &mut Session<'_>) -> Result<bool> {
    Ok(java::install_jar(session, &[])? && node::build(session)?)
}

fn pytest(session: &Session<'_>, staged: &Staged) -> CommandLine {
    let classes = session.context.target().join("java/build/classes");
    staged.pytest(session).env("LEASEHOLD_TEST_JAVA_CLASSES", text(&classes))
}
