//! Installs pinned third-party lock clients for contention tests, with pip and npm, under `target`.

use std::path::Path;
use std::process::Command;

use super::catalog::{PYTHON, REDIS};
use super::system::run;
use crate::Result;
use crate::command::prepend_path;

/// The directory of the client programs and version pins, relative to the workspace root.
const SOURCES: &str = "testing/harness/foreign";
/// A file that records the pins of an installation. Tests compare it with the current pins.
const STAMP: &str = "installed";

/// The clients of one language.
#[derive(Debug)]
pub(super) struct Clients {
    names: &'static str,
    /// The stores whose tests need them.
    pub(super) stores: &'static [&'static str],
    /// The subdirectory name, in both the source and the installation directory.
    dir: &'static str,
    /// The file that pins every version, digests included.
    pins: &'static str,
    /// Files to copy into the installation directory, including the pins.
    files: &'static [&'static str],
    /// The command that installs the pinned versions into its working directory.
    install: &'static [&'static str],
}

/// All installable clients. Rust clients are harness dependencies, and `etcdctl` is provided separately.
pub(super) const CLIENTS: &[Clients] = &[
    Clients {
        names: "redis-py, python-redis-lock, kazoo",
        stores: PYTHON,
        dir: "python",
        pins: "requirements.txt",
        files: &["requirements.txt"],
        install: &[
            "pip3",
            "install",
            "--quiet",
            "--disable-pip-version-check",
            "--no-input",
            "--only-binary=:all:",
            "--require-hashes",
            "--target=.",
            "--requirement=requirements.txt",
        ],
    },
    Clients {
        names: "ioredis, redlock",
        stores: REDIS,
        dir: "node",
        pins: "package-lock.json",
        files: &["package.json", "package-lock.json"],
        install: &[
            "npm",
            "ci",
            "--ignore-scripts",
            "--no-audit",
            "--no-fund",
            "--no-update-notifier",
            "--loglevel=error",
        ],
    },
    Clients {
        names: "Curator",
        stores: &["zookeeper"],
        dir: "java",
        // The library is a Debian package. Only our test program is compiled here.
        pins: "WithCurator.java",
        files: &["WithCurator.java"],
        install: &[
            "curator-java",
            "org.eclipse.jdt.internal.compiler.batch.Main",
            "-17",
            "-proc:none",
            "-nowarn",
            "-d",
            ".",
            "WithCurator.java",
        ],
    },
];

impl Clients {
    /// Installs the clients unless they are up to date. Returns a note if anything was installed.
    pub(super) fn provide(&self, root: &Path, servers: &Path) -> std::result::Result<Option<String>, String> {
        let Self { names, dir, .. } = self;
        match self.install(&root.join(SOURCES).join(dir), &servers.join("clients"), &servers.join("bin")) {
            Ok(false) => Ok(None),
            Ok(true) => Ok(Some(format!("installed under target: {names}"))),
            Err(error) => Err(format!("{names} (third-party lock clients): {error}")),
        }
    }

    fn install(&self, source: &Path, installed: &Path, bin: &Path) -> Result<bool> {
        let Self { names: _, stores: _, dir, pins, files, install } = self;
        let pins = std::fs::read(source.join(pins)).map_err(|error| format!("{pins}: {error}"))?;
        let destination = installed.join(dir);
        if std::fs::read(destination.join(STAMP)).is_ok_and(|before| before == pins) {
            return Ok(false);
        }
        std::fs::create_dir_all(installed)?;
        // Install into a temporary directory and rename it, so that a partial installation never looks
        // complete.
        let new = tempfile::Builder::new().prefix(dir).tempdir_in(installed)?;
        for file in *files {
            std::fs::copy(source.join(file), new.path().join(file))?;
        }
        let (program, args) = install.split_first().ok_or("no installer")?;
        let mut command = Command::new(program);
        prepend_path(&mut command, bin)?;
        run(command.args(args).current_dir(new.path()))?;
        std::fs::write(new.path().join(STAMP), pins)?;
        if destination.exists() {
            std::fs::remove_dir_all(&destination)?;
        }
        std::fs::rename(new.keep(), &destination)?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients(install: &'static [&'static str]) -> Clients {
        Clients { names: "x", stores: &[], dir: "language", pins: "pins", files: &["pins"], install }
    }

    #[test]
    fn reinstalls_only_when_the_pins_change() {
        let root = tempfile::tempdir().unwrap();
        let target = tempfile::tempdir().unwrap();
        let source = root.path().join(SOURCES).join("language");
        std::fs::create_dir_all(&source).unwrap();
        let clients = clients(&["cp", "pins", "copy"]);
        let provide = || clients.provide(root.path(), &target.path().join("servers"));
        assert!(provide().unwrap_err().starts_with("x (third-party"), "no pins");
        let copy = target.path().join("servers/clients/language/copy");
        for (pins, installs) in [("1", true), ("1", false), ("2", true)] {
            std::fs::write(source.join("pins"), pins).unwrap();
            assert_eq!(provide().unwrap().is_some(), installs, "{pins}");
            assert_eq!(std::fs::read_to_string(&copy).unwrap(), pins);
        }
    }

    #[test]
    fn failed_install_is_reported_and_leaves_no_files() {
        let root = tempfile::tempdir().unwrap();
        let target = tempfile::tempdir().unwrap();
        let source = root.path().join(SOURCES).join("language");
        std::fs::create_dir_all(&source).unwrap();
        std::fs::write(source.join("pins"), "1").unwrap();
        for install in [&["sh", "-c", "echo no network >&2; exit 1"][..], &["no-such-installer"]] {
            let error = clients(install).provide(root.path(), &target.path().join("servers")).unwrap_err();
            assert!(error.contains("x (third-party"), "{error}");
            assert_eq!(std::fs::read_dir(target.path().join("servers/clients")).unwrap().count(), 0);
        }
    }

    #[test]
    fn pins_have_digests_and_no_registry_urls() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(SOURCES);
        // The Java client is a Debian package, so it has no digests to pin.
        for clients in CLIENTS.iter().filter(|clients| clients.dir != "java") {
            let pins = std::fs::read_to_string(sources.join(clients.dir).join(clients.pins)).unwrap();
            let (entries, digests) = match clients.dir {
                "python" => (pins.matches("==").count(), pins.matches("--hash=sha256:").count()),
                _ => (
                    pins.matches("\"node_modules/").count(),
                    pins.matches("\"integrity\": \"sha512-").count(),
                ),
            };
            assert!(entries > 0 && entries == digests, "{}: {entries} and {digests}", clients.pins);
            assert!(!pins.contains("\"resolved\"") && !pins.contains("index-url"), "{}", clients.pins);
        }
    }
}
