//! Builds and starts the programs in the `peers` directory.

use std::path::PathBuf;
use std::process::Command;

use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::{Language, interpreter};
use leasehold_harness::servers::require;

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

pub(super) fn script(language: Language, file: &str, url: &str) -> Result<Command, BoxError> {
    let mut command = interpreter(language).ok_or("not installed; `cargo xtask bench` downloads it")?;
    command.arg(format!("{PEERS}{file}")).arg(url);
    Ok(command)
}

pub(super) fn go(library: &str, url: &str) -> Result<Command, BoxError> {
    let program = output("go")?;
    build(Command::new(require("go")?).args(["build", "-o"]).arg(&program), "go")?;
    let mut command = Command::new(program);
    command.arg(library).arg(super::address(url)?);
    Ok(command)
}

pub(super) fn redisson(url: &str) -> Result<Command, BoxError> {
    let out = output("redisson")?.display().to_string();
    let flags = ["--batch-mode", "--quiet", "--strict-checksums", &format!("-Dout={out}")];
    build(Command::new(require("mvn")?).args(flags), "redisson")?;
    let jars = std::fs::read_to_string(format!("{out}/classpath"))?;
    let mut command = Command::new(require("java")?);
    command.args(["-cp", &format!("{out}/classes:{jars}"), "-Dslf4j.internal.verbosity=ERROR"]);
    command.args(["RedissonPeer", url]);
    Ok(command)
}

/// Returns a path for build output, beside this executable.
fn output(name: &str) -> Result<PathBuf, BoxError> {
    Ok(std::env::current_exe()?.with_file_name("peers").join(name))
}

fn build(command: &mut Command, folder: &str) -> Result<(), BoxError> {
    let output = command.current_dir(format!("{PEERS}{folder}")).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("the build failed: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()))
        .into())
}
