//! Creates conda-forge environments under `target/servers/conda`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::system::{on_path, run};
use crate::{Result, sys};

const CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// Returns the `bin` directory of an environment with these pinned packages, creating it if necessary.
pub(super) fn provide(servers: &Path, packages: &[&str]) -> Result<PathBuf> {
    Ok(environment(servers, None, packages)?.join("bin"))
}

/// Returns an environment for a conda platform, by default this machine's. Options may follow the packages.
pub(super) fn environment(servers: &Path, platform: Option<&str>, packages: &[&str]) -> Result<PathBuf> {
    let name = packages.first().ok_or("no package")?.replace('=', "-");
    let prefix = servers.join("conda").join(platform.unwrap_or_default()).join(name);
    // Written last. It includes the path because an environment cannot be moved.
    let marker = prefix.join("complete");
    let wanted = format!("{} {packages:?}", prefix.display());
    if fs::read_to_string(&marker).is_ok_and(|found| found == wanted) {
        return Ok(prefix);
    }
    let client = CLIENTS.into_iter().find(|client| on_path(client));
    let client = client.ok_or("it comes from conda-forge: install micromamba, mamba or conda")?;
    if prefix.exists() {
        fs::remove_dir_all(&prefix)?;
    }
    let mut create = Command::new(client);
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]);
    if let Some(platform) = platform {
        // The solver cannot detect the C library of another platform.
        create.args(["--platform", platform]).env("CONDA_OVERRIDE_GLIBC", "2.36");
    }
    // Keeps the environment out of ~/.conda/environments.txt. Only conda has a setting for that.
    let home = home_without_conda(servers)?;
    if client == "conda" {
        create.env("CONDA_REGISTER_ENVS", "false");
    } else {
        create.env("HOME", home.path());
    }
    run(create.arg("--prefix").arg(&prefix).args(packages))?;
    fs::write(marker, wanted)?;
    Ok(prefix)
}

/// A temporary home directory that links to the user's configuration and caches, except for `.conda`.
fn home_without_conda(servers: &Path) -> Result<TempDir> {
    let home = tempfile::Builder::new().prefix("home").tempdir_in(servers)?;
    let real = std::env::home_dir().unwrap_or_default();
    for name in [".cache", ".condarc", ".config", ".local", ".mamba", ".mambarc", "micromamba"] {
        if real.join(name).exists() {
            sys::symlink(real.join(name), home.path().join(name))?;
        }
    }
    Ok(home)
}
