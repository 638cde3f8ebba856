//! Builds and starts the programs in the `peers` directory.

use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::{Language, interpreter};
use leasehold_harness::servers::require;

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

/// Assembles the Python package from its source and from the module beside this executable, by linking to both.
pub(super) fn python(subject: &str, url: &str) -> Result<Command, BoxError> {
    let site = output("python")?;
    let module = std::env::current_exe()?.with_file_name("libleasehold_python.so");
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
    let mut pip = Command::new(require("pip3")?);
    pip.args([
        "install",
        "--quiet",
        "--upgrade",
        "--only-binary=:all:",
        "--requirement=requirements.txt",
        "--target",
    ]);
    build(pip.arg(&site), "")?;
    let mut command =
        interpreter(Language::Python).ok_or("redis-py is missing; `cargo xtask bench` downloads it")?;
    command.arg(format!("{PEERS}python_locks.py")).arg(subject);
    let installed = command.get_envs().find(|(name, _)| *name == "PYTHONPATH").and_then(|(_, value)| value);
    let path = std::env::join_paths(installed.into_iter().chain([site.as_os_str()]))?;
    command.env("PYTHONPATH", path).arg(url);
    Ok(command)
}

/// Installs the peers, and beside them the Node.js package, from its source and the library beside this executable.
pub(super) fn node(subject: &str, url: &str) -> Result<Command, BoxError> {
    let site = output("node")?;
    for file in ["package.json", "package-lock.json", "locks.mjs"] {
        install(&Path::new(PEERS).join("node").join(file), &site.join(file))?;
    }
    let mut npm = Command::new(require("npm")?);
    npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]).arg(&site);
    build(&mut npm, "")?;

    let source = Path::new(PEERS).join("../../../bindings/node");
    let modules = site.join("node_modules");
    let mut tsc = Command::new(require("node")?);
    tsc.arg(modules.join("typescript/bin/tsc")).arg("--project").arg(&source);
    tsc.arg("--typeRoots").arg(modules.join("@types"));
    tsc.arg("--outDir").arg(modules.join("leasehold/dist"));
    build(&mut tsc, "")?;
    install(&source.join("package.json"), &modules.join("leasehold/package.json"))?;
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" };
    let library = std::env::current_exe()?.with_file_name("libleasehold_node.so");
    install(&library, &modules.join(format!("leasehold-linux-{arch}-gnu/index.node")))?;

    let mut command = Command::new(require("node")?);
    command.arg(site.join("locks.mjs")).args([subject, url]);
    Ok(command)
}

/// Replaces a file by renaming a copy, because a running subject may have mapped the old one. A link would not do:
/// Node.js takes a module's type and dependencies from its real path.
fn install(from: &Path, to: &Path) -> Result<(), BoxError> {
    std::fs::create_dir_all(to.with_file_name(""))?;
    let copy = to.with_extension("new");
    std::fs::copy(from, &copy).map_err(|error| format!("cannot copy {}: {error}", from.display()))?;
    Ok(std::fs::rename(copy, to)?)
}

pub(super) fn go(library: &str, addresses: &[String]) -> Result<Command, BoxError> {
    let program = output("go")?;
    build(Command::new(require("go")?).args(["build", "-o"]).arg(&program), "go")?;
    let mut command = Command::new(program);
    command.arg(library).args(addresses);
    Ok(command)
}

pub(super) fn java(main: &[&str], url: &str, warm_up: u32) -> Result<Command, BoxError> {
    jvm(&peers_class_path()?, main, url, warm_up)
}

/// Compiles the Java binding, with the library beside this executable, and the program that measures it.
pub(super) fn java_binding(what: &str, url: &str, warm_up: u32) -> Result<Command, BoxError> {
    let out = output("binding")?.display().to_string();
    let here = std::env::current_exe()?.with_file_name("");
    let native = format!("-Dnative.directory={}", here.display());
    build(maven(&out)?.args([&native, "compile"]), "../../../bindings/java")?;
    let class_path = format!("{out}/peer:{out}/classes:{}", peers_class_path()?);
    let flags =
        ["-Xlint:all,-path", "-Werror", "-proc:none", "-d", &format!("{out}/peer"), "-cp", &class_path];
    build(Command::new(require("javac")?).args(flags).arg("LeaseholdPeer.java"), "java")?;
    jvm(&class_path, &["LeaseholdPeer", what], url, warm_up)
}

fn peers_class_path() -> Result<String, BoxError> {
    let out = output("java")?.display().to_string();
    build(&mut maven(&out)?, "java")?;
    Ok(format!("{out}/classes:{}", std::fs::read_to_string(format!("{out}/classpath"))?))
}

fn maven(out: &str) -> Result<Command, BoxError> {
    let mut command = Command::new(require("mvn")?);
    command.args(["--batch-mode", "--quiet", "--strict-checksums", &format!("-Dout={out}")]);
    Ok(command)
}

fn jvm(class_path: &str, main: &[&str], url: &str, warm_up: u32) -> Result<Command, BoxError> {
    let mut command = Command::new(require("java")?);
    command.args(["-cp", class_path, "-Dslf4j.internal.verbosity=ERROR", &format!("-Dwarm.up={warm_up}")]);
    command.args(main).arg(url);
    Ok(command)
}

/// Returns a path for build output, beside this executable.
fn output(name: &str) -> Result<PathBuf, BoxError> {
    Ok(std::env::current_exe()?.with_file_name("peers").join(name))
}

/// Runs a build command, unless it has already succeeded in this run.
fn build(command: &mut Command, folder: &str) -> Result<(), BoxError> {
    static DONE: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let mut done = DONE.lock().ignore_poison();
    let line = format!("{command:?}");
    if done.contains(&line) {
        return Ok(());
    }
    let output = command.current_dir(format!("{PEERS}{folder}")).output()?;
    if output.status.success() {
        done.push(line);
        return Ok(());
    }
    Err(format!("the build failed: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()))
        .into())
}
