//! Check 25, continued: each command's `--json` output matches its published schema.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::Value;

use crate::test_env::{Running, TestEnv, stderr, stdout, wait_until};

/// Commands that print no JSON object of their own, and why.
const WITHOUT: &[(&str, &str)] = &[
    ("renew", "its exit code says it"),
    ("release", "its exit code says it"),
    ("lead", "it says what `run` says"),
    ("explain", "a text for people"),
    ("completions", "a script for a shell"),
    ("man", "pages for man"),
    #[cfg(feature = "top")]
    ("top", "a screen for people"),
    ("help", "a text for people"),
];

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/schema")
}

fn schema(file: &str) -> Value {
    let text = std::fs::read_to_string(folder().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Returns the ways in which `value` violates `schema`, which is part of the document `root`. Supports only
/// the keywords that our schemas use. It also rejects unknown keys: consumers ignore them, but the CLI must
/// print none.
fn problems(root: &Value, schema: &Value, value: &Value, at: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (keyword, wanted) in schema.as_object().unwrap() {
        let number =
            |is: fn(f64, f64) -> bool| value.as_f64().is_none_or(|it| is(it, wanted.as_f64().unwrap()));
        let fits = match keyword.as_str() {
            "$schema" | "$defs" | "title" | "description" => true,
            "$ref" => {
                let (file, pointer) =
                    wanted.as_str().map(|to| to.split_once('#').unwrap_or((to, ""))).unwrap();
                let other = (!file.is_empty()).then(|| self::schema(file));
                let root = other.as_ref().unwrap_or(root);
                found.extend(problems(root, root.pointer(pointer).unwrap(), value, at));
                true
            }
            "type" => {
                let types = wanted.as_array().cloned().unwrap_or_else(|| vec![wanted.clone()]);
                types.iter().any(|wanted| is_a(wanted.as_str().unwrap(), value))
            }
            "const" => value == wanted,
            "enum" => wanted.as_array().unwrap().contains(value),
            "minimum" => number(|it, least| it >= least),
            "maximum" => number(|it, most| it <= most),
            "format" if wanted == "date-time" => {
                value.as_str().is_none_or(|time| time.parse::<jiff::Timestamp>().is_ok())
            }
            "pattern" if wanted == "^LH[0-9]{4}$" => value.as_str().is_none_or(|code| {
                code.len() == 6
                    && code.starts_with("LH")
                    && code[2..].bytes().all(|byte| byte.is_ascii_digit())
            }),
            "required" => value.as_object().is_none_or(|object| {
                wanted.as_array().unwrap().iter().all(|key| object.contains_key(key.as_str().unwrap()))
            }),
            "properties" => {
                for (key, value) in value.as_object().into_iter().flatten() {
                    match wanted.get(key) {
                        Some(schema) => found.extend(problems(root, schema, value, &format!("{at}.{key}"))),
                        None => found.push(format!("{at}.{key} is in no schema")),
                    }
                }
                true
            }
            "items" => {
                for (index, value) in value.as_array().into_iter().flatten().enumerate() {
                    found.extend(problems(root, wanted, value, &format!("{at}[{index}]")));
                }
                true
            }
            "anyOf" => {
                wanted.as_array().unwrap().iter().any(|schema| problems(root, schema, value, at).is_empty())
            }
            _ => panic!("{keyword} {wanted}: this test does not know it yet"),
        };
        if !fits {
            found.push(format!("{at}: {keyword} {wanted} does not hold for {value}"));
        }
    }
    found
}

fn is_a(wanted: &str, value: &Value) -> bool {
    match wanted {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        _ => panic!("no type is called {wanted}"),
    }
}

/// Validates each line of `text` against a schema, and returns the number of lines.
pub(crate) fn check(file: &str, text: &str) -> usize {
    let schema = schema(&format!("{file}.json"));
    for line in text.lines() {
        let value: Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{file}: {error}: {line}"));
        let problems = problems(&schema, &schema, &value, file);
        assert!(problems.is_empty(), "{}\n{line}", problems.join("\n"));
    }
    text.lines().count()
}

#[test]
fn check_25_what_each_command_prints_is_what_its_schema_says() {
    let place = TestEnv::new();
    for script in ["true", "exit 3"] {
        place.leasehold(["run", "demo", "--once", "k", "-c", script]).output().unwrap();
    }
    let words = ["run", "shut", "--report", "report.json", "--at-least", "10ms", "--", "true"];
    place.leasehold(words).output().unwrap();
    assert_eq!(check("report", &place.read("report.json")), 1);
    let holder = place.start(&["--note", "hotfix", "--ttl", "2m"], "sleep 60");
    let waiter = Running::spawn(place.leasehold(["run", "demo", "-w", "1m", "--", "true"]));
    wait_until("the waiter stands in line", || {
        place.status("demo")["waiters"].as_array().unwrap().len() == 1
    });
    let token = place.status("demo")["token"].to_string();

    let mut told = BTreeSet::from(["run", "check", "report", "error", "warning"]);
    let mut commands = BTreeSet::from(["run".to_owned(), "check".to_owned()]);
    for (file, words) in [
        ("status", "status demo"),
        ("list", "list --all"),
        ("history", "history demo"),
        ("watch", "watch demo --timeout 100ms"),
        ("watch-until", "watch nobody --until free"),
        ("config", "config show"),
        ("doctor", "doctor"),
        ("bench", "bench --clients 2 --for 100ms"),
        ("torture", "torture --processes 4 --for 5s --ttl 1s"),
        ("run", "run demo --once daily --dry-run -- true"),
        ("acquire", "acquire one --ttl 5s"),
        ("acquire", "try two --ttl 5s"),
        ("pause", "pause d* --for 1h"),
        ("watch", "watch demo --timeout 100ms"),
        ("resume", "resume d*"),
        ("forget", "forget demo --once k"),
        ("init", "init"),
        ("init", "init --print fence.sql"),
        ("break", &format!("break demo --token {token} --yes")),
    ] {
        let words: Vec<&str> = words.split(' ').collect();
        let output = place.leasehold([&["--json"], &words[..]].concat()).output().unwrap();
        assert!(check(file, &stdout(&output)) > 0, "{words:?} printed nothing: {output:?}");
        told.insert(file);
        commands.insert(words[0].to_owned());
    }
    drop((holder, waiter));

    let script = r#"vars=$("$LH" acquire three --print sh) && eval "$vars" && "$LH" check --json"#;
    assert_eq!(check("check", &stdout(&place.shell(script).output().unwrap())), 1);
    let absent = place.store.absent_url();
    let words =
        ["run", "a", "--json", "--timeout", "200ms", "--store", &absent, "--store-down", "run", "--", "true"];
    let output = place.leasehold(words).output().unwrap();
    assert!(check("warning", &stderr(&output)) > 0, "{output:?}");
    let output = place.leasehold(["status", "a b", "--json"]).output().unwrap();
    assert_eq!(check("error", &stderr(&output)), 1);

    let files = std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().file_name());
    let files: BTreeSet<String> =
        files.filter_map(|file| Some(file.to_str()?.strip_suffix(".json")?.to_owned())).collect();
    assert_eq!(files, told.into_iter().map(str::to_owned).collect(), "each schema is held to something");
    let help = stdout(&place.leasehold(["-h"]).output().unwrap());
    let known =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let known: BTreeSet<String> =
        known.filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect();
    commands.extend(WITHOUT.iter().map(|(command, _)| (*command).to_owned()));
    assert_eq!(known, commands, "each command has a schema, or a reason to have none");
}

#[test]
fn a_schema_refuses_what_it_should() {
    let refused = |file: &str, change: fn(&mut Value)| {
        let mut value = serde_json::json!({"v": 1, "error": {
            "code": "LH0011", "kind": "busy", "message": "", "hint": null, "retryable": true,
        }});
        change(&mut value);
        let schema = schema(file);
        !problems(&schema, &schema, &value, "").is_empty()
    };
    assert!(!refused("error.json", |_| {}));
    assert!(refused("error.json", |value| value["v"] = 2.into()));
    assert!(refused("error.json", |value| value["error"]["code"] = "LH11".into()));
    assert!(refused("error.json", |value| value["error"]["hint"] = 7.into()));
    assert!(refused("error.json", |value| value["error"]["more"] = 7.into()));
    assert!(refused("error.json", |value| drop(value["error"].as_object_mut().unwrap().remove("kind"))));
    assert!(refused("status.json", |_| {}));
}
