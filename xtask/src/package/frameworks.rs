//! Stubs of Apple's frameworks, with which macOS programs link without the SDK.
//!
//! A stub names a framework's path on a Mac and the symbols to take from it. If a link fails with an undefined symbol
//! after an update of the dependencies, add it to its framework here.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Result;

/// What `rustls-native-certs` and, for `tokio-postgres`, `whoami` use.
const FRAMEWORKS: [(&str, &str); 3] = [
    ("CoreFoundation", "CFRelease"),
    ("Security", "SecCertificateCopyData"),
    ("SystemConfiguration", "SCDynamicStoreCopyComputerName"),
];

/// Writes the stubs, and returns the directory for the linker to search.
pub(super) fn write(target_dir: &Path) -> Result<PathBuf> {
    let dir = target_dir.join("cross/frameworks");
    for (name, symbols) in FRAMEWORKS {
        let framework = dir.join(format!("{name}.framework"));
        fs::create_dir_all(&framework)?;
        fs::write(framework.join(format!("{name}.tbd")), stub(name, symbols))?;
    }
    Ok(dir)
}

fn stub(name: &str, symbols: &str) -> String {
    let symbols: Vec<_> = symbols.split_whitespace().map(|symbol| format!("_{symbol}")).collect();
    let (symbols, targets) = (symbols.join(", "), "targets: [ x86_64-macos, arm64-macos ]");
    format!(
        "--- !tapi-tbd\ntbd-version: 4\n{targets}\n\
         install-name: '/System/Library/Frameworks/{name}.framework/Versions/A/{name}'\n\
         exports:\n  - {targets}\n    symbols: [ {symbols} ]\n...\n"
    )
}
