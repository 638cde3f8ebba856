//! The output seen during setup: the first screen, `doctor`, `bench` and completions.

use leasehold_harness::servers::redis::{Redis, url};
use leasehold_harness::servers::there;

use crate::run::as_a_person;
use crate::test_env::Place;
use crate::transcript::Page;

#[test]
fn the_first_screen() {
    let Some(person) = as_a_person() else { return };
    let place = Place::bare_sqlite();
    let mut page = Page::new(&place);
    let first = Page::start(&place, &format!("env -u LEASEHOLD_STORE {person}leasehold")).output();
    page.write("leasehold", &first).run("leasehold completions");
    page.is("first_screen");
}

#[test]
fn a_server_is_looked_at_and_measured() {
    let redis =
        Redis::default().line("maxmemory-policy allkeys-lru").line("user locks on nopass ~* &* +@all");
    let Some(server) = there(redis.start()) else { return };
    let place = Place::bare_sqlite();
    place.write(
        ".config/leasehold/config.toml",
        &format!("store = \"main\"\n\n[stores.main]\nurl = \"{}\"\n", url(&server)),
    );
    let mut page = Page::new(&place);
    let said = |line: &str| Page::start(&place, &format!("unset LEASEHOLD_STORE; {line}")).output();
    page.write("leasehold doctor", &said("leasehold doctor"));
    page.is("doctor");
    let mut page = Page::new(&place);
    let line = "leasehold bench --clients 4 --for 300ms";
    page.write(line, &said(line));
    page.is("bench");
}
