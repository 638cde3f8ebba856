//! Shell completions and man pages: `completions` and `man`.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::test_env::{BINARY, PROMPTLY, Place, code, stdout, timed};
use crate::tools::has;

/// Returns bash's completions with the cursor at the end of `line`.
fn offered(place: &Place, line: &str) -> Vec<String> {
    let script = r#"
        source <(leasehold completions bash)
        COMP_LINE=$1 COMP_POINT=${#1}
        read -ra COMP_WORDS <<< "$1"
        [[ $1 == *" " ]] && COMP_WORDS+=("")
        COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _leasehold_or_names leasehold "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
        printf '%s\n' "${COMPREPLY[@]}"
    "#;
    let mut bash = Command::new("bash");
    bash.args(["-c", script, "bash", line]);
    place.settle(&mut bash);
    let path = format!("{}:{}", place.path("bin").display(), crate::tools::path().display());
    let output = bash.env("PATH", path).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    stdout(&output).lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_flags_and_the_names_of_locks() {
    if !has("bash") {
        return;
    }
    let place = Place::sqlite();
    std::fs::create_dir(place.path("bin")).unwrap();
    symlink(BINARY, place.path("bin/leasehold")).unwrap();
    for name in ["report:daily", "report:weekly", "stock"] {
        assert_eq!(code(place.leasehold(["run", name, "--", "true"]).output().unwrap().status), 0);
    }
    assert_eq!(offered(&place, "leasehold hist"), ["history"]);
    assert_eq!(offered(&place, "leasehold run demo --at-l"), ["--at-least"]);
    assert_eq!(offered(&place, "leasehold status st"), ["stock"]);
    assert_eq!(offered(&place, "leasehold status re"), ["report:daily", "report:weekly"]);
    // Readline treats a colon as a word break.
    assert_eq!(offered(&place, "leasehold status report:"), ["daily", "weekly"]);
}

#[test]
fn a_key_neither_makes_a_store_nor_waits_for_one() {
    let place = Place::bare_sqlite();
    let words = ["lock-names", "--", "leasehold", "status", ""];
    let output = place.leasehold(words).output().unwrap();
    assert_eq!((code(output.status), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    assert!(!place.path("locks.db").exists());
    // A server that accepts connections and never responds.
    let deaf = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", deaf.local_addr().unwrap());
    let (output, took) = timed(|| {
        place.leasehold(words).env("LEASEHOLD_STORE", url).env("LEASEHOLD_TIMEOUT", "60s").output().unwrap()
    });
    assert_eq!((code(output.status), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    assert!(took < PROMPTLY, "{took:?}: it gives up long before the timeout of a store");
}

#[test]
fn each_command_has_its_page() {
    let place = Place::bare_sqlite();
    std::fs::create_dir(place.path("man1")).unwrap();
    let output = place.leasehold(["man", "--dir", "man1"]).output().unwrap();
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    let run = place.read("man1/leasehold-run.1");
    let usage = r"leasehold run [OPTIONS] <NAME> \-\- <COMMAND>";
    for part in
        [".TH leasehold-run 1", usage, r"\-\-at\-most", ".SH MORE\n.nf\n", "leasehold run deploy:prod"]
    {
        assert!(run.contains(part), "{part}: {run}");
    }
    assert!(!run.contains("\\fR\n\n"), "a flag has no text: {run}");
    assert!(!place.read("man1/leasehold-config-show.1").is_empty());
    assert!(!place.path("man1/leasehold-keeper.1").exists(), "nobody types it");
    assert_eq!(stdout(&place.leasehold(["man"]).output().unwrap()), place.read("man1/leasehold.1"));
    assert_eq!(code(place.leasehold(["man", "--dir", "none"]).output().unwrap().status), 64);
}
