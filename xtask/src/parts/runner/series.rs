//! Joins the tests that share a server into a series, which runs them one after another in one process.

use std::collections::BTreeMap;

use super::plan::Test;

/// Replaces the tests that may share a server by one series for each executable, store and server version.
pub(super) fn join(tests: Vec<Test>) -> Vec<Test> {
    let mut joined = Vec::new();
    let mut groups: BTreeMap<_, Vec<Test>> = BTreeMap::new();
    for test in tests {
        if test.shares_server && !test.is_alone {
            groups.entry((series_id(&test.id), test.version)).or_default().push(test);
        } else {
            joined.push(test);
        }
    }
    for ((id, _), group) in groups {
        if group.len() == 1 {
            joined.extend(group);
        } else {
            joined.push(series(id, &group));
        }
    }
    joined
}

/// Turns `cli/command::any_store::busy::skips@mysql` into `cli/command::core@mysql`.
fn series_id(id: &str) -> String {
    let (target, _) = id.split_once("::").unwrap_or_default();
    let (_, store) = id.rsplit_once('@').unwrap_or_default();
    format!("{target}::core@{store}")
}

fn series(id: String, tests: &[Test]) -> Test {
    let first = tests[0].clone();
    let command = first.command.env("LEASEHOLD_TEST_REUSES_SERVERS", "1").args(["--test-threads=1"]);
    let names = tests.iter().flat_map(|test| test.names.clone()).collect();
    Test { id, command, names, is_heavy: false, ..first }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::CommandLine;

    fn test(name: &str, store: &str, shares_server: bool) -> Test {
        let test = Test::new(format!("cli/command::{name}@{store}"), CommandLine::new("command"));
        Test { names: vec![name.to_owned()], shares_server, ..test }
    }

    #[test]
    fn each_store_and_version_gets_its_own_series() {
        let joined = join(vec![
            test("a", "mysql", true),
            test("b", "mysql", false),
            test("c", "mysql", true),
            Test { is_alone: true, ..test("d", "mysql", true) },
            Test { version: Some("9"), ..test("a", "mysql", true) },
            test("a", "mongodb", true),
        ]);
        let lines: Vec<_> =
            joined.iter().map(|test| format!("{}: {}", test.id, test.command_line())).collect();
        assert_eq!(
            lines,
            [
                "cli/command::b@mysql: command b --exact --show-output",
                "cli/command::d@mysql: command d --exact --show-output",
                "cli/command::a@mongodb: command a --exact --show-output",
                "cli/command::core@mysql: LEASEHOLD_TEST_REUSES_SERVERS=1 command '--test-threads=1' a c --exact --show-output",
                "cli/command::a@mysql: command a --exact --show-output",
            ]
        );
    }
}
