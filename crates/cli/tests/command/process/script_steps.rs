//! A script that is stopped keeps its lock until its foreground step has ended, and not for what it has left behind.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::time::Duration;

use leasehold_testbed::wait;

use crate::any_store::scripts::renewers_of;
use crate::fixture::{Finish as _, Fixture, Process, binary};
use crate::tools::has;

const ACQUIRE: &str = "$LH acquire demo --ttl 10m --while-pid $$ > token || exit";
/// Works until the file `stop` exists or the test has ended.
const STEP: &str =
    "echo > up; while [ -e step ] && [ ! -e stop ]; do sleep 0.05; done; echo stopped >> order";
/// Stops the script once that waits for this step. Bash can overlook a signal that arrives just as it begins to wait.
const STOP_SCRIPT: &str =
    "until read -r _ _ state _ < /proc/$PPID/stat && [ $state = S ]; do :; done; kill -s TERM $PPID";
/// Runs until the test has ended.
const SERVER: &str = "echo > serving; while [ -e server ]; do sleep 0.1; done";
/// More than the renewer needs to release a lease, and a waiter to start.
const REACTION: Duration = Duration::from_millis(700);

/// A script, and the home directory with its store.
struct Scene {
    line: String,
    env: Fixture,
    script: Process,
}

impl Scene {
    fn start(shell: &str, line: &str) -> Self {
        let env = Fixture::sqlite().initialized();
        env.write("step", STEP);
        env.write("server", SERVER);
        let script = Process::spawn(env.command(shell).args(["-c", line]).process_group(0));
        Self { line: format!("{shell}: {line}"), env, script }
    }

    fn wait_for(&self, file: &str) {
        wait::until(&format!("{file} exists in {}", self.line), || self.env.path(file).exists());
    }

    /// Returns once the step works, and the renewer has woken up often enough to have seen it.
    fn wait_for_step(&self) {
        self.wait_for("up");
        let status = renewers_of(self.script.pid()).remove(0).join("status");
        let wakeups = || -> u64 {
            let status = std::fs::read_to_string(&status).unwrap();
            let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
            count.unwrap().trim().parse().unwrap()
        };
        let before = wakeups();
        wait::until("the renewer has looked", || wakeups() >= before + 2);
    }

    fn wait_for_exit(&mut self) {
        wait::until("the script has ended", || !self.script.is_running());
    }

    fn start_waiter(&self) -> Process {
        self.env.spawn(&["run", "demo", "--wait", "50s", "-c", "echo entered >> order"])
    }
}

/// Asserts that the next holder of each dead script starts only after the step has ended.
fn assert_steps_keep_the_lock(scenes: &mut [Scene]) {
    scenes.iter_mut().for_each(Scene::wait_for_exit);
    let waiters = Vec::from_iter(scenes.iter().map(Scene::start_waiter));
    for scene in &*scenes {
        let has_arrived = || scene.env.waiters("demo") == 1 || scene.env.path("order").exists();
        wait::until("the next holder has arrived", has_arrived);
    }
    wait::within(REACTION, || scenes.iter().any(|scene| scene.env.path("order").exists()));
    for scene in &*scenes {
        scene.env.write("stop", "");
    }
    for (scene, waiter) in scenes.iter().zip(waiters) {
        assert_eq!(waiter.wait().code, Some(0), "{}", scene.line);
        assert_eq!(scene.env.read("order"), "stopped\nentered\n", "{}", scene.line);
    }
}

/// Starts these lines, and returns once the renewer has seen each step.
fn start_steps(shell: &str, lines: &[&str]) -> Vec<Scene> {
    let scenes =
        Vec::from_iter(lines.iter().map(|line| Scene::start(shell, &format!("{ACQUIRE}; {line}; :"))));
    scenes.iter().for_each(Scene::wait_for_step);
    scenes
}

fn stopped_script_keeps_its_lock_for_its_step(shell: &str) {
    let lines = [
        "sh step",
        "sh step | true",
        "true | sh step",
        "(sh step; :)",
        "output=$(sh step)",
        "timeout 100 sh step",
        "sh server & sh step",
    ];
    let mut scenes = start_steps(shell, &lines);
    for (scene, signal) in scenes.iter().zip(["TERM", "KILL"].into_iter().cycle()) {
        scene.script.signal(signal);
    }
    assert_steps_keep_the_lock(&mut scenes);
}

#[test]
fn a_stopped_sh_script_keeps_its_lock_for_its_step() {
    stopped_script_keeps_its_lock_for_its_step("sh");
}

#[test]
fn a_stopped_bash_script_keeps_its_lock_for_its_step() {
    if has("bash") {
        stopped_script_keeps_its_lock_for_its_step("bash");
    }
}

#[test]
fn a_step_that_began_just_before_the_signal_keeps_the_lock() {
    if !has("bash") {
        return;
    }
    // The step sends the signal itself.
    let step = "sh -c 'kill -s KILL $PPID; . ./step'; :";
    let exporting = "vars=$($LH acquire demo --ttl 10m --while-pid $$ --print sh) || exit; eval \"$vars\"";
    let mut scenes = [
        Scene::start("sh", &format!("{ACQUIRE}; {step}")),
        Scene::start("sh", &format!("{exporting}; {step}")),
        Scene::start("bash", &format!("{ACQUIRE}; ba{step}")),
        Scene::start("bash", &format!("{ACQUIRE}; (kill -s TERM $$; . ./step); :")),
        Scene::start("sh", &format!("{ACQUIRE}; (kill -s TERM $$; . ./step); :")),
    ];
    assert_steps_keep_the_lock(&mut scenes);
}

