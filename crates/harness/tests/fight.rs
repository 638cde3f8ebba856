//! The tenth part of the great fight: many processes, one lock, killed and frozen holders.
#![expect(clippy::unwrap_used, reason = "a test that fails says where")]

use std::path::Path;
use std::time::Duration;

use leasehold_conformance::check_history;
use leasehold_core::Clock;
use leasehold_harness::fight::fight_in;
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::elected::{Elected, Maker};
use leasehold_harness::servers::there;
use leasehold_witness::fight::Fight;

/// In ttl.
const LASTING: u32 = 6;
/// No session of the servers here is longer.
const ENDED: Duration = Duration::from_secs(14);

#[tokio::test]
async fn two_hundred_processes_never_overlap_and_leave_nothing_behind() {
    let (ttl, calm) = (Duration::from_secs(1), Duration::from_millis(500));
    // Under holds much shorter than a hand-over among so many, hardly anybody asks while somebody is inside.
    fought_out(None, 200, Duration::from_millis(20), ttl, calm).await;
}

#[tokio::test]
async fn processes_that_die_and_freeze_on_etcd_never_overlap_and_leave_nothing_behind() {
    on(Maker::Etcd).await;
}

#[tokio::test]
async fn processes_that_die_and_freeze_on_zookeeper_never_overlap_and_leave_nothing_behind() {
    on(Maker::ZooKeeper).await;
}

#[tokio::test]
#[ignore = "by name, and by `cargo xtask prove faults-postgres`: the gate has room for two such fights"]
async fn processes_that_die_and_freeze_on_postgres_never_overlap_and_leave_nothing_behind() {
    in_a(Database::Postgres).await;
}

#[tokio::test]
#[ignore = "by name, and by `cargo xtask prove faults-mysql`: the gate has room for two such fights"]
async fn processes_that_die_and_freeze_on_mysql_never_overlap_and_leave_nothing_behind() {
    in_a(Database::MariaDb).await;
}

async fn in_a(database: Database) {
    let Some(server) = there(database.start(&[], false)) else { return };
    let ttl = Duration::from_secs(1);
    let url = database.url(server.address());
    fought_out(Some(url), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    assert_eq!(database.left(&server, false).unwrap(), [""; 0], "somebody stands there for ever");
}

async fn on(maker: Maker) {
    let Some(server) = there(Elected::start(maker, 1)) else { return };
    // The shortest that a lease there can be.
    let ttl = Duration::from_secs(2);
    fought_out(Some(server.url()), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    assert_eq!(server.claims().unwrap(), [""; 0], "somebody stands there for ever");
    // A session ends by itself, as long after its client as it was to live.
    let clock = Clock::system();
    let end = clock.now().after(ENDED);
    while !server.left().unwrap().is_empty() {
        assert!(clock.now() < end, "{:?} live on", server.left().unwrap());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn fought_out(store: Option<String>, processes: u32, hold: Duration, ttl: Duration, calm: Duration) {
    let (usual, contender) = (ttl * LASTING, Path::new(env!("CARGO_BIN_EXE_contender")));
    let mut tries: u32 = 0;
    loop {
        tries += 1;
        let folder = tempfile::tempdir().unwrap();
        let plan = Fight {
            name: "fight".to_owned(),
            processes,
            // A killed holder costs a ttl: where chance strikes many, the same number of grants takes longer.
            lasting: usual * tries,
            ttl,
            hold,
            rest: if store.is_some() { ttl / 5 } else { Duration::ZERO },
            fair: false,
            disturbed: true,
            patient: false,
            // And on a slow machine each holder would be struck before the next had come, however long it went on.
            calm: (calm * (2 * tries - 1)).min(ttl * 3),
            seed: tries.into(),
        };
        let fought = fight_in(store.as_deref(), &plan, contender, folder.path()).await.unwrap();
        let report = check_history(&fought.history);
        println!("{report}; killed {}, frozen {}", fought.kills, fought.freezes);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
        // Whoever was starved himself cannot say that too little happened.
        if fought.starved > ttl / 4 && tries < 3 {
            println!("the watcher missed its time by {:?}: once more", fought.starved);
            continue;
        }
        match fought.judge(&report, &Fight { lasting: usual, calm, ..plan }) {
            Ok(()) => return,
            // On a machine with other work to do so many may not get far: that is no verdict, and no pass either.
            Err(error) if tries < 3 => println!("{error}: once more"),
            Err(error) => panic!("{error}"),
        }
    }
}
