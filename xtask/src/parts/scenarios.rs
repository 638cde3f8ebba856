//! The part that requires the same behaviour from the CLI, Rust, Python, Java and HTTP.

use super::java;
use super::programs::text;
use super::python::{Staged, run_tests};
use super::runner::ADAPTED_STORES;
use crate::Result;
use crate::context::Session;

const TESTS: &str = "testing/scenarios";

/// Lints and runs the scenarios, except those that need Prometheus.
pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    run_marked(session, "not full", &session.context.filter.join(" or "))
}

/// This rebuilds files of the parts `python` and `java`, so it cannot run beside them.
pub(super) fn run_marked(session: &mut Session<'_>, marker: &str, filter: &str) -> Result<()> {
    let Some(staged) = Staged::new(session)? else { return Ok(()) };
    if !java::build(session, "compile", &[])? {
        return Ok(());
    }
    for lint in ["-m ruff check --no-cache", "-m ruff format --no-cache --diff", "-m mypy"] {
        session.run_checked(&staged.python(lint).args([TESTS]))?;
    }
    let classes = text(&session.context.target().join("java/build/classes"));
    let pytest = staged.pytest(session).args([TESTS, "-m", marker, "-k", filter]);
    run_tests(session, &pytest.env("LEASEHOLD_TEST_JAVA_CLASSES", classes))
}

/// Runs the table, and Python's test of threads and forks, on each store of the record adapter.
pub(super) fn on_adapters(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let stores =
        ADAPTED_STORES.into_iter().filter(|store| context.store.as_deref().is_none_or(|only| only == *store));
    for store in stores {
        let Some(staged) = Staged::new(session)? else { return Ok(()) };
        if !java::build(session, "compile", &[])? {
            return Ok(());
        }
        let pytest = staged.pytest(session).env("LEASEHOLD_TEST_STORE", store);
        let table =
            pytest.clone().args([&format!("{TESTS}/test_table.py"), "-k", &context.filter.join(" or ")]);
        run_tests(
            session,
            &table.env("LEASEHOLD_TEST_JAVA_CLASSES", text(&context.target().join("java/build/classes"))),
        )?;
        let forks = ["bindings/python/tests/test_stores.py", "-k", &format!("never_overlap and {store}")];
        run_tests(session, &pytest.args(["-p", "leasehold._pytest_plugin"]).args(forks))?;
    }
    Ok(())
}
