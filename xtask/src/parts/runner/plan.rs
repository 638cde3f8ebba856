//! Which tests belong to which tier and store, and how they are scheduled.

use std::collections::BTreeSet;

use super::attributes::{self, Attribute, Setting};
use super::targets;
use crate::command::CommandLine;
use crate::context::Tier;
use crate::workspace::Workspace;
use crate::{Result, sources};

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
/// The test targets that the quick tier builds, besides the unit tests.
pub(super) const QUICK_TARGETS: [&str; 2] = ["command", "conformance"];
/// Its server keeps a processor busy for seconds when it starts.
const HEAVY_STORE: &str = "kubernetes";
/// The stores whose servers are slow to start. The core checks of each share one server.
const SHARING_STORES: [&str; 5] = ["zookeeper", "mariadb", "mysql", "kubernetes", "mongodb"];

/// One run of one test.
#[derive(Debug, Clone)]
pub(super) struct Test {
    /// `DIRECTORY/TARGET::NAME`, followed by `@STORE` where the store is a parameter.
    pub(super) id: String,
    /// The server version, if it is not the default.
    pub(super) version: Option<&'static str>,
    /// The command that runs it, without the arguments that select it.
    pub(super) command: CommandLine,
    /// The names that select it in its executable. An example has none, and a series has several.
    pub(super) names: Vec<String>,
    /// The guarantee that it tests, if the portable code lacks that.
    pub(super) linux_only: Option<String>,
    /// The smallest tier that includes it.
    pub(super) tier: Tier,
    /// Whether it runs after all others, with none beside it.
    pub(super) is_alone: bool,
    /// Whether it takes long or keeps a processor busy. Such tests start first, and few run at once.
    pub(super) is_heavy: bool,
    /// Whether it may use the server of an earlier test, in a [series](super::series).
    pub(super) shares_server: bool,
}

impl Test {
    pub(super) fn new(id: String, command: CommandLine) -> Self {
        let tier = if id.contains("/lib::") { Tier::Quick } else { Tier::Default };
        Self {
            id,
            version: None,
            command,
            names: Vec::new(),
            linux_only: None,
            tier,
            is_alone: false,
            is_heavy: false,
            shares_server: false,
        }
    }

    pub(super) fn is_series(&self) -> bool {
        self.names.len() > 1
    }

