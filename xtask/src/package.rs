//! `cargo xtask package`: builds the static archive, the Debian package and the container image.

mod archive;
mod debian;
mod notices;
mod tree;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::shell::{self, output};
use crate::workspace::Workspace;

const PACKAGE: &str = "leasehold-cli";

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Kind {
    /// An archive with a statically linked binary, for any Linux
    Static,
    /// A package for Debian and its derivatives
    Debian,
    /// The image of Containerfile, built by podman, docker or buildah
    Image,
}

/// Builds packages in target/package. See docs/install.md for how to install them.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Which packages to build
    #[arg(value_name = "KIND", required = true)]
    kinds: Vec<Kind>,
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let packager = Packager::new(Workspace::load(true)?)?;
    for kind in &args.kinds {
        let built = match kind {
            Kind::Static => archive::build(&packager),
            Kind::Debian => debian::build(&packager),
            Kind::Image => image(&packager),
        };
        println!("built {}", built?);
    }
    Ok(true)
}

fn image(packager: &Packager) -> Result<String> {
    let is_installed = |engine: &&str| output(Command::new(engine).arg("--version")).is_ok();
    let engine = ["podman", "docker", "buildah"].into_iter().find(is_installed);
    let engine = engine.ok_or("install podman, docker or buildah")?;
    let tag = format!("leasehold:{}", packager.version);
    let build = ["build", "--file", "Containerfile", "--tag", &tag, "."];
    shell::run(Command::new(engine).args(build).current_dir(packager.root()))?;
    Ok(format!("{tag}, with {engine}"))
}

/// The inputs that all kinds of package share.
struct Packager {
    workspace: Workspace,
    version: String,
    /// The Unix time that all files get, so that the same sources give the same package.
    date: String,
}

impl Packager {
    fn new(workspace: Workspace) -> Result<Self> {
        let version = workspace.member(PACKAGE).ok_or("the CLI package is missing")?.version.to_string();
        let date = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
            sh("git log -1 --format=%ct", &workspace.workspace_root, &[])
                .map_err(|error| format!("{error}\nwithout git, set SOURCE_DATE_EPOCH"))
        })?;
        Ok(Self { workspace, version, date })
    }

    fn root(&self) -> &Path {
        &self.workspace.workspace_root
    }

    /// Returns an empty staging directory, and the directory for finished packages.
    fn prepare_dirs(&self, kind: &str) -> Result<(PathBuf, PathBuf)> {
        let packages = self.workspace.target_directory.join("package");
        let dir = packages.join(kind);
        if dir.exists() {
            std::fs::remove_dir_all(&dir)?;
        }
        std::fs::create_dir_all(&dir)?;
        Ok((dir, packages))
    }

    /// Builds the release binary and returns its path. With a target, it is linked statically.
    fn build(&self, static_target: Option<&str>) -> Result<PathBuf> {
        let mut cargo =
            shell::cargo(&format!("build --release --locked --package {PACKAGE} --bin leasehold"));
        if let Some(target) = static_target {
            // With `--target`, the flag does not reach procedural macros, which cannot be static.
            cargo.args(["--target", target]).env("RUSTFLAGS", "-C target-feature=+crt-static");
        }
        shell::run(cargo.current_dir(self.root()))?;
        Ok(self.workspace.target_directory.join(static_target.unwrap_or_default()).join("release/leasehold"))
    }

    /// Returns a package's path and size, for display.
    fn describe(&self, package: &Path) -> Result<String> {
        let size = std::fs::metadata(package)?.len() as f64 / f64::from(1 << 20);
        Ok(format!("{} ({size:.1} MiB)", self.workspace.short(package).display()))
    }
}

/// Runs a shell script in a directory, with `args` as `$1` and so on.
fn sh(script: &str, dir: &Path, args: &[&OsStr]) -> Result<String> {
    output(Command::new("sh").args(["-euc", script, "sh"]).args(args).current_dir(dir))
}
