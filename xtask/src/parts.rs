//! The parts of `cargo xtask test`, in the order in which they run.

mod dependents;
mod frameworks;
mod http;
mod java;
mod lints;
mod node;
mod platforms;
mod programs;
mod python;
pub(crate) mod runner;
mod scenarios;

use crate::context::{Session, Tier};
use crate::{Result, mutants};

/// One part.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// The smallest tier that includes it. Without one, it runs only by name.
    pub(crate) tier: Option<Tier>,
    /// Whether it can test the code that `--portable` selects.
    pub(crate) is_portable: bool,
    /// Whether it uses servers, and so runs with `--store`.
    pub(crate) per_store: bool,
    pub(crate) schedule: Schedule,
    pub(crate) run: fn(&mut Session<'_>) -> Result<()>,
}

/// What may run at the same time as a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// Only background parts.
    Alone,
    /// It mostly waits, so it runs beside another part of this kind.
    Concurrent,
    /// It only computes, so it uses the time in which the later parts wait.
    Background,
}

const fn part(
    name: &'static str,
    tier: Tier,
    run: fn(&mut Session<'_>) -> Result<()>,
    about: &'static str,
) -> Part {
    Part {
        name,
        about,
        tier: Some(tier),
        is_portable: false,
        per_store: false,
        schedule: Schedule::Alone,
        run,
    }
}

const fn by_name(name: &'static str, run: fn(&mut Session<'_>) -> Result<()>, about: &'static str) -> Part {
    Part { tier: None, ..part(name, Tier::Full, run, about) }
}

impl Part {
    const fn portable(self) -> Self {
        Self { is_portable: true, ..self }
    }

    const fn per_store(self) -> Self {
        Self { per_store: true, ..self }
    }

    const fn background(self) -> Self {
        Self { schedule: Schedule::Background, ..self }
    }

    const fn concurrent(self) -> Self {
        Self { schedule: Schedule::Concurrent, ..self }
    }
}

pub(crate) const PARTS: &[Part] = &[
    part("fmt", Tier::Quick, lints::fmt, "Formatting"),
    part(
        "structure",
        Tier::Quick,
        lints::structure,
        "Imports, features, file sizes, links and contract numbers",
    ),
    part("deny", Tier::Quick, lints::deny, "Licences, banned crates and sources, by deny.toml"),
    part("build", Tier::Quick, runner::build, "Compiles the tests").per_store().portable(),
    part("servers", Tier::Default, runner::servers, "Unpacks servers and tools under target/")
        .per_store()
        .portable(),
    part("book", Tier::Full, lints::book, "Builds the manual in target/book/html, and checks its links"),
    part("doctests", Tier::Default, programs::doctests, "The examples in the API documentation"),
    part("mutants", Tier::Default, mutants::run, "Each mutant fails its test for the expected reason"),
    part("clippy", Tier::Quick, lints::clippy, "Lints for all targets and features").background().portable(),
    part("docs", Tier::Full, lints::docs, "The API documentation builds without warnings").background(),
    part("tests", Tier::Quick, runner::tests, "Unit, conformance, command and fault tests")
        .per_store()
        .portable(),
    part("python", Tier::Default, python::package, "pytest, ruff, mypy and stubtest for the Python package")
        .concurrent()
        .portable(),
    part("http", Tier::Default, http::service, "`leasehold serve`, and eslint and tsc for its dashboard")
        .concurrent()
        .portable(),
    part("java", Tier::Default, java::binding, "JUnit and Checkstyle for the Java binding")
        .concurrent()
        .portable(),
    part("node", Tier::Default, node::package, "Tests, ESLint and tsc for the Node.js package")
        .concurrent()
        .portable(),
    part("scenarios", Tier::Default, scenarios::run, "The front ends behave alike, and jobs on every store")
        .per_store()
        .portable(),
    part(
        "adapters",
        Tier::Full,
        scenarios::on_adapters,
        "The scenarios, and Python with forks, on Kubernetes and MongoDB",
    )
    .per_store(),
    part("versions", Tier::Full, runner::versions, "The default tests on the other server versions")
        .per_store(),
    part("wheel", Tier::Full, python::wheel, "The Python tests after `pip install .` in a new environment"),
    part("node-24", Tier::Full, node::on_newer_node, "The Node.js tests on Node.js 24"),
    part(
        "frameworks",
        Tier::Full,
        frameworks::run,
        "Applications of six frameworks, on the installed packages",
    ),
    part(
        "http-full",
        Tier::Full,
        http::with_peers,
        "The service with Chromium, proxies, Prometheus and Schemathesis",
    ),
    part("dependents", Tier::Full, dependents::run, "The library compiles beside other users of SQLite"),
    part("peers", Tier::Full, lints::peers, "Lints for the Go programs and the benchmark's Java"),
    part("models", Tier::Full, programs::models, "Model checking of the protocols"),
    part("simulation", Tier::Full, programs::simulation, "500 simulated fault scenarios"),
    by_name(
        "libraries",
        programs::libraries,
        "The library's tests that need no server; also on macOS and Windows",
    )
    .portable(),
    by_name("platforms", platforms::run, "Packages on an old glibc, Arm and Windows, under emulation"),
    by_name(
        "advisories",
        lints::advisories,
        "Dependencies with known vulnerabilities; downloads the RustSec database",
    ),
];
