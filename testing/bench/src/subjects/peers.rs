//! Builds and starts the programs in the `peers` directory.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::{Language, interpreter};
use leasehold_harness::servers::require;

use crate::builds::Build;

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/");

/// Assembles a build's Python package from its source and its module, by linking to both.
pub(super) fn python(build: Build, script: &str, subject: &str, url: &str) -> Result<Command, BoxError> {
    let site = output("python")?;
    let module = build.file("libleasehold_python.so")?;
    let own_site = output_of(build, "python")?;
    let package = own_site.join("leasehold");
    std::fs::create_dir_all(&package)?;
    let link = |target, name| match symlink(target, package.join(name)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    };
    link(module, "_native.abi3.so".into())?;
    for entry in std::fs::read_dir(build.binding("python")?.join("python/leasehold"))? {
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
    make(pip.arg(&site).current_dir(PEERS), &["requirements.txt"], &site)?;
    let mut command =
        interpreter(Language::Python).ok_or("redis-py is missing; `cargo xtask bench` downloads it")?;
    command.arg(format!("{PEERS}{script}")).arg(subject);
    let installed = command.get_envs().find(|(name, _)| *name == "PYTHONPATH").and_then(|(_, value)| value);
    let path = std::env::join_paths(installed.into_iter().chain([own_site.as_os_str(), site.as_os_str()]))?;
    command.env("PYTHONPATH", path).arg(url);
    Ok(command)
}

/// Installs the peers, and beside them a build's Node.js package, from its source and its library.
pub(super) fn node(build: Build, script: &str, subject: &str, url: &str) -> Result<Command, BoxError> {
    let site = output_of(build, "node")?;
    let modules = site.join("node_modules");
    for file in ["package.json", "package-lock.json", script] {
        install(&Path::new(PEERS).join("node").join(file), &site.join(file))?;
    }
    let mut npm = Command::new(require("npm")?);
    npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]).arg(&site);
    make(npm.current_dir(PEERS), &["node/package-lock.json"], &modules)?;

    let source = build.binding("node")?;
    let mut tsc = Command::new(require("node")?);
    tsc.arg(modules.join("typescript/bin/tsc")).arg("--project").arg(&source);
    tsc.arg("--typeRoots").arg(modules.join("@types"));
    tsc.arg("--outDir").arg(modules.join("leasehold/dist"));
    make(tsc.current_dir(&source), &["src", "tsconfig.json"], &modules.join("leasehold"))?;
    install(&source.join("package.json"), &modules.join("leasehold/package.json"))?;
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" };
    let library = build.file("libleasehold_node.so")?;
    install(&library, &modules.join(format!("leasehold-linux-{arch}-gnu/index.node")))?;

    let mut command = Command::new(require("node")?);
    command.arg(site.join(script)).args([subject, url]);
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
    let out = output("golang")?;
    let program = out.join("peer");
    let mut go = Command::new(require("go")?);
    go.args(["build", "-o"]).arg(&program).current_dir(format!("{PEERS}go"));
    make(&mut go, &["."], &out)?;
    let mut command = Command::new(program);
    command.arg(library).args(addresses);
    Ok(command)
}

pub(super) fn java(main: &[&str], url: &str, warm_up: u32) -> Result<Command, BoxError> {
    jvm(&peers_class_path()?, main, url, warm_up)
}

