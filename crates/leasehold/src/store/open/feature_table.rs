//! Generates the feature table of `docs/stores/features.md` from what each store reports.

use std::net::TcpListener;
use std::path::Path;

use leasehold_core::{
    Capabilities, Clock, Expiry, Fencing, LockModeSupport, Queueing, Reach, Store, TokenSource, Wake,
};

const PAGE: &str = "../../docs/stores/features.md";
const BEGIN: &str =
    "<!-- Generated from the stores' capabilities: crates/leasehold/src/store/open/feature_table.rs -->\n";
const END: &str = "<!-- End of the generated table -->\n";

/// Returns each feature's name and the store's entry for it.
fn features(store: &dyn Store) -> Vec<(&'static str, &'static str)> {
    // No `..`: a new capability must get a row. The TTL range is left out because servers narrow it.
    let Capabilities {
        fencing,
        token_source,
        lock_modes,
        queueing,
        expiry,
        wake,
        cooldown,
        atomic_batch,
        conversion,
        transfer,
        lock_delay,
        reach,
        ttl: _,
    } = store.capabilities();
    let yes = |supported| if supported { "yes" } else { "no" };
    let reach = match reach {
        Reach::Process => "one process",
        Reach::Host => "one host",
        Reach::Fleet => "all hosts",
        other => panic!("no text for {other:?}"),
    };
    vec![
        ("locks cover", reach),
        ("shared locks and semaphores", yes(lock_modes == LockModeSupport::Any)),
        ("waiting in strict order", yes(queueing != Queueing::Never)),
        ("several locks in one atomic step", yes(atomic_batch)),
        ("upgrade and downgrade", yes(conversion)),
        ("transfer to another owner", yes(transfer)),
        ("cooldown after a release", yes(cooldown)),
        ("lock delay after a crash", yes(lock_delay)),
        ("`--once`, pauses and history", yes(store.ledger().is_some())),
        ("reserved token ranges", yes(token_source == TokenSource::Counter)),
        ("waiters", if wake == Wake::Push { "notified" } else { "poll" }),
        ("a dead holder's lease ends with its", if expiry == Expiry::Session { "session" } else { "TTL" }),
        ("`Fencing` in Rust", if fencing == Fencing::Strong { "`Strong`" } else { "`BestEffort`" }),
    ]
}

/// Returns what can make a store's tokens decrease. No capability says that; `docs/guarantees.md` has the full cases.
fn tokens_decrease_after(title: &str) -> &'static str {
    match title {
        "SQLite" => "a deleted or restored file, with a late clock",
        "Redis, Valkey, Tair" => "a lost counter, with a late clock; a failover with two primaries",
        "Redlock" => "lost counters",
        "etcd" | "Kubernetes" => "a restore without `--bump-revision`",
        "ZooKeeper" => "a restore or rebuild",
        "PostgreSQL" | "MySQL, MariaDB" => "a restore or other loss of commits, with a late clock",
        "MongoDB" => "a restore with a late clock; a clock that steps back by over a day",
        "memory" => "nothing, while the store exists",
        other => panic!("no text for {other}"),
    }
}

fn table() -> String {
    let directory = tempfile::tempdir().unwrap();
    // Opening a store connects to nothing, but the URLs need addresses.
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [a, b, c] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let stores = [
        ("SQLite", format!("sqlite:{}", directory.path().join("locks.db").display())),
        ("Redis, Valkey, Tair", format!("redis://{a}")),
        ("Redlock", format!("redlock+redis://{a},{b},{c}")),
        ("etcd", format!("etcd://{a}")),
        ("ZooKeeper", format!("zookeeper://{a}")),
        ("PostgreSQL", format!("postgres://locks@{a}/locks")),
        ("MySQL, MariaDB", format!("mysql://locks@{a}/locks")),
        ("Kubernetes", "kubernetes://default".to_owned()),
        ("MongoDB", format!("mongodb://{a}")),
        ("memory", "memory:".to_owned()),
    ];
    let open = |url: &str| {
        super::open(&url.parse().unwrap(), Clock::system(), false, false, &|_| None).unwrap().store
    };
    let columns = stores.each_ref().map(|(_, url)| features(&*open(url)));
    let titles = stores.map(|(title, _)| title);
    let mut lines = vec![
        format!("| feature | {} |", titles.join(" | ")),
        format!("|---|{}", "---|".repeat(titles.len())),
    ];
    for (row, (feature, _)) in columns[0].iter().enumerate() {
        let cells = columns.each_ref().map(|column| column[row].1);
        lines.push(format!("| {feature} | {} |", cells.join(" | ")));
    }
    lines.push(format!("| a token can decrease after | {} |", titles.map(tokens_decrease_after).join(" | ")));
    lines.join("\n")
}

#[tokio::test]
async fn the_documented_features_match_the_capabilities() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
    let page = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (documented, after) = rest.split_once(END).unwrap();
    let current = format!("\n{}\n\n", table());
    if std::env::var("SNAPSHOTS").is_ok_and(|mode| mode == "overwrite") {
        std::fs::write(&path, [before, BEGIN, &current, END, after].concat()).unwrap();
    } else {
        assert!(
            documented == current,
            "{PAGE} is stale. Run this test with SNAPSHOTS=overwrite to write:\n{current}"
        );
    }
}
