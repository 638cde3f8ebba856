//! The parts that test `leasehold serve` and its dashboard through the real executable.

use super::programs::{TIME_LIMIT, text};
use super::python::{prepare, pytest, run_tests};
use crate::Result;
use crate::command::CommandLine;
use crate::context::Session;
use crate::servers::{Requirement, Tools};

const TESTS: &str = "testing/http";
/// The stores that the tests of the default tier use.
const DEFAULT_STORES: &str = "sqlite redis postgres";

const fn tool(tool: &'static str, package: &'static str, purpose: &'static str) -> Requirement {
    Requirement { tool, package, purpose }
}

const CLIENTS: &[Requirement] = &[
    tool("curl", "curl", "runs the guide's samples"),
    tool("jq", "jq", "runs the guide's samples"),
    tool("make", "make", "runs a recipe"),
    tool("openssl", "openssl", "makes a certificate"),
    tool("pgrep", "procps", "runs the tutorial"),
];
const PEERS: &[Requirement] = &[
    tool("chromium", "chromium", "shows the dashboard"),
    tool("haproxy", "haproxy", "balances two servers"),
    tool("mariadb-dump", "mariadb-client", "runs the backup recipe"),
    tool("pg_dump", "postgresql-client-15", "runs the backup recipe"),
    tool("nginx", "nginx-light", "proxies streams"),
    tool("prometheus", "prometheus", "evaluates the alert rules"),
    tool("promtool", "prometheus", "checks metrics and alert rules"),
];

/// Runs the tests that need no browser or proxy.
pub(super) fn service(session: &mut Session<'_>) -> Result<()> {
    let Some(pytest) = prepare_tests(session, &[CLIENTS], "requirements.txt")? else { return Ok(()) };
    let pytest = pytest.args(["-m", "not full"]);
    run_tests(session, &pytest.env("LEASEHOLD_TEST_STORES", DEFAULT_STORES))
}

/// Runs the slow tests, and those with a browser, proxies, Prometheus, Schemathesis and the database tools of the recipes.
pub(super) fn with_peers(session: &mut Session<'_>) -> Result<()> {
    if let Some(pytest) = prepare_tests(session, &[CLIENTS, PEERS], "requirements-full.txt")? {
        run_tests(session, &pytest.args(["-m", "full"]).timeout(TIME_LIMIT * 3))?;
    }
    // The alerts are tested from every front end, whose drivers are with the scenarios.
    super::scenarios::run_marked(session, "full", "")
}

/// Installs the tools. Returns the command that runs the tests, or `None` if the installation failed.
fn prepare_tests(
    session: &mut Session<'_>,
    tools: &[&[Requirement]],
    requirements: &str,
) -> Result<Option<CommandLine>> {
    let target = session.context.target();
    let environment = target.join("http").join(requirements.trim_end_matches(".txt"));
    for tools in tools {
        session.skipped.extend_from_slice(Tools::provide_only(tools, target).missing());
    }
    if !prepare(session, &environment, &format!("{TESTS}/{requirements}"))? {
        return Ok(None);
    }
    // Each test has servers of its own, and mostly waits for them.
    let pytest = pytest(session, &environment).args([TESTS, "--numprocesses=4", "--dist=worksteal"]);
    Ok(Some(pytest.env("LEASEHOLD_TEST_EXECUTABLE", text(&target.join("debug/leasehold")))))
}
