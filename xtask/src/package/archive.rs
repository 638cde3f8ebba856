//! The `static` package: a statically linked binary for any Linux and for scratch images.

use std::ffi::OsStr;
use std::process::Command;

use super::tree::{Layout, Tree};
use super::{Packing, sh};
use crate::Result;
use crate::shell::output;

pub(super) fn make(packing: &Packing) -> Result<String> {
    let host = output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let program = packing.build(Some(&host))?;
    let needs = sh("ldd \"$1\" 2>&1 || true", packing.root(), &[program.as_ref()])?;
    if !needs.contains("statically linked") && !needs.contains("not a dynamic executable") {
        return Err(format!("{} is not static:\n{needs}", program.display()).into());
    }
    let (folder, packages) = packing.folders("static")?;
    let name = format!("leasehold-{}-{host}", packing.version);
    let tree = Tree::new(packing, &folder.join(&name), Layout::Local, &program)?;
    tree.copy("LICENSE-APACHE", "share/doc/leasehold/LICENSE-APACHE")?;
    tree.copy("CHANGELOG.md", "share/doc/leasehold/CHANGELOG.md")?;
    let package = packages.join(format!("{name}.tar.gz"));
    let pack = "tar --create --sort=name --mtime=\"@$3\" --owner=0 --group=0 --numeric-owner \"$2\" | gzip -9n > \"$1\"";
    let words: [&OsStr; 3] = [package.as_ref(), name.as_ref(), packing.date.as_ref()];
    sh(pack, &folder, &words)?;
    packing.about(&package)
}
