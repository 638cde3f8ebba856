//! The `static` package: a statically linked binary for any Linux and for scratch images.

use std::ffi::OsStr;
use std::path::PathBuf;

use super::target::Target;
use super::tree::{Layout, Tree};
use super::{Packager, compile, sh};
use crate::Result;

pub(super) fn build(packager: &Packager, target: Target) -> Result<PathBuf> {
    let program = if target == packager.host {
        compile::for_host(packager, true)?
    } else {
        compile::for_target(packager, target)?.join("leasehold")
    };
    let headers = sh("readelf --program-headers --dynamic \"$1\"", packager.root(), &[program.as_ref()])?;
    if headers.contains("INTERP") || headers.contains("NEEDED") {
        return Err(format!("{} is not static:\n{headers}", program.display()).into());
    }
    let dir = packager.staging_dir("static")?;
    let name = format!("leasehold-{}-{}", packager.version, target.triple);
    let tree = Tree::new(packager, &dir.join(&name), Layout::Local, &program, target)?;
    tree.copy("LICENSE-APACHE", "share/doc/leasehold/LICENSE-APACHE")?;
    let package = packager.out.join(format!("{name}.tar.gz"));
    // Entries for directories would replace the owners, modes and symbolic links of those in /usr/local.
    let script = "find \"$2\" ! -type d | LC_ALL=C sort | tar --create --files-from=- --mtime=\"@$3\" --owner=0 --group=0 \
                  --numeric-owner | gzip -9n > \"$1\"";
    let args: [&OsStr; 3] = [package.as_ref(), name.as_ref(), packager.date.as_ref()];
    sh(script, &dir, &args)?;
    Ok(package)
}