/// Compiles a build's Java binding, with its library, and the program that measures it.
pub(super) fn java_binding(build: Build, what: &str, url: &str, warm_up: u32) -> Result<Command, BoxError> {
    let out = output_of(build, "java")?.display().to_string();
    let library = build.file("libleasehold_java.so")?;
    let native = format!("-Dnative.directory={}", library.with_file_name("").display());
    let mut compile = maven(&out)?;
    compile.args([&native, "compile"]).current_dir(build.binding("java")?);
    make(&mut compile, &["pom.xml", "src/main", &library.to_string_lossy()], Path::new(&out))?;
    let class_path = format!("{out}/peer:{out}/classes:{}", peers_class_path()?);
    let flags =
        ["-Xlint:all,-path", "-Werror", "-proc:none", "-d", &format!("{out}/peer"), "-cp", &class_path];
    let mut javac = Command::new(require("javac")?);
    javac.args(flags).arg("LeaseholdPeer.java").current_dir(format!("{PEERS}java"));
    make(&mut javac, &[".", &format!("{out}/classes")], &Path::new(&out).join("peer"))?;
    jvm(&class_path, &["LeaseholdPeer", what], url, warm_up)
}

fn peers_class_path() -> Result<String, BoxError> {
    let out = output("java")?.display().to_string();
    make(maven(&out)?.current_dir(format!("{PEERS}java")), &["pom.xml", "src"], Path::new(&out))?;
    Ok(format!("{out}/classes:{}", std::fs::read_to_string(format!("{out}/classpath"))?))
}

fn maven(out: &str) -> Result<Command, BoxError> {
    let mut command = Command::new(require("mvn")?);
    command.args(["--batch-mode", "--quiet", "--strict-checksums", &format!("-Dout={out}")]);
    Ok(command)
}

fn jvm(class_path: &str, main: &[&str], url: &str, warm_up: u32) -> Result<Command, BoxError> {
    let mut command = Command::new(require("java")?);
    command.arg("--enable-native-access=ALL-UNNAMED");
    command.args(["-cp", class_path, "-Dslf4j.internal.verbosity=ERROR", &format!("-Dwarm.up={warm_up}")]);
    command.args(main).arg(url);
    Ok(command)
}

/// Returns a path for build output, beside this executable.
fn output(name: &str) -> Result<PathBuf, BoxError> {
    Ok(std::env::current_exe()?.with_file_name("peers").join(name))
}

/// Like `output`, for what depends on a build of Leasehold. Each directory of programs has its own.
fn output_of(build: Build, name: &str) -> Result<PathBuf, BoxError> {
    let mut hasher = DefaultHasher::new();
    build.bench()?.parent().hash(&mut hasher);
    output(&format!("{name}-{:x}", hasher.finish()))
}

/// Runs a command that fills the directory `out`, unless it has done so with the same inputs. These are files or
/// directories, relative to the command's own directory.
fn make(command: &mut Command, inputs: &[&str], out: &Path) -> Result<(), BoxError> {
    let folder = command.get_current_dir().ok_or("the command has no directory")?;
    let mut state = vec![format!("{command:?}")];
    for input in inputs {
        list_files(&folder.join(input), &mut state)?;
    }
    state.sort();
    let state = state.join("\n");
    let stamp = out.join(".inputs");
    if std::fs::read_to_string(&stamp).is_ok_and(|made| made == state) {
        return Ok(());
    }
    let output = command.output()?;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].concat();
        return Err(format!("the build failed: {}", String::from_utf8_lossy(&printed)).into());
    }
    Ok(std::fs::write(stamp, state)?)
}

/// Adds a line for each file at or under `path`, with the time of its last change.
fn list_files(path: &Path, lines: &mut Vec<String>) -> io::Result<()> {
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            list_files(&entry?.path(), lines)?;
        }
    } else {
        lines.push(format!("{} {:?}", path.display(), path.metadata()?.modified()?));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_is_repeated_only_after_its_inputs_change() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        let builds = || {
            let mut command = Command::new("sh");
            make(command.args(["-c", "echo >> builds"]).current_dir(root), &["src"], root).unwrap();
            std::fs::read(root.join("builds")).unwrap().len()
        };
        std::fs::create_dir(root.join("src")).unwrap();
        let source = std::fs::File::create(root.join("src/main")).unwrap();
        assert_eq!([builds(), builds()], [1, 1]);
        source.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!([builds(), builds()], [2, 2]);
    }
}
