//! `lead`: one candidate runs its command, and the next in the queue takes over however the leader ends.

use std::time::Duration;

use super::guard::living;
use super::job_control::{in_line, wait_for};
use super::schema::check;
use crate::test_env::{Place, Running, code, signal, stderr, stdout, until};

/// Records its name, pid and token, and runs until it is stopped.
const SERVES: &str = "echo $WHO $$ $LEASE_TOKEN >> terms; while :; do sleep 0.02; done";

fn lead(place: &Place, who: &str, flags: &[&str], script: &str) -> Running {
    let words = ["lead", "demo", "--ttl", "6s"].into_iter().chain(flags.iter().copied());
    let mut command = place.leasehold(words.chain(["--", "sh", "-c", script]));
    command.env("WHO", who);
    Running::of(command)
}

/// Returns all terms so far: the leader's name, the command's pid, and the token.
fn terms(place: &Place) -> Vec<(String, u32, u64)> {
    let text = place.read("terms");
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let term = |line: &str| {
        let mut words = line.split(' ').map(str::to_owned);
        let mut next = || words.next().unwrap();
        (next(), next().parse().unwrap(), next().parse().unwrap())
    };
    whole.lines().map(term).collect()
}

#[test]
fn one_serves_and_when_it_is_killed_the_next_does() {
    let place = Place::new();
    let first = lead(&place, "a", &[], SERVES);
    until("the first one leads", || terms(&place).len() == 1);
    let mut others = ["b", "c"].map(|who| lead(&place, who, &[], SERVES));
    until("the others stand by", || in_line(&place) == 2);
    first.signal("KILL");
    until("another one leads", || terms(&place).len() == 2);
    let terms = terms(&place);
    assert!(terms[0].0 == "a" && terms[1].0 != "a" && terms[1].2 > terms[0].2, "{terms:?}");
    assert!(living(&[terms[0].1]).is_empty(), "what the first one ran is dead");
    assert!(others.iter_mut().all(Running::is_running));
    drop(first.output());
    until("the first one is in the history", || {
        let history = place.leasehold(["history", "demo", "--json"]).output().unwrap();
        let runs = stdout(&history);
        let first = runs.lines().find(|run| run.contains(&format!("\"token\":{},", terms[0].2)));
        first.is_some_and(|run| run.contains("\"unknown\""))
    });
    for other in others {
        other.signal("TERM");
        let output = other.output();
        assert_eq!(code(output.status), 143, "{output:?}");
    }
    until("nobody leads", || place.is_free("demo"));
}

#[test]
fn it_ends_with_a_command_that_ends_well_unless_told_otherwise() {
    let place = Place::new();
    let output = lead(&place, "a", &[], "echo $WHO 1 $LEASE_TOKEN >> terms").output();
    assert_eq!((code(output.status), terms(&place).len()), (0, 1), "{output:?}");
    let flags = ["--restart", "always", "--backoff", "50ms"];
    let again = lead(&place, "a", &flags, "echo $WHO 1 $LEASE_TOKEN >> terms");
    until("it ran again and again", || terms(&place).len() > 3);
    again.signal("TERM");
    // The signal may arrive just after the command has exited.
    assert!([0, 143].contains(&code(again.output().status)));
    // On a signal, `lead` lets the command clean up and exits with its status.
    let script =
        "trap 'echo cleaned > cleaned; exit 0' TERM; echo $WHO 1 1 >> up; while :; do sleep 0.02; done";
    let served = lead(&place, "a", &flags, script);
    until("it serves", || place.path("up").exists());
    served.signal("TERM");
    assert_eq!((code(served.output().status), place.read("cleaned").as_str()), (0, "cleaned\n"));
}

#[test]
fn who_fails_lets_the_others_try() {
    let place = Place::new();
    let fails = "echo $WHO 1 $LEASE_TOKEN >> terms; exit 3";
    let backoff = ["--backoff", "300ms..1s"];
    let mut both = ["a", "b"].map(|who| lead(&place, who, &backoff, fails));
    until("both had their turn", || {
        let terms = terms(&place);
        ["a", "b"].iter().all(|who| terms.iter().filter(|term| term.0 == *who).count() > 1)
    });
    assert!(both.iter_mut().all(Running::is_running));
    let [one, _] = both;
    one.signal("TERM");
    let output = one.output();
    assert!(stderr(&output).contains("demo: the command exited with 3 after "), "{output:?}");
    assert!(stderr(&output).contains("; rejoining the queue in 300ms"), "{output:?}");
}

#[test]
fn usr1_steps_down_kindly() {
    let place = Place::new();
    let cleans =
        "trap 'echo $WHO >> cleaned; exit 0' TERM; trap 'touch usr1' USR1; echo $WHO $$ $LEASE_TOKEN >> terms
        while :; do sleep 0.02; done";
    let mut first = lead(&place, "a", &[], cleans);
    until("the first one leads", || terms(&place).len() == 1);
    let second = lead(&place, "b", &[], cleans);
    until("the second one stands by", || in_line(&place) == 1);
    first.signal("USR1");
    until("the second one leads", || terms(&place).len() == 2);
    assert_eq!(place.read("cleaned"), "a\n");
    until("the first one stands by", || in_line(&place) == 1);
    assert!(first.is_running() && !place.path("usr1").exists());
    second.signal("TERM");
    assert_eq!(code(second.output().status), 0);
    until("the first one leads again", || terms(&place).len() == 3);
    let history = stdout(&place.leasehold(["history", "demo", "--json"]).output().unwrap());
    assert!(check("history", &history) == 3 && history.contains("\"resigned\""), "{history}");
}

