//! Downloads Debian packages with a private apt state, and unpacks them under `target/servers/debian`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::system::{on_path, run};
use crate::Result;
use crate::sys::symlink;

const STATUS: &str = "/var/lib/dpkg/status";
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The packages of one release.
#[derive(Debug)]
pub(super) struct Debian {
    release: &'static str,
    directory: PathBuf,
    /// The release that this machine runs.
    host_release: String,
    /// Whether the machine runs this release, so that its installed packages can serve as dependencies.
    native: bool,
}

impl Debian {
    /// Fails on a machine that is not Debian.
    pub(super) fn new(servers: &Path, release: &'static str) -> Result<Self> {
        let os = fs::read_to_string("/etc/os-release").unwrap_or_default();
        if !os.lines().any(|line| line == "ID=debian") || !on_path("apt-get") {
            return Err("packages are downloaded only on Debian".into());
        }
        let host_release =
            os.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME=")).unwrap_or_default().to_owned();
        let native = host_release == release;
        Ok(Self { release, directory: servers.join("debian").join(release), host_release, native })
    }

    /// Where the packages are unpacked.
    pub(super) fn root(&self) -> PathBuf {
        self.directory.join("root")
    }

    /// Unpacks these packages, even if they are installed, and the dependencies that the machine lacks.
    pub(super) fn provide(&self, packages: &[&str]) -> Result<()> {
        let install = ["install", "--download-only", "--reinstall", "--no-install-recommends", "--yes"];
        self.fetch(packages, &install)
    }

    /// Unpacks one package without its dependencies.
    pub(super) fn provide_without_dependencies(&self, package: &str) -> Result<()> {
        self.fetch(&[package], &["download"])
    }

    fn fetch(&self, packages: &[&str], action: &[&str]) -> Result<()> {
        // A dependency may have been uninstalled since, so markers hold only for one state of the machine.
        let state = format!("{:?}", fs::metadata(STATUS)?.modified()?);
        let marker = |package: &str| self.directory.join("provided").join(package);
        if packages
            .iter()
            .all(|package| fs::read_to_string(marker(package)).is_ok_and(|found| found == state))
        {
            return Ok(());
        }
        self.configure()?;
        let download = || run(self.apt().args(action).args(packages));
        if download().is_err() {
            // The package lists are absent or out of date.
            run(self.apt().arg("update"))?;
            download()?;
        }
        self.unpack()?;
        packages.iter().try_for_each(|package| Ok(fs::write(marker(package), &state)?))
    }

    fn configure(&self) -> Result<()> {
        let Self { release, directory, host_release, native } = self;
        for name in ["lists/partial", "archives/partial", "empty", "provided", "unpacked", "root"] {
            fs::create_dir_all(directory.join(name))?;
        }
        let main = mirror(host_release).ok_or(format!("apt has no source for Debian {host_release}"))?;
        let mut sources = vec![format!("deb [signed-by={KEYRING}] {main} {release} main\n")];
        // Installed libraries may come from these suites, and related packages must match them.
        for suite in [format!("{release}-updates"), format!("{release}-security")] {
            if let Some(mirror) = mirror(&suite).filter(|_| *native) {
                sources.push(format!("deb [signed-by={KEYRING}] {mirror} {suite} main\n"));
            }
        }
        fs::write(directory.join("sources.list"), sources.concat())?;
        fs::write(directory.join("status"), if *native { fs::read(STATUS)? } else { Vec::new() })?;
        // Read after the machine's configuration, whose proxies apply but whose hooks write to system directories.
        let here = directory.display();
        let config = format!(
            r#"#clear APT::Update;
#clear APT::Install;
#clear AptCli::Hooks;
#clear DPkg;
#clear APT::Default-Release;
Dir::State "{here}";
Dir::State::lists "{here}/lists";
Dir::State::status "{here}/status";
Dir::Cache "{here}";
Dir::Cache::archives "{here}/archives";
Dir::Cache::pkgcache "{here}/pkgcache.bin";
Dir::Cache::srcpkgcache "";
Dir::Log "{here}";
Dir::Etc::sourcelist "{here}/sources.list";
Dir::Etc::sourceparts "{here}/empty";
Dir::Etc::preferences "{here}/empty/none";
Dir::Etc::preferencesparts "{here}/empty";
Debug::NoLocking "true";
APT::Sandbox::User "root";
Acquire::Retries "3";
Acquire::Languages "none";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
"#
        );
        Ok(fs::write(directory.join("apt.conf"), config)?)
    }

    fn apt(&self) -> Command {
        let mut apt = Command::new("apt-get");
        apt.arg("--config-file")
            .arg(self.directory.join("apt.conf"))
            .current_dir(self.directory.join("archives"));
        apt
    }

    fn unpack(&self) -> Result<()> {
        let root = self.root();
        for entry in fs::read_dir(self.directory.join("archives"))? {
            let entry = entry?;
            let file = entry.path();
            let marker = self.directory.join("unpacked").join(entry.file_name());
            // The C library must match the machine's dynamic loader.
            let is_libc = entry.file_name().to_string_lossy().starts_with("libc6_");
            if file.extension().is_some_and(|extension| extension == "deb") && !is_libc && !marker.exists() {
                run(Command::new("dpkg-deb").arg("--extract").arg(&file).arg(&root))?;
                fs::write(marker, "")?;
            }
        }
        redirect_links(&root, &root)
    }
}

/// The mirror that the machine's apt sources name for this suite. It works before the first `apt-get update`, too.
fn mirror(suite: &str) -> Option<String> {
    let mut targets = Command::new("apt-get");
    targets.args(["-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache=", "indextargets"]);
    targets.args(["--no-release-info", "--format", "$(REPO_URI)", "Component: main"]);
    let found = run(targets.arg(format!("Release: {suite}"))).ok()?;
    found.lines().next().map(str::to_owned)
}

/// Points absolute links at the unpacked file where there is one, as Java's links to `/etc` need.
fn redirect_links(root: &Path, directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            redirect_links(root, &path)?;
        } else if let Ok(target) = fs::read_link(&path)
            && let Ok(relative) = target.strip_prefix("/")
            && root.join(relative).exists()
        {
            fs::remove_file(&path)?;
            symlink(root.join(relative), &path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_unpacked_files_are_redirected() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        fs::create_dir(root.join("etc")).unwrap();
        fs::write(root.join("etc/unpacked"), "").unwrap();
        symlink("/etc/unpacked", root.join("etc/a")).unwrap();
        symlink("/etc/installed", root.join("b")).unwrap();
        for _ in 0..2 {
            redirect_links(root, root).unwrap();
            assert_eq!(fs::read_link(root.join("etc/a")).unwrap(), root.join("etc/unpacked"));
            assert_eq!(fs::read_link(root.join("b")).unwrap(), Path::new("/etc/installed"));
        }
    }
}
