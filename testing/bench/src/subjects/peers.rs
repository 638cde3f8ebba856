//! Builds and starts the programs in the `peers` directory.

use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::{Language, interpreter};
use leasehold_harness::servers::require;

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

pub(super) fn script(language: Language, file: &str, argument: &str) -> Result<Command, BoxError> {
    let mut command = interpreter(language).ok_or("not installed; `cargo xtask bench` downloads it")?;
    command.arg(format!("{PEERS}{file}")).arg(argument);
    Ok(command)
}

/// Assembles the Python package from its source and from the module beside this executable, by linking to both.
pub(super) fn python(subject: &str, url: &str) -> Result<Command, BoxError> {
    let (site, module) =
        (output("python")?, std::env::current_exe()?.with_file_name("libleasehold_python.so"));
    let package = site.join("leasehold");
    std::fs::create_dir_all(&package)?;
    let link = |target, name| match symlink(target, package.join(name)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    };
    link(module, "_native.abi3.so".into())?;
    for entry in std::fs::read_dir(format!("{PEERS}../../../bindings/python/python/leasehold"))? {
        entry.and_then(|entry| link(entry.path(), entry.file_name()))?;
    }
    let mut command = script(Language::Python, "python_locks.py", subject)?;
    let installed = command.get_envs().find(|(name, _)| *name == "PYTHONPATH").and_then(|(_, value)| value);
    let path = std::env::join_paths(installed.into_iter().chain([site.as_os_str()]))?;
    command.env("PYTHONPATH", path).arg(url);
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
    java(&redisson_class_path()?, &["RedissonPeer", url])
}

/// Compiles the Java binding, with the library beside this executable, and the program that compares it with Redisson.
pub(super) fn java_threads(library: &str, url: &str) -> Result<Command, BoxError> {
    let (out, here) = (output("java")?.display().to_string(), std::env::current_exe()?.with_file_name(""));
    let native = format!("-Dnative.directory={}", here.display());
    build(maven(&out)?.args([&native, "compile"]), "../../../bindings/java")?;
    let class_path = format!("{out}/peer:{out}/classes:{}", redisson_class_path()?);
    let flags =
        ["-Xlint:all,-path", "-Werror", "-proc:none", "-d", &format!("{out}/peer"), "-cp", &class_path];
    build(Command::new(require("javac")?).args(flags).arg("ThreadsPeer.java"), "java")?;
    java(&class_path, &["ThreadsPeer", library, url])
}

fn redisson_class_path() -> Result<String, BoxError> {
    let out = output("redisson")?.display().to_string();
    build(&mut maven(&out)?, "redisson")?;
    Ok(format!("{out}/classes:{}", std::fs::read_to_string(format!("{out}/classpath"))?))
}

fn maven(out: &str) -> Result<Command, BoxError> {
    let mut command = Command::new(require("mvn")?);
    command.args(["--batch-mode", "--quiet", "--strict-checksums", &format!("-Dout={out}")]);
    Ok(command)
}

fn java(class_path: &str, arguments: &[&str]) -> Result<Command, BoxError> {
    let mut command = Command::new(require("java")?);
    command.args(["-cp", class_path, "-Dslf4j.internal.verbosity=ERROR"]).args(arguments);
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
