//! Builds the programs of the latest release from git history.
//!
//! They share the workspace's target directory, and so its compiled dependencies. Their names end in the commit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sys::symlink;
use crate::workspace::Workspace;
use crate::{Result, shell};

/// `crates/cli/tests/compat/version.rs` has the same commit.
pub(crate) const COMMIT: &str = "4abf5a16";
/// The name and the source of each program that is built on the release's library.
const PROGRAMS: [(&str, &str); 4] = [
    ("client", "testing/compat/src/bin/client.rs"),
    ("export", "testing/compat/released/export.rs"),
    ("once", "testing/compat/released/once.rs"),
    ("pay", "testing/compat/released/pay.rs"),
];
const PAYERS_DATABASE: &str = "testing/compat/released/shop.rs";

/// Builds the release's command, and the programs of today's `testing/compat` on the release's library.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    // Selecting an example enables the features of dev-dependencies, as in the build of the tests.
    let examples = PROGRAMS.map(|(name, _)| format!("--example compat-{name}-{COMMIT}"));
    run_cargo(workspace, &format!("--workspace --all-features {}", examples.join(" ")))
}

/// Builds the release's command as a user does, and returns its path.
pub(crate) fn build_optimized(workspace: &Workspace) -> Result<PathBuf> {
    run_cargo(workspace, "--release")?;
    Ok(workspace.target_directory.join(format!("release/leasehold-{COMMIT}")))
}

fn run_cargo(workspace: &Workspace, args: &str) -> Result<()> {
    let root = &workspace.workspace_root;
    let target = &workspace.target_directory;
    let source = target.join("releases").join(COMMIT);
    extract(root, &source)?;
    let cli = source.join("crates/cli/src");
    link(&cli.join("main.rs"), &cli.join(format!("bin/leasehold-{COMMIT}.rs")))?;
    let example = |name| source.join(format!("examples/examples/compat-{name}-{COMMIT}"));
    for (name, program) in PROGRAMS {
        link(&root.join(program), &example(name).join("main.rs"))?;
    }
    link(&root.join(PAYERS_DATABASE), &example("pay").join("shop.rs"))?;
    // Cargo hashes the wrapper's path into the file names of workspace members only. Without one, a release with the
    // current version number would overwrite the current crates.
    let wrapper = source.join("env");
    link(Path::new("/usr/bin/env"), &wrapper)?;

    let mut cargo = shell::cargo(&format!("build --locked --bin leasehold-{COMMIT} {args}"));
    cargo.args(["--config", "profile.dev.debug=false", "--target-dir"]).arg(target);
    shell::run(
        cargo.current_dir(source).env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("CARGO_INCREMENTAL", "0"),
    )
}

/// Files get the time of the commit, so extracting them again causes no rebuild.
fn extract(root: &Path, source: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    shell::run(
        Command::new("git").current_dir(root).args(["archive", COMMIT, "--output"]).arg(archive.path()),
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
