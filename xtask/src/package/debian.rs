//! The `debian` package.
//!
//! `dpkg-deb` packs the same file tree as the other packages. cargo-deb is not used: Debian packagers already
//! have `dpkg-deb`, and man pages, completions and notices would have to be generated beforehand anyway.

use std::process::Command;

use super::tree::{Layout, Tree};
use super::{Packing, sh};
use crate::Result;
use crate::shell::output;

/// The Debian revision, for packaging changes within one upstream version.
const REVISION: u32 = 1;

const ABOUT: &str = "\
Description: run a command on one of several hosts: locks, leases, leaders
 Of several processes that start the same command, one runs it: a crontab
 line, a deployment, a service with others on standby.
 .
 A lock is a lease that is renewed while the command runs, and the command
 is stopped before it ends. Locks live in a file of this host, or in a Redis,
 etcd, ZooKeeper, PostgreSQL, MySQL or MariaDB that all hosts reach.
";

/// Lintian overrides.
const OVERRIDES: &str = "\
# It is not uploaded to Debian, where a bug would have asked for it.
leasehold: initial-upload-closes-no-bugs
";

pub(super) fn make(packing: &Packing) -> Result<String> {
    let program = packing.build(None)?;
    let (folder, packages) = packing.folders("debian")?;
    let tree = Tree::new(packing, &folder.join("usr"), Layout::Vendor, &program)?;
    let version = format!("{}-{REVISION}", packing.version);
    let who = maintainer()?;
    let date = output(Command::new("date").args(["-uR", "-d", &format!("@{}", packing.date)]))?;
    tree.copy("CHANGELOG.md", "share/doc/leasehold/changelog")?;
    tree.write(
        "share/doc/leasehold/changelog.Debian",
        &format!(
            "leasehold ({version}) unstable; urgency=medium\n\n  * Version {}; what is new stands in changelog.gz.\n\n \
             -- {who}  {date}\n",
            packing.version
        ),
    )?;
    tree.write("share/lintian/overrides/leasehold", OVERRIDES)?;
    sh("gzip -9n usr/share/doc/leasehold/changelog*", &folder, &[])?;

    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    // dpkg-shlibdeps needs a source control file, which is not part of the package.
    let needs = "mkdir debian; printf 'Source: leasehold\\n\\nPackage: leasehold\\nArchitecture: any\\n' > debian/control; \
                 dpkg-shlibdeps -O usr/bin/leasehold; rm -r debian";
    let needs = sh(needs, &folder, &[])?;
    let needs = needs.strip_prefix("shlibs:Depends=").ok_or("dpkg-shlibdeps did not say what is needed")?;
    let size = sh("du -ks usr | cut -f 1", &folder, &[])?;
    let control = format!(
        "Package: leasehold\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: {who}\n\
         Installed-Size: {size}\nDepends: {needs}\nRecommends: ca-certificates\nSection: admin\nPriority: optional\n\
         {ABOUT}"
    );
    std::fs::create_dir(folder.join("DEBIAN"))?;
    std::fs::write(folder.join("DEBIAN/control"), control)?;
    sh("find usr -type f | sort | xargs md5sum > DEBIAN/md5sums; chmod -R u=rwX,go=rX .", &folder, &[])?;

    let package = packages.join(format!("leasehold_{version}_{architecture}.deb"));
    let mut pack = Command::new("dpkg-deb");
    pack.args(["--root-owner-group", "--build"]).args([&folder, &package]);
    output(pack.env("SOURCE_DATE_EPOCH", &packing.date))?;
    packing.about(&package)
}

/// Returns the maintainer from `DEBFULLNAME` and `DEBEMAIL`, or else the git committer.
fn maintainer() -> Result<String> {
    let variable = |name| std::env::var(name).ok();
    if let (Some(name), Some(mail)) = (variable("DEBFULLNAME"), variable("DEBEMAIL")) {
        return Ok(format!("{name} <{mail}>"));
    }
    let committer = output(Command::new("git").args(["var", "GIT_COMMITTER_IDENT"]))
        .map_err(|error| format!("{error}\nDEBFULLNAME and DEBEMAIL must say who answers for the package"))?;
    let (who, _) = committer.rsplit_once("> ").ok_or("git does not say who commits here")?;
    Ok(format!("{who}>"))
}
