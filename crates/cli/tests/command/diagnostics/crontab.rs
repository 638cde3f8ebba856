//! `doctor` and the crontabs of this host.

use serde_json::Value;

use crate::fixture::{Finish as _, Fixture, binary};

/// Runs with the test's crontabs in `/etc`. Reports a skip if `/etc` cannot be replaced for one process.
#[test]
fn broken_crontab_lines_are_reported_on_sqlite() {
    let env = Fixture::sqlite().initialized();
    let program = binary().into_string().unwrap();
    let good = format!("0 2 * * * root {program} run report:daily --once daily -- ./report.sh");
    let bad = format!("0 3 * * * root {program} run report:daily --ttl 2m ./report.sh --fast");
    env.write(
        "etc/cron.d/app",
        &format!("# nightly\n{good}\n{bad}\n0 4 * * * root leasehold run a -- ./x\n"),
    );
    let doctor = |flags: &str| {
        let mut command = env.unshare(&["--mount"])?;
        let script = format!("mount --bind etc /etc || exit 99; exec \"$LH\" doctor {flags}");
        command.args(["sh", "-c", &script]);
        Some(command.finish())
    };
    let Some(output) = doctor("--json") else { return };
    if output.exit_code() == 99 {
        eprintln!("skipped: nothing may be mounted here ({}); run as root", output.stderr.trim());
        return;
    }
    assert_eq!(output.exit_code(), 0, "a warning is not a failure: {output:?}");
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    let found: Vec<_> =
        report["checks"].as_array().unwrap().iter().filter(|check| check["name"] == "cron").collect();
    let message = |index: usize| found[index]["says"].as_str().unwrap();
    assert_eq!(found.len(), 2, "{report}");
    assert_eq!((&found[0]["verdict"], &found[0]["code"]), (&"warning".into(), &"LH0301".into()));
    assert_eq!(message(0), "/etc/cron.d/app line 3: missing -- before the command");
    assert_eq!(found[0]["fix"], "leasehold run report:daily --ttl 2m -- ./report.sh --fast");
    assert!(message(1).starts_with(
        "/etc/cron.d/app line 4: `leasehold` has no path; cron searches /usr/bin:/bin, but it is in "
    ));
    env.write("etc/cron.d/app", &format!("{good}\n"));
    assert!(
        doctor("")
            .unwrap()
            .stdout
            .contains("\nok    cron                 1 crontab line runs leasehold; no problems found\n")
    );
    env.write("etc/cron.d/app", &format!("LEASEHOLD_STORE=redis://me:hunter2@redis-1\n{good}\n"));
    let text = doctor("").unwrap().stdout;
    assert!(text.contains("line 2: the job uses redis://me:***@redis-1, but you use sqlite:"), "{text}");
}

#[test]
fn url_argument_selects_the_store_on_sqlite() {
    let env = Fixture::sqlite();
    let url = format!("sqlite:{}", env.path("other.db").display());
    let output = env.run(&["doctor", &url, "--json"]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(report["store"], url.as_str());
    assert!(!env.path("locks.db").exists());
    let output = env.run(&["doctor", &url, "--store", "memory:"]);
    assert_eq!(output.exit_code(), 64, "{output:?}");
}
