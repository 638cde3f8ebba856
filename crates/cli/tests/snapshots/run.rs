//! The messages of `run`: on first use, on a busy lock, when overdue, and on losing the lease.

use crate::test_env::{Place, Running, code, until};
use crate::tools::has;
use crate::transcript::{Page, WAITS, program};

/// Returns a command prefix that runs as a non-root user, or `None` if that is not permitted. Root's default
/// store is system-wide, and tests must not use it.
pub(crate) fn as_a_person() -> Option<&'static str> {
    const ANYBODY: &str = "unshare --user --map-user=1000 --map-group=1000 ";
    if !rustix::process::geteuid().is_root() {
        return Some("");
    }
    let words: Vec<_> = ANYBODY.split_whitespace().collect();
    let may = crate::tools::tool(words[0]).args(&words[1..]).arg("true").status();
    let may = may.is_ok_and(|status| status.success());
    if !may {
        eprintln!("skipped: root may not become another user; install unshare and enable user namespaces");
    }
    may.then_some(ANYBODY)
}

#[test]
fn the_first_time_by_hand_without_any_configuration() {
    let Some(person) = as_a_person().filter(|_| has("script")) else { return };
    let place = Place::bare_sqlite();
    let mut page = Page::new(&place);
    let mut typed = |line: &str| {
        let output = Page::at_terminal(&place, &format!("env -u LEASEHOLD_STORE {person}{line}")).output();
        page.write(line, &output);
    };
    typed("leasehold run demo -- sleep 0.1");
    page.is("first_run");
}

#[test]
fn a_lock_that_is_taken_at_a_terminal_and_under_cron() {
    if !has("script") {
        return;
    }
    let place = Place::sqlite();
    program(&place, "report.sh", WAITS);
    place.write("done", "");
    let mut page = Page::new(&place);
    let line = "leasehold run report:daily -- ./report.sh";
    // Record one run, so that the history has a typical duration.
    drop(Page::start(&place, line).output());
    std::fs::remove_file(place.path("done")).unwrap();
    let _holder = held(&place, "leasehold run report:daily --ttl 2m -- ./report.sh", "report:daily");
    page.type_in(line).note("").note("# without a terminal").run(line);
    page.run("leasehold run report:daily --busy fail -- ./report.sh");
    page.is("busy");
}

/// Starts a run and waits until it holds the lock.
pub(crate) fn held(place: &Place, line: &str, name: &str) -> Running {
    let _ = std::fs::remove_file(place.path("up"));
    let running = Page::start(place, line);
    until("it runs", || place.read("up") == "up\n");
    assert!(!place.is_free(name));
    running
}

#[test]
fn the_mail_that_a_job_is_overdue() {
    let place = Place::sqlite();
    program(&place, "report.sh", WAITS);
    place.write("done", "");
    let mut page = Page::new(&place);
    drop(Page::start(&place, "leasehold run report:daily -- ./report.sh").output());
    std::fs::remove_file(place.path("done")).unwrap();
    let _holder = held(&place, "leasehold run report:daily --ttl 2m -- ./report.sh", "report:daily");
    for _ in 0..2 {
        drop(Page::start(&place, "leasehold run report:daily -- ./report.sh").output());
    }
    page.run("leasehold run report:daily --overdue 10ms -- ./report.sh");
    page.run("leasehold run report:daily --overdue 10ms -- ./report.sh");
    page.is("overdue");
}

#[test]
fn a_lease_that_cannot_be_renewed_or_is_taken_away() {
    let place = Place::sqlite();
    program(&place, "report.sh", "echo up > up; exec sleep 60");
    let mut page = Page::new(&place);
    let line = "leasehold run report:daily --ttl 3s --timeout 300ms -- ./report.sh";
    let running = held(&place, line, "report:daily");
    let blocked = place.store.block();
    let mut output = running.output();
    drop(blocked);
    assert_eq!(code(output.status), 79, "{output:?}");
    // The lost lease expires while the run closes the store, so the last warning depends on timing.
    let said = String::from_utf8(output.stdout).unwrap();
    output.stdout =
        said.split_inclusive('\n').filter(|line| !line.contains("may remain")).collect::<String>().into();
    page.write(line, &output);
    let running = held(&place, line, "report:daily");
    place.store.take_away();
    page.note("").note("# somebody deletes it from the store").write(line, &running.output());
    page.is("lost");
}
