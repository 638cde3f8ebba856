//! What `--check` makes of `@reboot` lines.

use serde_json::Value;

use crate::fixture::{Finished, Fixture};

fn check(env: &Fixture, text: &str, flags: &[&str]) -> Finished {
    env.write("crontab", text);
    env.run(&[&["cron", "--check", "--name", "app", "crontab"], flags].concat())
}

fn rows(checked: &Finished) -> Vec<Value> {
    assert!(checked.code == Some(0) && checked.stderr.is_empty(), "{checked:?}");
    checked.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn it_is_shown_in_its_place_and_changes_no_name() {
    let env = Fixture::sqlite();
    let job = "0 2 * * * true releases/1\n";
    let alone = rows(&check(&env, job, &["--json"]));
    let table = format!("@reboot true releases/2 &\n{job}# leasehold: warm\n@reboot true\n");
    let [first, second, third] = rows(&check(&env, &table, &["--json"])).try_into().unwrap();
    assert_eq!(second["name"], alone[0]["name"]);
    assert_eq!([&first["name"], &first["schedule"], &third["name"]], ["@reboot:true", "@reboot", "warm"]);
    assert!(first["once"].is_null() && first["tz"].is_null() && first["next"].as_array().unwrap().is_empty());
}

#[test]
fn a_file_needs_no_other_line() {
    let env = Fixture::sqlite();
    let user = leasehold::bindings::user_name();
    let checked = check(&env, &format!("@reboot {user} true\n"), &["--system"]);
    assert!(checked.code == Some(0) && checked.stderr.is_empty(), "{checked:?}");
    assert!(checked.stdout.contains("@reboot:true  1     @reboot"), "{checked:?}");
}

#[test]
fn a_commented_out_line_keeps_its_comment_and_names_no_job() {
    let env = Fixture::sqlite();
    let off = "# leasehold: warm --stop-grace 1m\n#@reboot true\n";
    assert_eq!(rows(&check(&env, &format!("{off}0 2 * * * false\n"), &["--json"])).len(), 1);
    let checked = check(&env, off, &[]);
    assert!(checked.code == Some(78) && checked.stderr.contains("has no job"), "{checked:?}");
}

#[test]
fn a_bad_line_is_refused() {
    let env = Fixture::sqlite();
    for (text, expected) in [
        ("@reboot\n", "line 1: the line has no command"),
        ("@reboot echo 'a\n", "line 1: the command ends inside quotes"),
        ("@reboot root /bin/true\n", "no user column"),
        ("@restart true\n", "write @reboot, @hourly"),
        ("# leasehold: warm --retries 2\n@reboot true\n", "line 1: an @reboot line is no job"),
        ("@reboot true # leasehold: --stop-grace 1m\n", "has no effect"),
        ("@reboot leasehold lead a --ttl 2 -- true\n", "missing unit"),
    ] {
        let checked = check(&env, text, &[]);
        assert!(checked.code == Some(78) && checked.stderr.contains(expected), "{text}: {checked:?}");
    }
}
