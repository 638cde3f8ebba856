//! Collects the copyright and licence notices that must be distributed with the binary.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::target::{System, Target};
use super::{Packager, tools};
use crate::Result;
use crate::shell::{cargo, output};

/// File name prefixes of licence files.
const FILE_PREFIXES: [&str; 6] = ["COPYING", "COPYRIGHT", "LICENCE", "LICENSE", "NOTICE", "UNLICENSE"];

const OWN_NOTICE: &str = "\
Leasehold is licensed under the MIT licence or the Apache License, version 2.0, at your option. The Apache License is in
/usr/share/common-licenses/Apache-2.0 on Debian, and otherwise in LICENSE-APACHE beside this file. The MIT licence:
";

const THIRD_PARTY_HEADER: &str = "\
The program contains the packages below, each under the terms that follow its name; where Apache-2.0 is one of them
it is the text named above. It also contains the standard library of Rust, Copyright (c) The Rust Project Contributors,
under the same two licences. A static program also contains a C library: on a `-gnu` target the GNU C library, under the
GNU Lesser General Public License 2.1 or later (`cargo xtask package static` builds it with another version of that), and
on a `-musl` target musl, whose notice is below.
";

/// Returns the notices of these packages on these targets as one text.
pub(super) fn all(packager: &Packager, packages: &[&str], targets: &[Target]) -> Result<String> {
    let mut text = format!(
        "{OWN_NOTICE}\n{}\n{THIRD_PARTY_HEADER}\n",
        std::fs::read_to_string(packager.root().join("LICENSE-MIT"))?
    );
    let mut tree = cargo("tree --locked --edges normal --prefix none --format {p}");
    tree.args(packages.iter().flat_map(|package| ["--package", package]));
    tree.args(targets.iter().flat_map(|target| ["--target", target.triple]));
    let tree = output(tree.current_dir(packager.root()))?;
    // Each line starts with `name v1.2.3`.
    let linked: BTreeSet<Vec<&str>> = tree.lines().map(|line| line.split(' ').take(2).collect()).collect();
    let mut notices: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in packager.workspace.packages.iter().filter(|package| package.source.is_some()) {
        if linked.contains([package.name.as_str(), &format!("v{}", package.version)].as_slice()) {
            let label = format!("{} {}", package.name, package.version);
            let license = package.license.as_deref().unwrap_or("its own terms");
            text.push_str(&format!("  {label}: {license}\n"));
            for notice in license_texts(package.manifest_path.with_file_name("").as_std_path())? {
                notices.entry(notice).or_default().insert(label.clone());
            }
        }
    }
    if targets.iter().any(|target| target.system == System::Musl && *target != packager.host) {
        notices.entry(tools::musl_notice(packager.target_dir())?).or_default().insert("musl".to_owned());
    }
    for (notice, packages) in notices {
        let packages: Vec<_> = packages.into_iter().collect();
        text.push_str(&format!("\n----\n\n{}:\n\n{notice}\n", packages.join(", ")));
    }
    Ok(text)
}

/// Returns the licence texts of one package, omitting text that is included elsewhere.
fn license_texts(dir: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if FILE_PREFIXES.iter().any(|start| name.starts_with(start)) && entry.file_type()?.is_file() {
            let text = String::from_utf8_lossy(&std::fs::read(entry.path())?).trim().replace('\r', "");
            if !is_apache(&text) {
                texts.push(text);
            }
        }
    }
    Ok(texts)
}

fn is_apache(text: &str) -> bool {
    let mut start = text.lines().map(str::trim).filter(|line| !line.is_empty());
    start.next() == Some("Apache License") && start.next().is_some_and(|line| line.starts_with("Version 2.0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn license_texts_omit_the_apache_license() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        assert!(is_apache(&std::fs::read_to_string(root.join("LICENSE-APACHE")).unwrap()));
        let texts = license_texts(root).unwrap();
        assert!(texts.len() == 1 && texts[0].contains("Permission is hereby granted"), "{texts:?}");
    }
}
