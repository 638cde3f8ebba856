//! Builds the programs of earlier releases from git history.
//!
//! They share the workspace's target directory, and so its compiled dependencies. Their names end in the commit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sys::symlink;
use crate::workspace::Workspace;
use crate::{Result, shell};

/// Oldest first. `crates/cli/tests/compat/version.rs` has the same list.
pub(crate) const COMMITS: [&str; 6] = ["45515a8", "fd507719", "344ab8f8", "858e688e", "4a380eb3", "a41cfafe"];
const CLIENT: &str = "testing/compat/src/bin/client.rs";
const EXPORTER: &str = "testing/compat/released/export.rs";
/// The releases that cannot export a lease.
const WITHOUT_EXPORT: [&str; 2] = ["45515a8", "fd507719"];
const PAYER: &str = "testing/compat/released/pay.rs";
const PAYERS_DATABASE: &str = "testing/compat/released/shop.rs";
/// The releases without the option `db`.
const WITHOUT_DB: [&str; 4] = ["45515a8", "fd507719", "344ab8f8", "858e688e"];

/// Builds the release's command, and the programs of today's `testing/compat` on the release's library.
pub(crate) fn build(workspace: &Workspace, commit: &str) -> Result<()> {
    // Selecting an example enables the features of dev-dependencies, as in the build of the tests.
    let mut args = format!("--workspace --all-features --example compat-client-{commit}");
    if !WITHOUT_EXPORT.contains(&commit) {
        args += &format!(" --example compat-export-{commit}");
    }
    if !WITHOUT_DB.contains(&commit) {
        args += &format!(" --example compat-pay-{commit}");
    }
    run_cargo(workspace, commit, &args)
}

/// Builds the release's command as a user does, and returns its path.
pub(crate) fn build_optimized(workspace: &Workspace, commit: &str) -> Result<PathBuf> {
    run_cargo(workspace, commit, "--release")?;
    Ok(workspace.target_directory.join(format!("release/leasehold-{commit}")))
}

fn run_cargo(workspace: &Workspace, commit: &str, args: &str) -> Result<()> {
    let root = &workspace.workspace_root;
    let target = &workspace.target_directory;
    let source = target.join("releases").join(commit);
    extract(root, commit, &source)?;
    let cli = source.join("crates/cli/src");
    link(&cli.join("main.rs"), &cli.join(format!("bin/leasehold-{commit}.rs")))?;
    link(&root.join(CLIENT), &source.join(format!("examples/examples/compat-client-{commit}.rs")))?;
    link(&root.join(EXPORTER), &source.join(format!("examples/examples/compat-export-{commit}.rs")))?;
    let payer = source.join(format!("examples/examples/compat-pay-{commit}"));
    link(&root.join(PAYER), &payer.join("main.rs"))?;
    link(&root.join(PAYERS_DATABASE), &payer.join("shop.rs"))?;
    // Cargo hashes the wrapper's path into the file names of workspace members only. Without one, a release with the
    // current version number would overwrite the current crates.
    let wrapper = source.join("env");
    link(Path::new("/usr/bin/env"), &wrapper)?;

    let mut cargo = shell::cargo(&format!("build --locked --bin leasehold-{commit} {args}"));
    cargo.args(["--config", "profile.dev.debug=false", "--target-dir"]).arg(target);
    // As in today's profile. With unoptimised SCRAM, a release's logins take long enough to cost it a short lease.
    for package in ["postgres-protocol", "sha2"] {
        cargo.args(["--config", &format!("profile.dev.package.{package}.opt-level=2")]);
    }
    shell::run(
        cargo.current_dir(source).env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("CARGO_INCREMENTAL", "0"),
    )
}

/// Files get the time of the commit, so extracting them again causes no rebuild.
fn extract(root: &Path, commit: &str, source: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    shell::run(
        Command::new("git").current_dir(root).args(["archive", commit, "--output"]).arg(archive.path()),
    )
    .map_err(|error| format!("{error}; fetch the full git history"))?;
    fs::create_dir_all(source)?;
    shell::run(Command::new("tar").current_dir(source).arg("-xf").arg(archive.path()))
}

fn link(original: &Path, path: &Path) -> Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    if path.is_symlink() {
        fs::remove_file(path)?;
    }
    Ok(symlink(original, path)?)
}
