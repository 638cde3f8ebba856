//! What holders and observers learn about a lease.

use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::zookeeper::ZooKeeper;
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind};

#[test]
fn a_holder_stops_when_the_sqlite_files_are_deleted() {
    for deleted in
        ["rm db/locks.db db/locks.db-wal db/locks.db-shm", "rm db/locks.db-wal db/locks.db-shm", "rm -r db"]
    {
        let fixture = Fixture::sqlite();
        std::fs::create_dir(fixture.path("db")).unwrap();
        let url = format!("sqlite:{}", fixture.path("db/locks.db").display());
        // The first renewal is due long after the command's end, so only the store can report the loss.
        let job = format!("{deleted}; sleep 50 && echo finished");
        let run = fixture.run(&["-s", &url, "run", "job", "--ttl", "10m", "--", "sh", "-c", &job]);
        assert_eq!((run.code, run.stdout.as_str()), (Some(79), ""), "{deleted}: {run:?}");
    }
}

#[test]
fn a_sqlite_path_through_a_file_is_not_an_outage() {
    let fixture = Fixture::sqlite();
    fixture.write("file", "");
    let run =
        fixture.run(&["-s", "sqlite:file/db/locks.db", "run", "job", "--store-down", "skip", "--", "true"]);
    assert_eq!(run.code, Some(77), "{run:?}");
}

#[test]
fn zookeeper_shows_the_session_timeout_as_the_ttl() {
    let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
    let fixture = Fixture::with_server(Kind::Zookeeper, server);
    let hold = "touch held; until [ -e done ]; do sleep 0.05; done";
    let holder = fixture.spawn(&["run", "job", "--ttl", "20m", "--", "sh", "-c", hold]);
    wait::until("the command starts", || fixture.path("held").exists());
    let status = fixture.run(&["status", "job", "--json"]);
    fixture.write("done", "");
    assert_eq!(holder.wait().code, Some(0));
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    let entry = &status["holders"][0];
    assert_eq!(
        (entry["ttl_ms"].as_u64(), entry["left_ms"].as_u64()),
        (Some(40_000), Some(40_000)),
        "{entry}"
    );
}
