//! Output while waiting: the progress line at a terminal, plain lines otherwise, and the timeout message.

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};
use crate::run::start_holder;
use crate::tools::has;
use crate::transcript::{Transcript, UNTIL_DONE, write_script};

/// Sets up a lock with one waiter and a holder that has a note.
fn contended_env() -> (Fixture, [Process; 2]) {
    let env = Fixture::sqlite().initialized();
    write_script(&env, "deploy.sh", UNTIL_DONE);
    let line = "leasehold run deploy:prod --ttl 2m --note 'job #5512 \"hotfix\"' -- ./deploy.sh";
    drop(Transcript::new(&env));
    let holder = start_holder(&env, line, "deploy:prod");
    let first = Transcript::start(&env, "exec leasehold run deploy:prod --fair --wait 5m -q -- true");
    env.wait_for_waiters("deploy:prod", 1);
    (env, [holder, first])
}

#[test]
fn progress_line_fits_the_terminal() {
    if !has("script") {
        return;
    }
    let (env, _others) = contended_env();
    let mut transcript = Transcript::new(&env);
    for columns in [200, 80] {
        let line = "leasehold run deploy:prod --fair --wait 5m -- ./deploy.sh";
        let mut running = Transcript::at_terminal(&env, &format!("sh -c 'stty cols {columns}; exec {line}'"));
        let mut frames = Vec::new();
        wait::until("the progress line names the holder", || {
            let shown = env.read("typescript");
            // Each frame overwrites the previous one and clears the rest of the line.
            frames = shown
                .split('\r')
                .filter_map(|frame| frame.strip_suffix("\u{1b}[K"))
                .map(str::to_owned)
                .filter(|frame| frame.contains(" 2nd of 2 · held by "))
                .collect();
            frames.len() > 1
        });
        assert!(running.is_running());
        assert!(frames.iter().all(|frame| frame.chars().count() < columns), "{frames:?}");
        if columns > 80 {
            // The spinner character varies.
            let text: String = frames[0].chars().skip(1).collect();
            transcript.note(&format!("$ {line}")).note(&format!("⠼{text}"));
        }
        running.type_in("\u{3}");
        drop(running.wait());
        wait::until("the waiter has left the queue", || env.waiters("deploy:prod") == 1);
    }
    transcript.assert_snapshot("waiting");
}

#[test]
fn timeout_names_the_holder() {
    let (env, _others) = contended_env();
    let mut transcript = Transcript::new(&env);
    transcript.run("leasehold run deploy:prod --fair --wait 3s -- ./deploy.sh");
    transcript.assert_snapshot("waited_in_vain");
}
