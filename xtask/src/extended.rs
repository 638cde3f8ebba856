//! `cargo xtask extended`: the sweeps in `crates/cli/tests/extended`, which take too long for `cargo xtask test`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::command::cargo_package_vars;
use crate::servers::Tools;
use crate::workspace::Workspace;

/// The release that current clients must be compatible with.
const RELEASE: &str = "45515a8";
/// Names a binary of that release. If the caller sets it, the release is not built.
const RELEASED_BINARY: &str = "LEASEHOLD_RELEASED_BINARY";
const PARTS: [&str; 5] = ["old-and-new", "crontab", "faults", "limits", "combinations"];
const STORES: [&str; 8] = ["sqlite", "redis", "etcd", "zookeeper", "postgres", "mariadb", "mysql", "redlock"];

/// Runs the command's sweeps over every store.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "old-and-new builds commit 45515a8 from git history, unless LEASEHOLD_RELEASED_BINARY \
                        names a binary of it."
)]
pub(crate) struct Args {
    /// Which parts to run [default: all]
    #[arg(value_name = "PART", value_parser = PARTS)]
    parts: Vec<String>,
    /// Which stores to use; can be repeated [default: all]
    #[arg(long, value_parser = STORES)]
    store: Vec<String>,
    /// Runs only the cases whose label contains this text
    #[arg(long, value_name = "TEXT")]
    case: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let workspace = Workspace::load(false)?;
    let (root, target) = (&workspace.workspace_root, &workspace.target_directory);
    let (parts, stores) = (or_all(&args.parts, &PARTS), or_all(&args.store, &STORES));

    let tools = Tools::provide(root, target);
    let mut test = cargo(root);
    tools.add_to_path(&mut test)?;
    if parts.contains(&"old-and-new") {
        test.env(RELEASED_BINARY, released_binary(root, target, "dev")?);
    }
    test.envs(args.case.iter().map(|text| ("LEASEHOLD_TEST_CASE", text)));
    // One store at a time: each test runs its own cases concurrently.
    // The same features as `cargo xtask test`, so that nothing is built twice.
    test.args(["test", "--workspace", "--all-features", "--test", "extended"]);
    test.args(["--", "--nocapture", "--test-threads", "1", "--exact"]);
    for part in parts {
        test.args(stores.iter().map(|store| format!("{}::{store}", part.replace('-', "_"))));
    }
    Ok(test.status()?.success())
}

fn or_all<'a>(selected: &'a [String], all: &[&'a str]) -> Vec<&'a str> {
    if selected.is_empty() { all.to_vec() } else { selected.iter().map(String::as_str).collect() }
}

fn cargo(directory: &Path) -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(directory);
    for name in cargo_package_vars() {
        command.env_remove(name);
    }
    command
}

/// Returns the path of the released command. Builds it under `target`, unless the caller has named a binary.
pub(crate) fn released_binary(root: &Path, target: &Path, profile: &str) -> Result<PathBuf> {
    if let Some(path) = std::env::var_os(RELEASED_BINARY) {
        return Ok(std::path::absolute(path)?);
    }
    let source = target.join(format!("release-{RELEASE}"));
    let archive = source.join("source.tar");
    std::fs::create_dir_all(&source)?;
    run_checked(Command::new("git").current_dir(root).args(["archive", RELEASE, "--output"]).arg(&archive))
        .map_err(|error| format!("{error}; fetch the full git history, or set {RELEASED_BINARY}"))?;
    // Files get the time of the commit, so extracting them again causes no rebuild.
    run_checked(Command::new("tar").current_dir(&source).arg("-xf").arg(&archive))?;
    let build = ["build", "--locked", "--bin", "leasehold", "--target-dir", "target", "--profile", profile];
    run_checked(cargo(&source).args(build))?;
    Ok(source.join("target").join(if profile == "dev" { "debug" } else { profile }).join("leasehold"))
}

fn run_checked(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}").into()) }
}
