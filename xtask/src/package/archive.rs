//! The `static` package: a statically linked binary for any Linux and for scratch images.

use std::ffi::OsStr;
use std::process::Command;

use super::tree::{Layout, Tree};
use super::{Packager, sh};
use crate::Result;
use crate::shell::output;

pub(super) fn build(packager: &Packager) -> Result<String> {
    let host = output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let program = packager.build(Some(&host))?;
    let libraries = sh("ldd \"$1\" 2>&1 || true", packager.root(), &[program.as_ref()])?;
    if !libraries.contains("statically linked") && !libraries.contains("not a dynamic executable") {
        return Err(format!("{} is not static:\n{libraries}", program.display()).into());
    }
    let (dir, packages) = packager.prepare_dirs("static")?;
    let name = format!("leasehold-{}-{host}", packager.version);
    let tree = Tree::new(packager, &dir.join(&name), Layout::Local, &program)?;
    tree.copy("LICENSE-APACHE", "share/doc/leasehold/LICENSE-APACHE")?;
    tree.copy("CHANGELOG.md", "share/doc/leasehold/CHANGELOG.md")?;
    let package = packages.join(format!("{name}.tar.gz"));
    let script = "tar --create --sort=name --mtime=\"@$3\" --owner=0 --group=0 --numeric-owner \"$2\" | gzip -9n > \"$1\"";
    let args: [&OsStr; 3] = [package.as_ref(), name.as_ref(), packager.date.as_ref()];
    sh(script, &dir, &args)?;
    packager.describe(&package)
}
