//! The output of the commands that inspect locks.

use std::process::Stdio;

use crate::run::held;
use crate::test_env::{Place, Running, until};
use crate::tools::has;
use crate::transcript::{Page, WAITS, program, steady};

/// Sets up a report job with some past runs, one current run and two waiters.
fn busy_place() -> (Place, Vec<Running>) {
    let place = Place::sqlite();
    drop(Page::new(&place));
    program(&place, "report.sh", WAITS);
    place.write(
        ".config/leasehold/config.toml",
        "[[lock]]\nmatch = \"report:*\"\nttl = \"2m\"\nonce = \"daily\"\noverdue = \"26h\"\n",
    );
    place.write("done", "");
    for line in [
        "leasehold run report:daily --once order-1 -- ./report.sh",
        "leasehold run report:daily --once order-2 -c 'exit 3'",
        "leasehold run report:daily --once order-3 --at-most 100ms -- sleep 60",
        "leasehold run report:daily --once order-4 -- ./report.sh",
    ] {
        drop(Page::start(&place, line).output());
    }
    std::fs::remove_file(place.path("done")).unwrap();
    let mut all = vec![held(&place, "leasehold run report:daily -- ./report.sh", "report:daily")];
    drop(Page::start(&place, "leasehold run report:daily -- ./report.sh").output());
    for count in 1..=2 {
        all.push(Page::start(&place, "exec leasehold run report:daily --fair --wait 5m -- true"));
        until("it waits", || place.status("report:daily")["waiters"].as_array().unwrap().len() == count);
    }
    (place, all)
}

#[test]
fn one_lock_in_full_and_its_past() {
    let (place, _all) = busy_place();
    let mut page = Page::new(&place);
    page.run("leasehold status report:daily").run("leasehold status stock:sync");
    page.is("status");

    let mut page = Page::new(&place);
    let value = place.status("report:daily");
    // The real output is a single line.
    page.note("$ leasehold status report:daily --json").note(&serde_json::to_string_pretty(&value).unwrap());
    page.is("status_json");

    let mut page = Page::new(&place);
    page.run("leasehold history report:daily -n 5");
    page.is("history");
}

#[test]
fn all_locks_a_line_each() {
    if !has("script") {
        return;
    }
    let (place, _all) = busy_place();
    program(&place, "sync.sh", "echo up > up; exec sleep 60");
    let lines = [
        "leasehold run report:weekly --once x --at-least 1h -- true",
        "leasehold pause invoice:close --for 2h --note 'ledger migration'",
    ];
    for line in lines {
        drop(Page::start(&place, line).output());
    }
    let _order =
        held(&place, "leasehold run order:10017 --ttl 2m --note 'by hand' -- ./sync.sh", "order:10017");
    let late = held(&place, "exec leasehold run stock:sync --ttl 10s -- ./sync.sh", "stock:sync");
    place.freeze(late.pid());
    until("its renewal is late", || place.status("stock:sync")["state"] == "suspect");
    let mut page = Page::new(&place);
    page.type_in("leasehold list --all");
    page.type_in("leasehold list 'order:*' report:daily");
    page.is("list");
}

#[test]
fn what_happens_line_by_line() {
    let place = Place::sqlite();
    let mut page = Page::new(&place);
    program(&place, "report.sh", WAITS);
    let mut watch = place.shell("PATH=$HOME/bin:$PATH; exec leasehold watch 'report:*'");
    watch.stdout(Stdio::from(std::fs::File::create(place.path("events")).unwrap()));
    // `watch` reports locks that are held when it starts, which shows that it is ready.
    let first = held(&place, "leasehold run report:weekly -- ./report.sh", "report:weekly");
    let _watch = Running::of(watch);
    let told = |word: &str| until(word, || place.read("events").contains(word));
    told("held");
    let second = held(&place, "leasehold run report:daily -- ./report.sh", "report:daily");
    told("acquired");
    drop(Page::start(&place, "leasehold run report:daily -- ./report.sh").output());
    told("skipped");
    place.write("done", "");
    drop(second.output());
    told("report:daily   released");
    drop(first.output());
    told("report:weekly  released");
    let mut lines: Vec<_> = place.read("events").lines().map(steady).collect();
    // Both runs end together, so their events can come in either order.
    lines[3..].sort();
    page.note("$ leasehold watch 'report:*'").note(&lines.join("\n")).note("");
    page.run("leasehold watch deploy:prod --until free --timeout 10m && echo next");
    page.is("watch");
}
