//! Crontabs that give one name different commands.

use std::fs::File;

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};

const CONFLICT: &str = "backup has different commands in the crontabs blog and shop";
const END: &str = "backup no longer has another command";

fn write(env: &Fixture, file: &str, line: &str) {
    env.write(file, &format!("# leasehold: backup\n0 0 29 2 * {line}\n"));
}

/// Starts a scheduler, with its messages in `FILE.log`.
fn start(env: &Fixture, crontab: &str, file: &str) -> Process {
    let log = File::create(env.path(&format!("{file}.log"))).unwrap();
    Process::spawn(env.leasehold(&["cron", "--name", crontab, file]).stderr(log))
}

fn count(env: &Fixture, file: &str, text: &str) -> usize {
    env.read(&format!("{file}.log")).matches(text).count()
}

fn wait_for_log(env: &Fixture, file: &str, text: &str, times: usize) {
    wait::until(&format!("{file} has logged {text:?}"), || count(env, file, text) == times);
}

fn is_in_jobs(env: &Fixture) -> bool {
    env.run(&["jobs"]).stderr.contains(CONFLICT)
}

fn stop(scheduler: Process) {
    scheduler.signal("TERM");
    assert_eq!(scheduler.wait().exit_code(), 0);
}

#[test]
#[cfg_attr(xtask, core)]
fn the_warning_lasts_while_both_crontabs_run_different_commands() {
    let env = Fixture::selected().initialized();
    write(&env, "shop", "echo shop");
    write(&env, "blog", "echo blog");
    let shop = start(&env, "shop", "shop");
    let blog = start(&env, "blog", "blog");
    wait::until("jobs warns", || is_in_jobs(&env));
    assert!(env.run(&["doctor"]).stdout.contains(CONFLICT));
    assert!(!env.run(&["doctor", "other"]).stdout.contains(CONFLICT));
    blog.signal("HUP");
    wait_for_log(&env, "blog", CONFLICT, 1);

    env.write("blog", "0 0 29 2 * leasehold run backup -- echo shop\n");
    blog.signal("HUP");
    wait_for_log(&env, "blog", END, 1);
    assert!(!is_in_jobs(&env));

    write(&env, "blog", "echo blog");
    blog.signal("HUP");
    wait_for_log(&env, "blog", CONFLICT, 2);
    stop(shop);
    // On a busy machine, the scheduler may exit before the store has answered. Its marker then expires.
    wait::until("jobs no longer warns", || !is_in_jobs(&env));
    stop(blog);
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn the_first_scheduler_warns_too_and_notices_that_the_other_has_died() {
    let env = Fixture::selected().initialized();
    write(&env, "shop", "echo old");
    write(&env, "canary", "echo new");
    write(&env, "blog", "echo old");
    let versions = ["shop", "canary"].map(|file| start(&env, "shop", file));
    wait::until("the job is listed", || env.run(&["jobs"]).stdout.contains("backup"));
    let blog = start(&env, "blog", "blog");
    for file in ["shop", "canary", "blog"] {
        wait_for_log(&env, file, CONFLICT, 1);
    }
    blog.signal("KILL");
    blog.wait();
    // The two versions of one crontab are left.
    for file in ["shop", "canary"] {
        wait_for_log(&env, file, END, 1);
        assert_eq!(count(&env, file, "different commands"), 1);
    }
    assert!(!env.run(&["jobs"]).stderr.contains("different commands"));
    versions.into_iter().for_each(stop);
}
