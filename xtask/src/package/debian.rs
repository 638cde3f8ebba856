//! The `debian` package.
//!
//! `dpkg-deb` packs the same file tree as the other packages. cargo-deb is not used: Debian packagers already
//! have `dpkg-deb`, and man pages, completions and notices would have to be generated beforehand anyway.

use std::path::PathBuf;
use std::process::Command;

use super::tree::{Layout, Tree};
use super::{Packager, compile, sh};
use crate::Result;
use crate::shell::output;

/// The Debian revision, for packaging changes within one upstream version.
const REVISION: u32 = 1;

const DESCRIPTION: &str = "\
Description: run a command on one of several hosts: locks, leases, leaders
 Of several processes that start the same command, one runs it: a crontab
 line, a deployment, a service with others on standby.
 .
 A lock is a lease that is renewed while the command runs, and the command
 is stopped before it ends. Locks live in a file of this host, or in a Redis,
 etcd, ZooKeeper, PostgreSQL, MySQL, MariaDB, Kubernetes or MongoDB that all
 hosts reach.
";

/// Lintian overrides.
const OVERRIDES: &str = "\
# It is not uploaded to Debian, where a bug would have asked for it.
leasehold: initial-upload-closes-no-bugs
# The notices of dependencies are included unchanged, and some quote these licences.
leasehold: copyright-file-contains-full-apache-2-license
leasehold: copyright-file-contains-full-gfdl-license
";

pub(super) fn build(packager: &Packager) -> Result<PathBuf> {
    let program = compile::for_host(packager, false)?;
    let dir = packager.staging_dir("debian")?;
    let tree = Tree::new(packager, &dir.join("usr"), Layout::Vendor, &program, packager.host)?;
    let version = format!("{}-{REVISION}", packager.version);
    let identity = maintainer()?;
    let date = output(Command::new("date").args(["-uR", "-d", &format!("@{}", packager.date)]))?;
    tree.copy("CHANGELOG.md", "share/doc/leasehold/changelog")?;
    tree.write(
        "share/doc/leasehold/changelog.Debian",
        &format!(
            "leasehold ({version}) unstable; urgency=medium\n\n  * Version {}; see changelog.gz for the changes.\n\n \
             -- {identity}  {date}\n",
            packager.version
        ),
    )?;
    tree.write("share/lintian/overrides/leasehold", OVERRIDES)?;
    sh("gzip -9n usr/share/doc/leasehold/changelog*", &dir, &[])?;

    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    // dpkg-shlibdeps needs a source control file, which is not part of the package. `-l` makes it find Debian's
    // libgcc, and not that of a newer compiler, which belongs to no package.
    let depends = "mkdir debian; printf 'Source: leasehold\\n\\nPackage: leasehold\\nArchitecture: any\\n' > debian/control; \
                 dpkg-shlibdeps -O -l/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH) usr/bin/leasehold; rm -r debian";
    let depends = sh(depends, &dir, &[])?;
    let depends = depends.strip_prefix("shlibs:Depends=").ok_or("dpkg-shlibdeps printed no dependencies")?;
    let size = sh("du -ks usr | cut -f 1", &dir, &[])?;
    let control = format!(
        "Package: leasehold\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: {identity}\n\
         Installed-Size: {size}\nDepends: {depends}\nRecommends: ca-certificates\nSection: admin\nPriority: optional\n\
         {DESCRIPTION}"
    );
    std::fs::create_dir(dir.join("DEBIAN"))?;
    std::fs::write(dir.join("DEBIAN/control"), control)?;
    sh("find usr -type f | sort | xargs md5sum > DEBIAN/md5sums; chmod -R u=rwX,go=rX .", &dir, &[])?;

    let package = packager.out.join(format!("leasehold_{version}_{architecture}.deb"));
    let mut dpkg_deb = Command::new("dpkg-deb");
    dpkg_deb.args(["--root-owner-group", "--build"]).args([&dir, &package]);
    output(dpkg_deb.env("SOURCE_DATE_EPOCH", &packager.date))?;
    Ok(package)
}

/// Returns the maintainer from `DEBFULLNAME` and `DEBEMAIL`, or else the git committer.
fn maintainer() -> Result<String> {
    let variable = |name| std::env::var(name).ok();
    if let (Some(name), Some(email)) = (variable("DEBFULLNAME"), variable("DEBEMAIL")) {
        return Ok(format!("{name} <{email}>"));
    }
    let committer = output(Command::new("git").args(["var", "GIT_COMMITTER_IDENT"]))
        .map_err(|error| format!("{error}\nset DEBFULLNAME and DEBEMAIL to the package's maintainer"))?;
    let (identity, _) = committer.rsplit_once("> ").ok_or("cannot parse the git committer")?;
    Ok(format!("{identity}>"))
}
