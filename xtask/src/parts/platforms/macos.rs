//! Inspects the macOS artifacts, which cannot run here.

use std::path::PathBuf;

use super::sandbox::Sandbox;
use crate::Result;
use crate::package::target::MACOS;
use crate::servers::Requirement;

pub(super) const OBJDUMP: Requirement =
    Requirement { tool: "llvm-objdump", package: "llvm", purpose: "reads macOS programs" };

/// Checks the module, the command and the Java library in a wheel and a jar.
pub(super) fn inspect(sandbox: &mut Sandbox<'_, '_>, packages: &[PathBuf], processor: &str) -> Result<()> {
    packages.iter().try_for_each(|package| sandbox.unzip(package, "unpacked"))?;
    let find = "unpacked -type f ( -name *.so -o -name *.dylib -o -name leasehold )";
    let files = sandbox.tool("find", &find.split(' ').collect::<Vec<_>>())?;
    if files.lines().count() != 3 {
        return Err(format!("expected two libraries and the command, but found:\n{files}").into());
    }
    for file in files.lines() {
        let options = ["--macho", "--private-headers", "--bind", "--lazy-bind", file];
        let problems = problems(&sandbox.tool(OBJDUMP.tool, &options)?, processor);
        if !problems.is_empty() {
            return Err(format!("{file}: {}", problems.join("; ")).into());
        }
    }
    Ok(())
}

/// Lists what in the output of `llvm-objdump` would keep a Mac from loading the file.
fn problems(dump: &str, processor: &str) -> Vec<String> {
    let mut found = Vec::new();
    let required =
        [format!(" {processor} "), format!("minos {MACOS}.0\n"), "/usr/lib/libSystem.B.dylib".to_owned()];
    // Macs with Arm processors refuse unsigned code.
    let signature = (processor == "ARM64").then(|| "LC_CODE_SIGNATURE".to_owned());
    let absent = required.into_iter().chain(signature).filter(|text| !dump.contains(text));
    found.extend(absent.map(|text| format!("its headers lack {}", text.trim())));
    for line in dump.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["name", path, ..]
                if !["/usr/lib/", "/System/Library/", "@rpath/libleasehold_"]
                    .iter()
                    .any(|start| path.starts_with(start)) =>
            {
                found.push(format!("it needs {path}"));
            }
            // Only the interpreter's symbols may be left to a search at load time.
            [.., "flat-namespace", symbol] if !symbol.trim_start_matches('_').starts_with("Py") => {
                found.push(format!("no library provides {symbol}"));
            }
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_foreign_libraries_and_unresolved_symbols() {
        let good = format!(
            "MH_MAGIC_64 X86_64 ALL\n minos {MACOS}.0\n name /usr/lib/libSystem.B.dylib (offset 24)\n\
             __DATA __got 0x1 flat-namespace __Py_Dealloc\n"
        );
        assert_eq!(problems(&good, "X86_64"), [""; 0]);
        assert_eq!(
            problems(&good, "ARM64"),
            ["its headers lack ARM64", "its headers lack LC_CODE_SIGNATURE"]
        );
        let bad =
            format!("{good} name /opt/libz.dylib (offset 24)\n__DATA __got 0x2 flat-namespace _CFRetain\n");
        assert_eq!(problems(&bad, "X86_64"), ["it needs /opt/libz.dylib", "no library provides _CFRetain"]);
    }
}
