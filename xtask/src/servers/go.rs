//! Builds servers from their Go modules under `target/servers/go`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::system::{on_path, run};
use crate::Result;

/// Returns the directory with the module's program, building it in `directory` if necessary.
pub(super) fn provide(directory: &Path, module: &str, version: &str) -> Result<PathBuf> {
    let programs = directory.join("bin");
    // Written last.
    let marker = directory.join("complete");
    let wanted = format!("{module}@{version}");
    if fs::read_to_string(&marker).is_ok_and(|found| found == wanted) {
        return Ok(programs);
    }
    if !on_path("go") {
        return Err("it is built from its Go module: install Go".into());
    }
    fs::create_dir_all(&programs)?;
    // `go install` refuses a module that has `replace` directives, so it is built as a dependency of an empty one.
    fs::write(directory.join("go.mod"), "module servers\n")?;
    let go = || {
        let mut go = Command::new("go");
        go.current_dir(directory).env("CGO_ENABLED", "0").env("GOWORK", "off");
        go
    };
    run(go().args(["get", &wanted]))?;
    run(go().args(["build", "-buildvcs=false", "-o", "bin/", module]))?;
    fs::write(marker, wanted)?;
    Ok(programs)
}