    /// Returns the whole command that runs it.
    pub(super) fn command_line(&self) -> CommandLine {
        if self.names.is_empty() {
            return self.command.clone();
        }
        self.command.clone().args(&self.names).args(["--exact", "--show-output"])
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

/// The attributes of all tests. Those of a module precede those of what it contains.
#[derive(Debug)]
pub(super) struct Plan(Vec<Attribute>);

impl Plan {
    pub(super) fn load(workspace: &Workspace) -> Result<Self> {
        let files = sources::read(&workspace.workspace_root)?;
        let mut all = Vec::new();
        for (module, path) in targets::modules(workspace, &files) {
            let Some(source) = files.get(path).filter(|source| source.contains("xtask")) else { continue };
            all.extend(attributes::read(&module, source).map_err(|error| format!("{path}: {error}"))?);
        }
        Ok(Self::new(all))
    }

    fn new(mut attributes: Vec<Attribute>) -> Self {
        attributes.sort_by_key(|attribute| attribute.scope.len());
        Self(attributes)
    }

    /// Gives a test its tier and scheduling. Returns the test itself, or one run for each of its stores.
    pub(super) fn expand(&self, mut test: Test) -> Vec<Test> {
        let mut is_per_store = false;
        let mut is_core = false;
        let mut stores = BTreeSet::from(STORES);
        let mut alone_on = Vec::new();
        for attribute in self.0.iter().filter(|attribute| attribute.applies_to(&test.id)) {
            match &attribute.setting {
                Setting::Tier(tier) => test.tier = *tier,
                Setting::EachStore => is_per_store = true,
                Setting::Core => is_core = true,
                Setting::With(more) => stores.extend(more),
                Setting::Without(fewer) => stores.retain(|store| !fewer.contains(store)),
                Setting::Alone(on) if on.is_empty() => test.is_alone = true,
                Setting::Alone(on) => alone_on.extend_from_slice(on),
                Setting::Heavy => test.is_heavy = true,
            }
        }
        if !is_per_store {
            return vec![test];
        }
        let further_tier = if is_core { test.tier.max(Tier::Default) } else { Tier::Full };
        let for_store = |(index, store)| {
            let run = Test {
                id: format!("{}@{store}", test.id),
                tier: if index == 0 { test.tier } else { further_tier },
                is_alone: test.is_alone || alone_on.contains(&store),
                is_heavy: test.is_heavy || store == HEAVY_STORE,
                shares_server: is_core && SHARING_STORES.contains(&store),
                ..test.clone()
            };
            run.env("LEASEHOLD_TEST_STORE", store)
        };
        STORES.into_iter().filter(|store| stores.contains(store)).enumerate().map(for_store).collect()
    }

    /// Reports the attributes that have no effect, such as one on a helper, or `core` without `each_store`. It leaves out
    /// the packages that the tier does not build.
    pub(super) fn unused_attributes(&self, tests: &[Test]) -> Vec<String> {
        let affects = |attribute: &Attribute, test: &Test| {
            let (id, store) = test.id.split_once('@').unwrap_or((&test.id, ""));
            attribute.applies_to(id)
                && match &attribute.setting {
                    Setting::Core | Setting::With(_) | Setting::Without(_) => !store.is_empty(),
                    Setting::Alone(on) => on.is_empty() || on.contains(&store),
                    Setting::Tier(Tier::Quick) => QUICK_TARGETS
                        .iter()
                        .chain(&["lib"])
                        .any(|target| id.contains(&format!("/{target}::"))),
                    Setting::Tier(Tier::Default | Tier::Full) | Setting::EachStore | Setting::Heavy => true,
                }
        };
        let directory = |id: &str| id.split('/').next().unwrap_or_default().to_owned();
        let built: BTreeSet<String> = tests.iter().map(|test| directory(&test.id)).collect();
        let checked = self.0.iter().filter(|attribute| built.contains(&directory(&attribute.scope)));
        let unused = checked.filter(|attribute| !tests.iter().any(|test| affects(attribute, test)));
        unused.map(|Attribute { scope, setting }| format!("{scope}: {setting:?} affects no test")).collect()
    }
}

/// Returns the tests of a tier, and of one store if it is given.
pub(super) fn select(mut tests: Vec<Test>, tier: Tier, store: Option<&str>) -> Vec<Test> {
    tests.retain(|test| test.tier <= tier && store.is_none_or(|store| test.uses(store)));
    tests
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "
        mod any {
            #![cfg_attr(xtask, each_store, tier(quick), without(redlock))]
            #[cfg_attr(xtask, core, with(redlock), alone(etcd))] fn core() {}
            #[cfg_attr(xtask, without(sqlite), tier(default))] fn remote() {}
        }
        #[cfg_attr(xtask, tier(full))]
        mod slow {
            #[cfg_attr(xtask, tier(default), core)] fn on_etcd() {}
        }
        #[cfg_attr(xtask, heavy)] fn helper() {}
    ";

    fn plan() -> Plan {
        Plan::new(attributes::read("cli/command", SOURCE).unwrap())
    }

    fn all() -> Vec<Test> {
        let ids = [
            "cli/command::any::core",
            "cli/command::any::rare",
            "cli/command::any::remote",
            "cli/command::slow::on_etcd",
            "cli/command::slow::on_redis",
            "mysql/lib::a",
            "mysql/i::mariadb::b",
        ];
        let expand = |id: &str| plan().expand(Test::new(id.to_owned(), CommandLine::new("true")));
        ids.into_iter().flat_map(expand).collect()
    }

    #[test]
    fn tier_and_store_select_tests() {
        let ids = |tier, store| -> Vec<String> {
            select(all(), tier, store).into_iter().map(|test| test.id).collect()
        };
        assert_eq!(
            ids(Tier::Quick, None),
            ["cli/command::any::core@sqlite", "cli/command::any::rare@sqlite", "mysql/lib::a"]
        );
        assert_eq!(
            ids(Tier::Default, Some("etcd")),
            ["cli/command::any::core@etcd", "cli/command::slow::on_etcd"]
        );
        assert_eq!(
            ids(Tier::Default, Some("redis")),
            ["cli/command::any::core@redis", "cli/command::any::remote@redis"]
        );
        assert_eq!(ids(Tier::Default, Some("mysql")), ["cli/command::any::core@mysql", "mysql/lib::a"]);
        assert_eq!(ids(Tier::Default, Some("mariadb")).len(), 3);
        assert_eq!(ids(Tier::Full, Some("redis")).len(), 4);
        assert_eq!(ids(Tier::Full, Some("redlock")), ["cli/command::any::core@redlock"]);
    }

    #[test]
    fn a_test_can_run_alone_on_one_store() {
        let alone: Vec<_> = all().into_iter().filter(|test| test.is_alone).map(|test| test.id).collect();
        assert_eq!(alone, ["cli/command::any::core@etcd"]);
    }

    #[test]
    fn the_attributes_of_a_package_that_is_not_built_are_not_reported() {
        let plan = Plan::new(attributes::read("bench/lib", SOURCE).unwrap());
        assert_eq!(plan.unused_attributes(&all()), [""; 0]);
    }

    #[test]
    fn an_attribute_without_an_effect_is_reported() {
        assert_eq!(
            plan().unused_attributes(&all()),
            [
                "cli/command::helper: Heavy affects no test",
                "cli/command::slow::on_etcd: Core affects no test"
            ]
        );
    }
}
