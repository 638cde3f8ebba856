//! Output while waiting: the progress line at a terminal, plain lines otherwise, and the timeout message.

use crate::run::held;
use crate::test_env::{Place, Running, until};
use crate::tools::has;
use crate::transcript::{Page, WAITS, program};

/// Sets up a lock with one waiter and a holder that has a note.
fn crowded() -> (Place, [Running; 2]) {
    let place = Place::sqlite();
    program(&place, "deploy.sh", WAITS);
    let line = "leasehold run deploy:prod --ttl 2m --note 'job #5512 \"hotfix\"' -- ./deploy.sh";
    drop(Page::new(&place));
    let holder = held(&place, line, "deploy:prod");
    let first = Page::start(&place, "exec leasehold run deploy:prod --fair --wait 5m -q -- true");
    until("one waits", || waiters(&place) == 1);
    (place, [holder, first])
}

fn waiters(place: &Place) -> usize {
    place.status("deploy:prod")["waiters"].as_array().unwrap().len()
}

#[test]
fn a_wait_at_a_terminal_is_one_line_that_is_rewritten_and_never_wraps() {
    if !has("script") {
        return;
    }
    let (place, _others) = crowded();
    let mut page = Page::new(&place);
    for columns in [200, 80] {
        let line = "leasehold run deploy:prod --fair --wait 5m -- ./deploy.sh";
        let mut running = Page::at_terminal(&place, &format!("sh -c 'stty cols {columns}; exec {line}'"));
        let mut frames = Vec::new();
        until("it says who is in the way", || {
            let shown = std::fs::read(place.path("typescript")).unwrap_or_default();
            let shown = String::from_utf8_lossy(&shown).into_owned();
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
            page.note(&format!("$ {line}")).note(&format!("⠼{text}"));
        }
        running.type_in("\u{3}");
        drop(running.output());
        until("it has left the line", || waiters(&place) == 1);
    }
    page.is("waiting");
}

#[test]
fn a_wait_without_a_terminal_says_little_and_what_ran_out_says_who_is_in_the_way() {
    let (place, _others) = crowded();
    let mut page = Page::new(&place);
    page.run("leasehold run deploy:prod --fair --wait 3s -- ./deploy.sh");
    page.is("waited_in_vain");
}
