//! Every released notification of `leasehold serve` keeps its request and its JSON keys.

use leasehold::backend::Record;
use leasehold::blocking::Leasehold;
use leasehold_testbed::wait;
use serde_json::Value;

use crate::facts::{self, Facts};
use crate::fixture::Fixture;
use crate::markers;
use crate::service::Service;
use crate::webhook::{Notification, Webhook};

/// The keys whose values do not depend on the time or the host, and are not prose.
const CONSTANT: [&str; 6] = ["/v", "/event", "/reminder", "/namespace", "/job/name", "/job/state"];
const CHAT_FORMATS: [&str; 3] = ["slack", "discord", "teams"];

/// Adds the type of a value, and of all that it contains.
fn collect(value: &Value, path: &str, facts: &mut Facts) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            items.iter().for_each(|item| collect(item, &format!("{path}[]"), facts));
            "array"
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(key, field)| collect(field, &format!("{path}.{key}"), facts));
            "object"
        }
    };
    facts.insert(format!("{path}: {kind}"));
}

fn describe(notification: &Notification, facts: &mut Facts) {
    let Notification { head, body } = notification;
    let event = body["event"].as_str().unwrap();
    let key = format!("idempotency-key: {}", body["id"].as_str().unwrap());
    for line in ["post /hook http/1.1", "content-type: application/json", &key] {
        assert!(head.iter().any(|sent| sent == line), "{line}: {head:?}");
    }
    collect(body, event, facts);
    for pointer in CONSTANT {
        let path = pointer.replace('/', ".");
        facts.extend(body.pointer(pointer).map(|value| format!("{event}{path} = {value}")));
    }
}

/// The facts of one notification of each kind.
fn facts() -> Facts {
    let fixture = Fixture::sqlite();
    let run = |name, limit, script| {
        fixture.run(&["--namespace", "ns", "run", name, "--overdue", limit, "-c", script]).code
    };
    let webhook = Webhook::start();
    let mut serve = fixture.leasehold(&["--namespace", "ns"]);
    serve.env("LEASEHOLD_NOTIFY_URL", webhook.url());
    let mut facts = Facts::new();

    // These give the loss of data something to name.
    for line in ["pause paused --for 1h --note n", "run done --once 3650d -- true"] {
        let args: Vec<_> = ["--namespace", "ns"].into_iter().chain(line.split(' ')).collect();
        assert_eq!(fixture.run(&args).code, Some(0), "{line}");
    }
    assert_eq!(run("backup", "26h", "exit 3"), Some(3));
    let _service = Service::start(serve, &[]);
    describe(&webhook.next_of("backup"), &mut facts);
    assert_eq!(run("backup", "26h", "true"), Some(0));
    describe(&webhook.next_of("backup"), &mut facts);
    assert_eq!(run("report", "1s", "true"), Some(0));
    describe(&webhook.next_of("report"), &mut facts);
    markers::remove_epoch(&Leasehold::connect(&fixture.url()).unwrap(), "ns:");
    describe(&webhook.next_with("/event", "data_lost"), &mut facts);
    facts.extend(missed_facts());
    facts.extend(CHAT_FORMATS.into_iter().flat_map(chat_facts));
    facts
}

/// The facts of a missed firing, and of its reminder.
fn missed_facts() -> Facts {
    let fixture = Fixture::sqlite();
    let client = Leasehold::connect(&fixture.url()).unwrap();
    let _blocker = client.lock("report").acquire().unwrap();
    fixture.write("crontab", "@every 1s leasehold run report -- true\n");
    let scheduler = fixture.spawn(&["cron", "crontab"]);
    wait::until("the scheduler has skipped two firings", || markers::records(&client, "report").len() >= 2);
    scheduler.signal("TERM");
    scheduler.wait();
    // A real miss takes over a minute, so a skip's record is repeated with that reason.
    let skip = markers::records(&client, "report").pop().unwrap();
    markers::record(&client, Record { text: skip.text.replace(r#""busy""#, r#""missed""#), ..skip });

    let webhook = Webhook::start();
    let flags = ["--notify-url", &webhook.url(), "--notify-repeat", "1s"];
    let _service = Service::start(fixture.leasehold(&[]), &flags);
    let mut facts = Facts::new();
    for _ in 0..2 {
        describe(&webhook.next_of("report"), &mut facts);
    }
    facts
}

fn chat_facts(format: &str) -> Facts {
    let fixture = Fixture::sqlite();
    assert_eq!(fixture.run(&["run", "backup", "--overdue", "26h", "-c", "exit 3"]).code, Some(3));
    let webhook = Webhook::start();
    let mut serve = fixture.leasehold(&[]);
    serve.env("LEASEHOLD_NOTIFY_FORMAT", format);
    let _service = Service::start(serve, &["--notify-url", &webhook.url()]);
    let mut facts = Facts::new();
    collect(&webhook.accept().body, format, &mut facts);
    facts
}

#[test]
fn released_notifications_keep_their_keys() {
    facts::assert_remain("notifications.txt", &facts());
}

#[test]
#[ignore = "adds to the pins; see README.md: cargo test -p leasehold-cli --all-features --test compat -- --ignored record"]
fn record() {
    facts::record("notifications.txt", &facts());
}
