//! Runs a command while one server of each store is up. The tests of the language bindings use it.

use std::process::{Command, ExitCode};

use clap::ValueEnum as _;
use leasehold_harness::BoxError;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::standalone::{Kind, Standalone};

/// Runs a command with the stores' URLs in LEASEHOLD_TEST_URLS, separated by spaces, and the path of this
/// program in LEASEHOLD_TEST_HARNESS. Redlock, which has only exclusive locks, is in LEASEHOLD_TEST_REDLOCK.
/// Kubernetes and MongoDB are started only if LEASEHOLD_TEST_STORE names them.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    program: String,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(super) fn run(Arguments { program, arguments }: Arguments) -> Result<ExitCode, BoxError> {
    let named = std::env::var("LEASEHOLD_TEST_STORE").ok().and_then(|name| Kind::from_str(&name, false).ok());
    let is_wanted = |kind: &&Kind| !matches!(kind, Kind::Kubernetes | Kind::Mongodb) || named == Some(**kind);
    let stores = Kind::value_variants().iter().filter(is_wanted).map(|kind| Standalone::open(*kind, 16));
    let stores: Vec<_> = stores.collect::<Result<_, _>>()?;
    let urls: Vec<_> = stores.iter().map(Standalone::url).collect();
    let redlock = Nodes::start(3, &Redis::default())?;
    let status = Command::new(program)
        .args(arguments)
        .env("LEASEHOLD_TEST_URLS", urls.join(" "))
        .env("LEASEHOLD_TEST_REDLOCK", redlock.url("?restart_delay=0s&node_timeout=10s"))
        .env("LEASEHOLD_TEST_HARNESS", std::env::current_exe()?)
        .status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
