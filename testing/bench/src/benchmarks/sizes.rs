//! Lists the sizes of the packages that `cargo xtask package` has built.

use std::path::Path;

use super::Rows;
use crate::metrics::format_number;
use crate::report::Row;
use crate::runner::Budget;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each package's label, its folder, and the end of its file's name.
const PACKAGES: [(&str, &str, &str); 4] = [
    ("the static binary's archive", ".", ".tar.gz"),
    ("the wheel, which includes the command", ".", ".whl"),
    ("the jar", ".", ".jar"),
    ("the native npm package", "npm", ".tgz"),
];

pub(super) fn packages(_budget: Budget) -> Rows {
    let program = std::env::current_exe()?;
    let target = program.ancestors().nth(2).ok_or("the program is not in a target directory")?;
    list(&target.join("package")).map_err(|error| {
        format!("{error}; build the packages for one system with `cargo xtask package static wheel jar node`")
            .into()
    })
}

fn list(packages: &Path) -> Rows {
    let mut rows = Vec::new();
    for (label, folder, end) in PACKAGES {
        let files = std::fs::read_dir(packages.join(folder))?.collect::<Result<Vec<_>, _>>()?;
        // The source archives name no system, and neither does the jar.
        let is_native = |name: &str| name.contains("linux") || end == ".jar";
        let matches = |name: &str| name.contains(VERSION) && name.ends_with(end) && is_native(name);
        let found: Vec<_> =
            files.iter().filter(|file| matches(&file.file_name().to_string_lossy())).collect();
        let [file] = found[..] else {
            return Err(format!("{} files could be {label}", found.len()).into());
        };
        let megabytes = format_number(file.metadata()?.len() as f64 / 1e6);
        rows.push(Row::single(&format!("Size of {label}"), format!("{megabytes} MB")));
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Outcome, tables};

    #[test]
    fn each_package_of_this_version_must_have_one_file() {
        let folder = tempfile::tempdir().unwrap();
        let add = |name: String, bytes| std::fs::write(folder.path().join(name), vec![0; bytes]).unwrap();
        add(format!("leasehold-{VERSION}-x86_64-unknown-linux-musl.tar.gz"), 100_000);
        add(format!("leasehold-{VERSION}-cp315-abi3-manylinux_2_17_x86_64.whl"), 200_000);
        add(format!("leasehold-{VERSION}.tar.gz"), 1);
        std::fs::create_dir(folder.path().join("npm")).unwrap();
        add(format!("npm/leasehold-{VERSION}.tgz"), 1);
        add(format!("npm/leasehold-linux-x64-gnu-{VERSION}.tgz"), 400_000);
        add("leasehold-0.0.1.jar".to_owned(), 1);
        assert_eq!(list(folder.path()).unwrap_err().to_string(), "0 files could be the jar");

        add(format!("leasehold-{VERSION}.jar"), 300_000);
        let rows = list(folder.path()).unwrap();
        let table = tables(&[&Outcome { part: "sizes".to_owned(), source: String::new(), rows }]);
        assert!(table.contains("| Size of the jar | 0.30 MB |"), "{table}");
        assert!(table.contains("| Size of the native npm package | 0.40 MB |"), "{table}");
    }
}
