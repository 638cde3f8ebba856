//! What `jobs` fetches from a server does not grow with the history.
#![cfg_attr(xtask, tier(default))]

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::spawn;
use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold::backend::AsyncLedger;
use leasehold::blocking::Leasehold;
use leasehold::{Ledger, LockName, Record, RecordKind, Result};
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind};

const JOBS: usize = 3;

/// Starts a relay, whose threads end with the process. Returns its address, and the number of bytes from the server.
fn counting_relay(server: SocketAddr) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let bytes = Arc::<AtomicUsize>::default();
    let counted = bytes.clone();
    spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(server).unwrap();
            let mut requests = client.try_clone().unwrap();
            let mut to_server = server.try_clone().unwrap();
            spawn(move || (io::copy(&mut requests, &mut to_server), to_server.shutdown(Shutdown::Both)));
            let counted = counted.clone();
            spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length @ 1..) = server.read(&mut buffer) {
                    counted.fetch_add(length, Ordering::SeqCst);
                    drop(client.write_all(&buffer[..length]));
                }
                client.shutdown(Shutdown::Both)
            });
        }
    });
    (address, bytes)
}

/// Writes the record of a run. It is large, so that records outweigh the logins.
#[derive(Clone)]
struct LargeRun(usize);

impl AsyncLedger<()> for LargeRun {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        let record = Record {
            kind: RecordKind::Run,
            name: LockName::parse(&format!("job:{}", self.0)).unwrap(),
            by: "old/1/a".to_owned(),
            text: format!(r#"{{"v":1,"outcome":"ok","overdue_ms":3600000,"note":"{}"}}"#, "x".repeat(2000)),
            age: Duration::ZERO,
        };
        Box::pin(async move { ledger.record(&record).await.map(drop) })
    }
}

fn ten_times_the_history_takes_the_same_bytes(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let direct = format!("{}?timeout=30s", fixture.direct_url());
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).connect(&direct).unwrap();
    let (relay, bytes) = counting_relay(fixture.server().address());
    let url = direct.replace(&fixture.server().address().to_string(), &relay.to_string());
    let jobs = || {
        let output = fixture.run(&["-s", &url, "--timeout", "60s", "jobs", "--json"]);
        assert_eq!(output.stdout.lines().count(), JOBS, "{output:?}");
        bytes.swap(0, Ordering::SeqCst)
    };
    for job in 0..JOBS {
        let run = fixture.run(&["run", &format!("job:{job}"), "--overdue", "1h", "--", "true"]);
        assert_eq!(run.code, Some(0), "{run:?}");
    }
    let [few, many] = [40, 360].map(|runs| {
        for run in 0..JOBS * runs {
            client.read_ledger(LargeRun(run % JOBS)).unwrap();
        }
        jobs();
        jobs()
    });
    assert!(few > JOBS * 32 * 2000 && many <= few * 5 / 4, "{few} bytes, and then {many}");
}

#[test]
fn jobs_reads_only_the_newest_records_on_redis() {
    ten_times_the_history_takes_the_same_bytes(Kind::Redis);
}

#[test]
fn jobs_reads_only_the_newest_records_on_postgres() {
    ten_times_the_history_takes_the_same_bytes(Kind::Postgres);
}

#[test]
fn jobs_reads_only_the_newest_records_on_mariadb() {
    ten_times_the_history_takes_the_same_bytes(Kind::Mysql);
}

#[test]
fn jobs_makes_no_more_requests_for_a_crontab_as_its_history_grows_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let lines = (0..JOBS).map(|job| format!("# leasehold: job:{job}\n0 0 29 2 * true\n"));
    fixture.write("crontab", &lines.collect::<String>());
    let scheduler = fixture.spawn(&["cron", "--name", "app", "crontab"]);
    wait::until("the lines are listed", || fixture.run(&["jobs", "--json"]).stdout.lines().count() == JOBS);
    scheduler.signal("TERM");
    scheduler.wait();
    let client = Leasehold::connect(&fixture.direct_url()).unwrap();
    let requests = || {
        fixture.redis(&["CONFIG", "RESETSTAT"]);
        let jobs = fixture.run(&["jobs"]);
        assert_eq!(jobs.stdout.matches("(--name app)").count(), JOBS, "{jobs:?}");
        let stats = fixture.redis(&["INFO", "commandstats"]);
        let calls = stats.split("cmdstat_evalsha:calls=").nth(1).and_then(|rest| rest.split_once(','));
        calls.unwrap_or_else(|| panic!("{stats}")).0.parse::<usize>().unwrap()
    };
    let [few, many] = [40, 360].map(|runs| {
        for run in 0..JOBS * runs {
            client.read_ledger(LargeRun(run % JOBS)).unwrap();
        }
        requests();
        requests()
    });
    assert!(few > JOBS && many <= few, "{few} requests, and then {many}");
}
