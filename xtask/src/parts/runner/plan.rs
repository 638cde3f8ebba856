//! Which tests belong to which tier and store, and how they are scheduled: `.config/tests.toml`.

use std::path::Path;

use serde::Deserialize;
use wildmatch::WildMatch;

use crate::Result;
use crate::command::CommandLine;
use crate::context::Tier;

const FILE: &str = ".config/tests.toml";
pub(crate) const STORES: [&str; 10] = [
    "sqlite",
    "redis",
    "redlock",
    "zookeeper",
    "etcd",
    "postgres",
    "mariadb",
    "mysql",
    "kubernetes",
    "mongodb",
];
/// The stores on the record adapter.
pub(crate) const ADAPTED_STORES: [&str; 2] = ["kubernetes", "mongodb"];

/// One run of one test.
#[derive(Debug, Clone)]
pub(super) struct Test {
    /// `DIRECTORY/TARGET::NAME`, followed by `@STORE` where the store is a parameter.
    pub(super) id: String,
    /// The server version, if it is not the default.
    pub(super) version: Option<&'static str>,
    pub(super) command: CommandLine,
    /// The guarantee that it tests, if the portable code lacks that.
    pub(super) linux_only: Option<String>,
}

impl Test {
    pub(super) fn new(id: String, command: CommandLine) -> Self {
        Self { id, version: None, command, linux_only: None }
    }

    pub(super) fn env(self, name: &str, value: &str) -> Self {
        Self { command: self.command.env(name, value), ..self }
    }

    /// The parameter decides, else the stores that the name mentions, else the crate.
    fn uses(&self, store: &str) -> bool {
        if let Some((_, parameter)) = self.id.rsplit_once('@') {
            return parameter == store;
        }
        let (package, name) = self.id.split_once('/').unwrap_or_default();
        let named: Vec<&str> = name.split([':', '_']).filter(|word| STORES.contains(word)).collect();
        if named.is_empty() {
            package == store || (package, store) == ("mysql", "mariadb")
        } else {
            named.contains(&store)
        }
    }
}

/// Wildcard patterns. The last one that matches decides; a leading `!` excludes.
#[derive(Debug, Default, Deserialize)]
#[serde(from = "Vec<String>")]
pub(super) struct Patterns(Vec<(bool, WildMatch)>);

impl From<Vec<String>> for Patterns {
    fn from(texts: Vec<String>) -> Self {
        let parse = |text: &String| (!text.starts_with('!'), WildMatch::new(text.trim_start_matches('!')));
        Self(texts.iter().map(parse).collect())
    }
}

impl Patterns {
    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.iter().rev().find(|(_, pattern)| pattern.matches(id)).is_some_and(|(included, _)| *included)
    }
}

/// The file's comments describe each key.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Plan {
    per_store: Patterns,
    not_applicable: Patterns,
    quick: Patterns,
    full: Patterns,
    pub(super) first: Patterns,
    pub(super) exclusive: Patterns,
    pub(super) serial: Vec<Patterns>,
}

impl Plan {
    pub(super) fn load(root: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(root.join(FILE)).map_err(|error| format!("{FILE}: {error}"))?;
        Ok(toml::from_str(&text).map_err(|error| format!("{FILE}: {error}"))?)
    }

    /// The test itself, or one run for each store.
    pub(super) fn expand(&self, test: Test) -> Vec<Test> {
        if !self.per_store.contains(&test.id) {
            return vec![test];
        }
        let for_store = |store| {
            Test { id: format!("{}@{store}", test.id), ..test.clone() }.env("LEASEHOLD_TEST_STORE", store)
        };
        STORES.into_iter().map(for_store).collect()
    }

    pub(super) fn select(&self, mut tests: Vec<Test>, tier: Tier, store: Option<&str>) -> Vec<Test> {
        tests.retain(|test| {
            let in_tier = match tier {
                Tier::Quick => self.quick.contains(&test.id) && !self.full.contains(&test.id),
                Tier::Default => !self.full.contains(&test.id),
                Tier::Full => true,
            };
            in_tier && !self.not_applicable.contains(&test.id) && store.is_none_or(|store| test.uses(store))
        });
        tests
    }

    /// A pattern that matches nothing means that a renamed test has changed its tier unnoticed.
    pub(super) fn stale_patterns(&self, tests: &[Test]) -> Vec<String> {
        let Self { per_store, not_applicable, quick, full, first, exclusive, serial } = self;
        let lists = [per_store, not_applicable, quick, full, first, exclusive].into_iter().chain(serial);
        let patterns = lists.flat_map(|list| &list.0).map(|(_, pattern)| pattern);
        let stale = patterns.filter(|pattern| !tests.iter().any(|test| pattern.matches(&test.id)));
        stale.map(|pattern| format!("{FILE}: {pattern} matches no test")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: &str = r#"
        per_store = ["cli/*::any::*"]
        not_applicable = ["*@redlock"]
        quick = ["*/lib::*", "*@sqlite"]
        full = ["*@*", "!*@sqlite", "!*::core@*", "gone/*"]
    "#;

    fn all(plan: &Plan) -> Vec<Test> {
        let ids =
            ["cli/c::any::core", "cli/c::any::rare", "mysql/lib::a", "mysql/i::mariadb::b", "h/i::on_etcd"];
        ids.into_iter()
            .flat_map(|id| plan.expand(Test::new(id.to_owned(), CommandLine::new("true"))))
            .collect()
    }

    #[test]
    fn tier_and_store_select_tests() {
        let plan: Plan = toml::from_str(PLAN).unwrap();
        let ids = |tier, store| -> Vec<String> {
            plan.select(all(&plan), tier, store).into_iter().map(|test| test.id).collect()
        };
        assert_eq!(
            ids(Tier::Quick, None),
            ["cli/c::any::core@sqlite", "cli/c::any::rare@sqlite", "mysql/lib::a"]
        );
        assert_eq!(ids(Tier::Default, Some("etcd")), ["cli/c::any::core@etcd", "h/i::on_etcd"]);
        assert_eq!(ids(Tier::Default, Some("mysql")), ["cli/c::any::core@mysql", "mysql/lib::a"]);
        assert_eq!(ids(Tier::Default, Some("kubernetes")), ["cli/c::any::core@kubernetes"]);
        assert_eq!(ids(Tier::Default, Some("mariadb")).len(), 3);
        assert_eq!(ids(Tier::Full, Some("redis")), ["cli/c::any::core@redis", "cli/c::any::rare@redis"]);
        assert_eq!(ids(Tier::Full, Some("redlock")), [""; 0]);
    }

    #[test]
    fn a_pattern_without_a_test_is_reported() {
        let plan: Plan = toml::from_str(PLAN).unwrap();
        assert_eq!(plan.stale_patterns(&all(&plan)), [".config/tests.toml: gone/* matches no test"]);
    }
}
