//! Rules for single files: size, silenced lints, machine-specific paths and private registries.

use crate::sources::Files;

const MAX_LINES: usize = 1000;
const CRATES_IO: &str = "source = \"registry+https://github.com/rust-lang/crates.io-index\"";

pub(super) fn check(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files {
        let is_rust = path.ends_with(".rs");
        let lines = text.lines().count();
        if is_rust && lines > MAX_LINES {
            problems.push(format!("{path}: {lines} lines, the limit is {MAX_LINES}"));
        }
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            let rules = [
                // Clippy's `allow_attributes` covers only outer attributes.
                (is_rust && line.starts_with("#![") && line.contains("allow("), "use `expect`, not `allow`"),
                (has_machine_path(line), "a path that exists on one machine only"),
                (names_registry(path, line), "a registry other than the public one"),
            ];
            let broken = rules.iter().filter(|(broken, _)| *broken);
            problems.extend(broken.map(|(_, message)| format!("{path}:{number}: {message}")));
        }
    }
    problems
}

fn has_machine_path(line: &str) -> bool {
    line.match_indices('/').any(|(at, _)| {
        let mut parts = line[at + 1..].splitn(3, '/');
        let is_local = match (parts.next(), parts.next(), parts.next()) {
            (Some("root" | "work"), Some(_), _) => true,
            // Placeholders such as `you`, `<you>` and `a b` are fine.
            (Some("home"), Some(user), Some(_)) => {
                user.len() > 2
                    && user != "you"
                    && user.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
            }
            _ => false,
        };
        is_local && !line[..at].ends_with(|c: char| c.is_alphanumeric() || "._-/*~}>)".contains(c))
    })
}

fn names_registry(path: &str, line: &str) -> bool {
    let settings: &[&str] = match path.rsplit('/').next().unwrap_or(path) {
        "Cargo.lock" if line != CRATES_IO => &["source = "],
        "Cargo.toml" => &["registry =", "registry-index =", "git ="],
        "config.toml" | "config" if path.contains(".cargo/") => {
            &["[source", "[registr", "replace-with", "index ="]
        }
        "pip.conf" | ".npmrc" | ".pypirc" => &["://"],
        "requirements.txt" | "pyproject.toml" => &["index-url", "index ="],
        _ => &[],
    };
    settings.iter().any(|setting| line.contains(setting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_rule_once() {
        let problems = |path: &str, text: &str| check(&crate::sources::fixture(&[(path, text)])).len();
        assert_eq!([1000, 1001].map(|lines| problems("a.rs", &"\n".repeat(lines))), [0, 1]);
        assert_eq!(problems("a.rs", "#![allow(dead_code)]\n#![expect(dead_code)]"), 1);
        assert_eq!(
            ["home/ann", "root", "work"].map(|top| problems("a.md", &format!("see /{top}/x"))),
            [1; 3]
        );
        assert_eq!(problems("a.md", "target/root/x, /home/<you>/x, /home/a b/x, https://x.example/root/"), 0);
        assert_eq!(problems("Cargo.lock", &format!("{CRATES_IO}\nsource = \"git+https://x.example\"")), 1);
        assert_eq!(problems("x/Cargo.toml", "a = { git = \"https://x.example\" }"), 1);
        assert_eq!(problems(".cargo/config.toml", "[source.crates-io]"), 1);
    }
}
