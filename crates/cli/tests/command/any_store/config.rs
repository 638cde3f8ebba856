//! The configuration file: precedence, validation and display.
#![cfg_attr(xtask, with(redlock))]

use std::os::unix::fs::PermissionsExt;

use crate::fixture::{Finish as _, Fixture};

#[test]
fn flags_override_rules_and_rules_override_defaults() {
    let env = Fixture::any_store();
    env.write_config("[run]\nttl = '40s'\nbusy = 'fail'\n[[lock]]\nmatch = 'pay:*'\nttl = '50s'\n");
    let ttl = |args: &[&str]| {
        let output = env.run(&[&["run"], args, &["--", "sh", "-c", "echo $LEASE_TTL_MS"]].concat());
        assert_eq!(output.exit_code(), 0, "{output:?}");
        output.stdout.trim().to_owned()
    };
    assert_eq!(ttl(&["demo"]), "40000");
    assert_eq!(ttl(&["pay:1"]), "50000");
    assert_eq!(ttl(&["pay:1", "--ttl", "60s"]), "60000");
    let output = env.run(&["config", "show", "pay:1", "--origin"]);
    let text = &output.stdout;
    let line = |key: &str| {
        text.lines().find(|line| line.starts_with(key)).unwrap_or_else(|| panic!("{key}: {text}"))
    };
    assert!(line("ttl").contains("50s") && line("ttl").ends_with("[[lock]] \"pay:*\" ttl"), "{text}");
    assert!(line("busy").contains("fail") && line("busy").ends_with("config.toml [run] busy"), "{text}");
    assert!(line("store ").ends_with("environment LEASEHOLD_STORE"), "{text}");
    assert!(line("timeout").ends_with("default"), "{text}");
}

#[test]
fn rule_selects_a_named_store() {
    let env = Fixture::sqlite();
    let money = env.path("money.db");
    let text = format!(
        "store = 'main'\nnamespace = 'prod'\n[stores.main]\nurl = 'sqlite:{}'\n[stores.money]\nurl = 'sqlite:{}'\n\
         [[lock]]\nmatch = 'pay:*'\nstore = 'money'\n",
        env.path("main.db").display(),
        money.display()
    );
    let file = env.write("some.toml", &text);
    let run = |name: &str| {
        let mut command = env.leasehold(&["run", name, "--config", file.to_str().unwrap(), "--", "true"]);
        command.env_remove("LEASEHOLD_STORE").finish().exit_code()
    };
    assert_eq!(run("demo"), 0);
    assert!(env.path("main.db").exists() && !money.exists());
    assert_eq!(run("pay:1"), 0);
    assert!(money.exists());
}

#[test]
fn invalid_file_is_refused() {
    let env = Fixture::sqlite();
    for (text, mode, exit, part) in [
        ("[run]\nttl = 30\n", 0o600, 78, "missing unit: write 30s, 30m or 30h"),
        ("[run]\nttll = '30s'\n", 0o600, 78, "`ttl`"),
        ("[[lock]]\nttl = '30s'\n", 0o600, 78, "match"),
        ("not toml at all", 0o600, 78, "line 1"),
        ("[run]\nttl = '10ms'\n", 0o600, 78, "at least 1s"),
        ("[stores.a]\nurl = 'redis://u:hunter2@h'\n", 0o644, 78, "error[LH0081]"),
        ("[stores.a]\nurl = 'sqlite:relative.db'\n", 0o600, 78, "relative"),
    ] {
        let path = env.write_config(text);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        let output = env.run(&["run", "demo", "--", "touch", "ran"]);
        assert_eq!(output.exit_code(), exit, "{text}: {output:?}");
        assert!(output.stderr.contains(part), "{text}: {output:?}");
        assert!(!output.stderr.contains("hunter2"), "{output:?}");
    }
    // A directory at the file's path can be opened but not read, even by root.
    std::fs::remove_file(env.path(".config/leasehold/config.toml")).unwrap();
    std::fs::create_dir(env.path(".config/leasehold/config.toml")).unwrap();
    let output = env.run(&["run", "demo", "--", "touch", "ran"]);
    assert_eq!(output.exit_code(), 78, "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn namespaces_separate_locks() {
    let env = Fixture::any_store();
    let _holder = env.hold(&["--namespace", "prod"], "sleep 600");
    assert!(env.is_free("demo"));
    assert!(!env.is_free("prod:demo"));
    let output = env.run(&["list", "--json", "--namespace", "prod"]);
    let line: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(line["name"], "demo");
}
