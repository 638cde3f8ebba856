//! Every check in `tests/command/README.md` has a test on every store. A test carries its check's number in its name.

use std::collections::BTreeSet;

use crate::fixture::{Finish as _, Fixture};

#[test]
fn every_check_has_tests_for_files_and_servers() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/command/README.md")).unwrap();
    let documented: BTreeSet<u8> =
        page.lines().filter_map(|row| row.split('|').nth(1)?.trim().parse().ok()).collect();
    assert_eq!(documented, (1..=25).collect());

    let list = Fixture::sqlite().command(std::env::current_exe().unwrap()).arg("--list").finish().stdout;
    for own in ["sqlite::", "any_server::"] {
        let tests = list.lines().filter(|test| test.starts_with("any_store::") || test.starts_with(own));
        let number = |test: &str| test.split_once("::check_")?.1.get(..2)?.parse().ok();
        assert_eq!(tests.filter_map(number).collect::<BTreeSet<u8>>(), documented, "{own}");
    }
}
