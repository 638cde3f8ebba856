//! Stubs of Apple's frameworks, with which macOS programs link without the SDK.
//!
//! A stub names a framework's path on a Mac and its symbols. They are read from the crates that declare them, so they follow
//! updates of the dependencies. A program imports only those that it uses.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::workspace::Workspace;

/// Each framework, the crates that bind it, and how its symbols start. `rustls-native-certs`, `whoami` and
/// MongoDB's resolver need them.
const FRAMEWORKS: [(&str, &[&str], &[&str]); 3] = [
    ("CoreFoundation", &["core-foundation-sys", "objc2-core-foundation"], &["CF"]),
    ("Security", &["security-framework-sys"], &["Authorization", "CMS", "SSL", "Sec"]),
    ("SystemConfiguration", &["objc2-system-configuration", "system-configuration-sys"], &["SC"]),
];

/// Writes the stubs, and returns the directory for the linker to search.
pub(super) fn write(workspace: &Workspace) -> Result<PathBuf> {
    let dir = workspace.target_directory.join("cross/frameworks");
    for (name, crates, prefixes) in FRAMEWORKS {
        let mut source = String::new();
        for package in workspace.packages.iter().filter(|package| crates.contains(&package.name.as_str())) {
            read_all(package.manifest_path.with_file_name("src").as_std_path(), &mut source)?;
        }
        let framework = dir.join(format!("{name}.framework"));
        fs::create_dir_all(&framework)?;
        fs::write(framework.join(format!("{name}.tbd")), stub(name, &declared(&source, prefixes)))?;
    }
    Ok(dir)
}

fn read_all(dir: &Path, source: &mut String) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            read_all(&path, source)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            source.push_str(&fs::read_to_string(path)?);
        }
    }
    Ok(())
}

/// Returns the functions and statics that have one of these prefixes. Constants have a `k` before it, and count
/// wherever they stand, because macros declare some of them.
fn declared<'a>(source: &'a str, prefixes: &[&str]) -> BTreeSet<&'a str> {
    let words: Vec<_> =
        source.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).collect();
    let is_symbol = |pair: &&[&str]| matches!(pair[0], "fn" | "static") || pair[1].starts_with('k');
    let names = words.windows(2).filter(is_symbol).map(|pair| pair[1]);
    names
        .filter(|name| prefixes.iter().any(|prefix| name.trim_start_matches(['_', 'k']).starts_with(prefix)))
        .collect()
}

fn stub(name: &str, symbols: &BTreeSet<&str>) -> String {
    let symbols: Vec<_> = symbols.iter().map(|symbol| format!("_{symbol}")).collect();
    let symbols = symbols.join(", ");
    let targets = "targets: [ x86_64-macos, arm64-macos ]";
    format!(
        "--- !tapi-tbd\ntbd-version: 4\n{targets}\n\
         install-name: '/System/Library/Frameworks/{name}.framework/Versions/A/{name}'\n\
         exports:\n  - {targets}\n    symbols: [ {symbols} ]\n...\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constant_that_a_macro_declares_is_found() {
        let found = declared("names! { Raw => kSecKeyAlgorithmRaw }", &["Sec"]);
        assert_eq!(found, ["kSecKeyAlgorithmRaw"].into());
    }

    #[test]
    fn a_stub_has_the_declared_symbols_and_the_path_on_a_mac() {
        let source =
            "pub fn CFRelease(x: CFTypeRef); pub static kCFNull: CFNullRef; fn clone() { CFRetain(x) }";
        let stub = stub("CoreFoundation", &declared(source, &["CF"]));
        assert!(stub.contains("symbols: [ _CFRelease, _kCFNull ]\n"), "{stub}");
        assert!(
            stub.contains("'/System/Library/Frameworks/CoreFoundation.framework/Versions/A/CoreFoundation'")
        );
    }
}
