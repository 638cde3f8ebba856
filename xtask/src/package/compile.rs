//! Compiles the command and the native libraries of Python, Java and Node.js.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use shell_words::quote;

use super::target::{GLIBC, MACOS, System, Target};
use super::{CLI, Packager, frameworks, tools};
use crate::command::{cargo_package_vars, prepend_path};
use crate::{Result, shell};

/// Returns the profile's name and its directory.
fn profile(packager: &Packager) -> (&'static str, &'static str) {
    if packager.is_dev { ("dev", "debug") } else { ("dist", "dist") }
}

/// Builds the command with this machine's own linker and C library, and returns its path.
pub(super) fn for_host(packager: &Packager, is_static: bool) -> Result<PathBuf> {
    let (profile, profile_dir) = profile(packager);
    let mut cargo =
        shell::cargo(&format!("build --profile {profile} --locked --package {CLI} --bin leasehold"));
    let mut dir = packager.target_dir().to_owned();
    if is_static {
        // With `--target`, the flag does not reach procedural macros, which cannot be static.
        cargo.args(["--target", packager.host.triple]).env("RUSTFLAGS", "-C target-feature=+crt-static");
        dir.push(packager.host.triple);
    }
    shell::run(cargo.current_dir(packager.root()))?;
    Ok(dir.join(profile_dir).join("leasehold"))
}

/// Builds everything for a target, and returns the directory that has it.
///
/// One Cargo command builds all the packages, because each selection has other features and so compiles the
/// dependencies again.
pub(super) fn for_target(packager: &Packager, target: Target) -> Result<PathBuf> {
    let (profile, profile_dir) = profile(packager);
    // Apart from other builds: some build scripts run again whenever RUSTC_BOOTSTRAP changes.
    let dir = packager.target_dir().join("cross");
    let mut cargo =
        if target.system == System::Windows { shell::cargo("build") } else { zigbuild(packager)? };
    let suffix = if target.system == System::Glibc { format!(".{GLIBC}") } else { String::new() };
    cargo.args(["--locked", "--profile", profile, "--target", &format!("{}{suffix}", target.triple)]);
    let packages = packager.crates.iter().copied().filter(|&package| package != CLI || target.has_cli());
    cargo.args(packages.flat_map(|package| ["--package", package])).arg("--target-dir").arg(&dir);
    if target.system == System::Musl {
        // Without this, rustc builds no dynamic libraries.
        cargo.env("RUSTFLAGS", "-C target-feature=-crt-static");
    }
    if target.system == System::Mac {
        cargo.env("MACOSX_DEPLOYMENT_TARGET", format!("{MACOS}.0"));
    }
    if target.system == System::Windows {
        cargo.env("LIBNODE_PATH", empty_libnode(&dir)?);
    }
    tools::provide_std(&mut cargo, target, packager.target_dir())?;
    let wrapper = dir.join(format!("rustc-{}", target.triple));
    shell::write_rustc_wrapper(&wrapper, &link_flags(packager, target)?)?;
    // The module uses Python's stable ABI, so no interpreter has a say.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("PYO3_NO_PYTHON", "1");
    shell::run(cargo.current_dir(packager.root()))?;
    Ok(dir.join(target.triple).join(profile_dir))
}

/// Returns a directory with an empty archive named `libnode.dll`. napi-build links that library, although napi looks up
/// Node's symbols when it is loaded.
fn empty_libnode(parent: &Path) -> Result<PathBuf> {
    let dir = parent.join("libnode");
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("libnode.dll"), "!<arch>\n")?;
    Ok(dir)
}

fn zigbuild(packager: &Packager) -> Result<Command> {
    let bin = tools::from_pypi(packager.target_dir())?;
    let mut command = Command::new(bin.join("cargo-zigbuild"));
    cargo_package_vars().for_each(|name| _ = command.env_remove(name));
    prepend_path(command.arg("zigbuild"), &bin)?;
    Ok(command)
}

/// Returns a script that adds rustc flags to single artifacts, which Cargo has no stable option for.
fn link_flags(packager: &Packager, target: Target) -> Result<String> {
    let command = "--crate-name leasehold */main.rs ";
    let library = "--crate-type cdylib ";
    let flags = match target.system {
        System::Glibc => vec![(command, "-C strip=symbols".to_owned())],
        // Zig has the start files, which a standard library built from source lacks.
        System::Musl => {
            vec![(
                command,
                "-C strip=symbols -C target-feature=+crt-static -C link-self-contained=no".to_owned(),
            )]
        }
        System::Mac => {
            let stubs = std::env::var_os("SDKROOT").is_none().then(|| frameworks::write(&packager.workspace));
            let search =
                stubs.transpose()?.map(|dir| format!("-L framework={}", quote(&dir.to_string_lossy())));
            vec![
                ("", search.unwrap_or_default()),
                // The default is the path of the build.
                (library, "-C link-arg=-Wl,-install_name,@rpath/lib$CARGO_CRATE_NAME.dylib".to_owned()),
                // The interpreter provides Python's symbols.
                (
                    "--crate-name leasehold_python ",
                    "-C link-arg=-undefined -C link-arg=dynamic_lookup".to_owned(),
                ),
            ]
        }
        System::Windows => Vec::new(),
    };
    let rule = |(pattern, flags): &(&str, String)| {
        let pattern = pattern.replace(' ', "\\ ");
        format!("[[ $* == *{pattern}*--target\\ * ]] && set -- \"$@\" {flags}\n")
    };
    Ok(flags.iter().map(rule).chain(["exec \"$@\"".to_owned()]).collect())
}