#[test]
fn a_cleanup_trap_does_not_hide_the_step() {
    if !has("bash") {
        return;
    }
    // Bash runs this trap at once on SIGTERM, beside the step. It lasts for several of the renewer's looks.
    let trap = "trap 'sleep 1' EXIT";
    let lines = [
        format!("{trap}; sh step"),
        format!("{trap}; true | sh step"),
        format!("{trap}; output=$(sh step)"),
        format!("{trap}; trap '' INT QUIT; sh server & sh step"),
    ];
    let mut scenes = start_steps("bash", &Vec::from_iter(lines.iter().map(String::as_str)));
    scenes.iter().for_each(|scene| scene.script.signal("TERM"));
    // These steps send the signal themselves, before the renewer has seen them.
    for before in ["", "true |", "exec > >(cat); sh server &"] {
        let line = format!("{before} sh -c '{STOP_SCRIPT}; . ./step'");
        scenes.push(Scene::start("bash", &format!("{ACQUIRE}; {trap}; {line}; :")));
    }
    assert_steps_keep_the_lock(&mut scenes);
}

#[test]
fn a_script_that_ignores_the_keyboard_keeps_its_lock_only_for_its_step() {
    // As if it had been started with `&` itself.
    let mut scenes = start_steps("sh", &["trap '' INT QUIT; sh server & sh step"]);
    scenes[0].script.signal("TERM");
    assert_steps_keep_the_lock(&mut scenes);
}

#[test]
fn a_step_that_cleans_up_after_a_signal_to_the_group_keeps_the_lock() {
    let mut scenes = start_steps("sh", &["sh -c 'trap \"\" TERM; . ./step'"]);
    let group = scenes[0].script.pid();
    assert_eq!(scenes[0].env.shell(&format!("kill -s TERM -- -{group}")).finish().code, Some(0));
    assert_steps_keep_the_lock(&mut scenes);
}

#[test]
fn background_jobs_and_daemons_do_not_keep_the_lock() {
    if !has("setsid") || !has("bash") {
        return;
    }
    let ready = "until [ -e serving ]; do sleep 0.02; done";
    let mut scenes = Vec::new();
    for shell in ["sh", "bash"] {
        for line in [
            "sh server &".to_owned(),
            "setsid -f sh server".to_owned(),
            format!("sh server & {ready}; kill -s KILL $$"),
            format!("setsid -f sh server; {ready}; kill -s KILL $$"),
            format!("serve() {{ sh server; :; }}; ({ready}; sleep 0.5; kill -s TERM $$) & serve & wait"),
            format!("(sh server &); {ready}; kill -s KILL $$"),
            format!("({ready}; kill -s TERM $$; . ./server) & sh server & wait"),
        ] {
            scenes.push(Scene::start(shell, &format!("{ACQUIRE}; {line}")));
        }
    }
    for scene in &mut scenes {
        scene.wait_for("serving");
        scene.wait_for_exit();
        wait::until(&format!("the lock is free after {}", scene.line), || scene.env.is_free("demo"));
    }
}

/// Starts the sample script of a page of the manual, with `step` in place of its first step.
fn start_sample(page: &str, step: &str) -> Scene {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
    let page = std::fs::read_to_string(page).unwrap();
    let sample = page.split("```sh\n").nth(1).unwrap().split_once("```").unwrap().0;
    let first_step = sample.lines().find(|line| line.starts_with("echo \"step one")).unwrap();
    let env = Fixture::sqlite().initialized();
    env.write("step", STEP);
    let text = sample.replace(first_step, step).replace("import", "demo");
    let path = env.write("script", &text);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
    std::fs::create_dir(env.path("bin")).unwrap();
    symlink(binary(), env.path("bin/leasehold")).unwrap();
    // Another thread's fork may still have the new file open, and then it cannot be executed. So `cp` writes the copy.
    let script = Process::spawn(&mut env.shell("PATH=$HOME/bin:$PATH; cp script job; exec ./job"));
    Scene { line: text, env, script }
}

#[test]
fn the_samples_of_the_guide_keep_the_lock_for_a_step_that_outlives_the_shell() {
    let step = "sh -c 'trap \"\" TERM; . ./step'";
    let mut whole = start_sample("guide/cli.md", &format!("echo $$ > shell; {step}"));
    let mut part = [start_sample("reference/running.md", step)];
    part[0].wait_for_step();
    part[0].script.signal("TERM");
    assert_steps_keep_the_lock(&mut part);

    whole.wait_for("up");
    let waiter = whole.start_waiter();
    whole.env.wait_for_waiters("demo", 1);
    crate::fixture::signal(whole.env.read("shell").trim().parse().unwrap(), "TERM");
    wait::within(REACTION, || whole.env.path("order").exists());
    whole.env.write("stop", "");
    assert_eq!(waiter.wait().code, Some(0));
    assert_eq!(whole.env.read("order"), "stopped\nentered\n");
    whole.wait_for_exit();
}
