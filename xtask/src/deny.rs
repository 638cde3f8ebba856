//! Checks the licence, name and source of every dependency against `deny.toml`.

use std::path::Path;

use cargo_metadata::Package;
use serde::Deserialize;
use spdx::{Expression, Licensee, ParseMode};

use crate::Result;
use crate::workspace::Workspace;

#[derive(Debug, Deserialize)]
struct Ban {
    #[serde(rename = "crate")]
    name: String,
    reason: String,
}

#[derive(Debug)]
struct Rules {
    licenses: Vec<Licensee>,
    bans: Vec<Ban>,
    registries: Vec<String>,
}

/// Returns one message for each violation.
pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let rules = Rules::load(root)?;
    Ok(Workspace::load(true)?.packages.iter().flat_map(|package| rules.violations(package)).collect())
}

impl Rules {
    fn load(root: &Path) -> Result<Self> {
        let file: toml::Table = toml::from_str(&std::fs::read_to_string(root.join("deny.toml"))?)?;
        let value = |table: &str, key: &str| {
            let value = file.get(table).and_then(|table| table.get(key));
            value.cloned().ok_or(format!("deny.toml has no {table}.{key}"))
        };
        let licenses: Vec<String> = value("licenses", "allow")?.try_into()?;
        Ok(Self {
            licenses: licenses.iter().map(|name| Licensee::parse(name)).collect::<Result<_, _>>()?,
            bans: value("bans", "deny")?.try_into()?,
            registries: value("sources", "allow-registry")?.try_into()?,
        })
    }

    fn violations(&self, package: &Package) -> Vec<String> {
        let mut found = Vec::new();
        let license = package.license.as_deref().unwrap_or("none");
        // Lax, because older crates write `MIT/Apache-2.0`.
        let allowed = Expression::parse_mode(license, ParseMode::LAX).is_ok_and(|expression| {
            expression.evaluate(|required| self.licenses.iter().any(|licensee| licensee.satisfies(required)))
        });
        if !allowed {
            found.push(format!("does not allow its licence ({license})"));
        }
        let bans = self.bans.iter().filter(|ban| package.name == ban.name);
        found.extend(bans.map(|ban| format!("bans it: {}", ban.reason)));
        // Workspace members have no source.
        if let Some(source) = &package.source
            && !self.registries.iter().any(|url| source.repr == format!("registry+{url}"))
        {
            found.push(format!("does not allow its source ({source})"));
        }
        found
            .iter()
            .map(|problem| format!("{} {}: deny.toml {problem}", package.name, package.version))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_licences_sources_and_bans() {
        let workspace = Workspace::load(false).unwrap();
        let rules = Rules::load(&workspace.workspace_root).unwrap();
        let violations = |name: &str, license: Option<&str>, source: &str| {
            let mut package = workspace.member("xtask").unwrap().clone();
            package.name = name.parse().unwrap();
            package.license = license.map(str::to_owned);
            package.source = Some(cargo_metadata::Source { repr: source.to_owned() });
            rules.violations(&package).len()
        };
        let registry = "registry+https://github.com/rust-lang/crates.io-index";
        for allowed in ["MIT OR GPL-3.0-only", "MIT/Apache-2.0", "(MIT OR Apache-2.0) AND Unicode-3.0"] {
            assert_eq!(violations("x", Some(allowed), registry), 0, "{allowed}");
        }
        for denied in [None, Some("AGPL-3.0-only"), Some("MIT AND GPL-3.0-only"), Some("(MIT")] {
            assert_eq!(violations("x", denied, registry), 1, "{denied:?}");
        }
        assert_eq!(violations("x", Some("MIT"), "git+https://x.example/y"), 1);
        assert_eq!(violations("rsa", Some("MIT"), registry), 1);
    }
}
