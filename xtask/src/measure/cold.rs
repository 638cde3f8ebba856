//! `measure cold`: measures the time from a fresh clone and an empty cargo home to the end of the README's first command.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::Result;
use crate::context::format_seconds;
use crate::job::{Job, leasehold_env_vars};
use crate::stopwatch::Stopwatch;

/// The longest acceptable wait for a new user.
const MAX_DURATION: Duration = Duration::from_secs(130);
/// The expected output of the first command.
const EXPECTED_OUTPUT: &str = "hello";
/// Variables that could let the build reuse earlier artifacts.
const CACHE_VARS: &[&str] = &[
    "CARGO_BUILD_TARGET_DIR",
    "CARGO_INCREMENTAL",
    "CARGO_TARGET_DIR",
    "RUSTC_WORKSPACE_WRAPPER",
    "RUSTC_WRAPPER",
    "RUSTFLAGS",
];

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let dir = tempfile::tempdir()?;
    let clone = dir.path().join("leasehold");
    let cargo_home = dir.path().join("cargo");
    let stopwatch = Stopwatch::start();
    let mut git = Command::new("git");
    git.args(["clone", "--quiet", "--no-hardlinks"]).arg(job.root()).arg(&clone);
    if !git.status()?.success() {
        return Err("git clone failed".into());
    }
    fs::create_dir(&cargo_home)?;
    if let Some(config) =
        cargo_config(std::env::var_os("CARGO_HOME").as_deref(), std::env::var_os("HOME").as_deref())
    {
        // Keep the registry configuration: it is specific to the machine and caches nothing.
        fs::copy(&config, cargo_home.join("config.toml"))?;
        job.log("config     only config.toml is copied from the cargo home")?;
    }
    let clone_time = stopwatch.elapsed();
    let mut cargo = Command::new("cargo");
    cargo.args(first_cargo_args(&fs::read_to_string(clone.join("README.md"))?)?).current_dir(&clone);
    cargo.env("CARGO_HOME", &cargo_home).env("XDG_STATE_HOME", dir.path()).env("XDG_CONFIG_HOME", dir.path());
    // As root, the default is the system-wide store, which a measurement must not touch.
    let store = format!("sqlite:{}", dir.path().join("cold.db").display());
    let cache_vars = CACHE_VARS.iter().map(OsString::from);
    cache_vars.chain(leasehold_env_vars()).for_each(|name| _ = cargo.env_remove(name));
    cargo.env("LEASEHOLD_STORE", store);
    let output = cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output()?;
    let elapsed = stopwatch.elapsed();
    let has_output = String::from_utf8_lossy(&output.stdout).lines().any(|line| line == EXPECTED_OUTPUT);
    if !output.status.success() || !has_output {
        return Err(format!("the first command failed: {}", output.status).into());
    }
    job.log(&format!("clone      {}", format_seconds(clone_time)))?;
    job.log(&format!(
        "success    after {} (limit {})",
        format_seconds(elapsed),
        format_seconds(MAX_DURATION)
    ))?;
    Ok(elapsed <= MAX_DURATION)
}

/// Returns the arguments of the README's first `cargo` command.
fn first_cargo_args(readme: &str) -> Result<Vec<String>> {
    let args = readme.lines().find_map(|line| line.strip_prefix("cargo "));
    Ok(shell_words::split(args.ok_or("README.md has no cargo command")?)?)
}

/// Returns the path of the user's cargo configuration, if it exists.
fn cargo_config(cargo_home: Option<&OsStr>, home: Option<&OsStr>) -> Option<PathBuf> {
    let dir = cargo_home.map(PathBuf::from).or_else(|| Some(Path::new(home?).join(".cargo")))?;
    Some(dir.join("config.toml")).filter(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_starts_with_a_job_that_prints_the_expected_text() {
        let args = first_cargo_args(include_str!("../../../README.md")).unwrap().join(" ");
        assert!(args.starts_with("run ") && args.ends_with(&format!("-- echo {EXPECTED_OUTPUT}")), "{args}");
    }

    #[test]
    fn finds_the_cargo_config() {
        let home = tempfile::tempdir().unwrap();
        let cargo_home = home.path().join(".cargo");
        assert_eq!(cargo_config(None, Some(home.path().as_os_str())), None);
        fs::create_dir(&cargo_home).unwrap();
        fs::write(cargo_home.join("config.toml"), "").unwrap();
        assert_eq!(cargo_config(None, Some(home.path().as_os_str())), Some(cargo_home.join("config.toml")));
        assert_eq!(cargo_config(Some(cargo_home.as_os_str()), None), Some(cargo_home.join("config.toml")));
        assert_eq!(cargo_config(None, None), None);
    }
}