#[test]
fn who_loses_its_lease_stops_and_campaigns_again() {
    let place = Place::new();
    let reloads = format!("trap 'touch reloaded' HUP; {SERVES}");
    let _only = lead(&place, "a", &[], &reloads);
    until("it leads", || terms(&place).len() == 1);
    // SIGHUP is meant for the command, and must not prevent the next one from starting.
    signal(place.status("demo")["holders"][0]["pid"].as_u64().unwrap().try_into().unwrap(), "HUP");
    until("the command hears of it", || place.path("reloaded").exists());
    let token = place.status("demo")["token"].to_string();
    let output = place.leasehold(["break", "demo", "--yes", "--token", &token]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    until("it leads again", || terms(&place).len() == 2);
    let terms = terms(&place);
    assert!(terms[1].2 > terms[0].2 && living(&[terms[0].1]).is_empty(), "{terms:?}");
}

#[test]
fn a_switch_is_off_before_the_next_one_turns_it_on() {
    let place = Place::new();
    let switch = |who: &str, more: &[&str]| {
        let (on, off) = (format!("echo {who} on >> switch"), format!("sleep 0.3; echo {who} off >> switch"));
        let words = ["lead", "demo", "--ttl", "6s", "--on-elected", &on, "--on-demoted", &off];
        Running::of(place.leasehold(words.iter().chain(more)))
    };
    let mut first = switch("a", &[]);
    until("it is on", || place.read("switch") == "a on\n");
    let second = switch("b", &["--", "sh", "-c", "echo b runs >> switch; while :; do sleep 0.02; done"]);
    until("the second one stands by", || in_line(&place) == 1);
    first.signal("USR1");
    until("the second one has it", || place.read("switch").ends_with("b runs\n"));
    assert_eq!(place.read("switch"), "a on\na off\nb on\nb runs\n");
    assert!(first.is_running());
    second.signal("TERM");
    assert_eq!(code(second.output().status), 143);
    until("the first one has it again", || place.read("switch").ends_with("b off\na on\n"));
    first.signal("TERM");
    assert_eq!((code(first.output().status), place.is_free("demo")), (0, true));
    assert!(place.read("switch").ends_with("a on\na off\n"));
}

#[test]
fn what_could_not_be_turned_off_in_time_is_turned_off_late() {
    let place = Place::new();
    // The first call of the hook exceeds its time limit.
    let off = "[ -e slow ] && echo off >> off && exit; touch slow; sleep 60";
    let words =
        ["lead", "demo", "--ttl", "6s", "--grace", "2s", "--on-elected", "touch on", "--on-demoted", off];
    let leads = Running::of(place.leasehold(words));
    until("it is on", || place.path("on").exists());
    leads.signal("TERM");
    let output = leads.output();
    assert_eq!((code(output.status), place.read("off").as_str()), (137, "off\n"), "{output:?}");
    assert!(
        stderr(&output).contains("demo: the command was killed; running --on-demoted late"),
        "{output:?}"
    );
}

#[test]
fn one_that_is_frozen_leads_no_more_and_stands_by_when_it_wakes() {
    let place = Place::new();
    let mut first = lead(&place, "a", &[], SERVES);
    until("the first one leads", || terms(&place).len() == 1);
    let _second = lead(&place, "b", &[], SERVES);
    until("the second one stands by", || in_line(&place) == 1);
    place.freeze(first.pid());
    until("the second one leads", || terms(&place).len() == 2);
    assert!(living(&[terms(&place)[0].1]).is_empty(), "its guard has stopped what it ran");
    first.signal("CONT");
    until("the first one stands by", || in_line(&place) == 1);
    assert!(first.is_running() && terms(&place).len() == 2);
}

#[test]
fn several_of_many_may_serve() {
    let place = Place::new();
    let _all = ["a", "b", "c"].map(|who| lead(&place, who, &["--slots", "2"], SERVES));
    until("two lead and one stands by", || terms(&place).len() == 2 && in_line(&place) == 1);
    wait_for(Duration::from_millis(300));
    assert_eq!(terms(&place).len(), 2);
    signal(terms(&place)[0].1, "KILL");
    until("the third one follows", || terms(&place).len() == 3);
}

#[test]
fn a_pause_keeps_everybody_from_leading() {
    let place = Place::new();
    let pause = |words: &[&str]| assert_eq!(code(place.leasehold(words).output().unwrap().status), 0);
    pause(&["pause", "demo", "--for", "1h"]);
    let mut waits = lead(&place, "a", &[], SERVES);
    wait_for(Duration::from_secs(1));
    assert!(waits.is_running() && terms(&place).is_empty());
    pause(&["resume", "demo"]);
    until("it leads", || terms(&place).len() == 1);
}

#[test]
fn what_is_wrong_is_said_at_once() {
    let place = Place::new();
    for (line, part) in [
        ("lead demo ./serve --now", "leasehold lead demo -- ./serve --now"),
        ("lead demo", "leasehold lead demo -- COMMAND"),
        ("lead demo --backoff 2m..1s -- true", "write a range such as 1s..1m"),
        ("lead demo --restart often -- true", "write failure or always"),
    ] {
        let output = place.leasehold(line.split(' ')).output().unwrap();
        assert_eq!(code(output.status), 64, "{line}: {output:?}");
        assert!(stderr(&output).contains(part), "{line}: {output:?}");
    }
    let output = place.shell("\"$LH\" run demo -- \"$LH\" lead demo -- touch ran").output().unwrap();
    assert_eq!(code(output.status), 75, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0042]") && !place.path("ran").exists(), "{output:?}");
}
