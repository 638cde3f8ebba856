//! Twenty faults on a store of each kind: processes fight for a lock while their hosts freeze them, starve them and step
//! their clocks.
#![expect(clippy::unwrap_used, reason = "a test that fails says where")]

use std::path::Path;
use std::time::Duration;

use leasehold_conformance::{Happened, Least, Record, check_history};
use leasehold_core::Clock;
use leasehold_harness::fight::fight_from;
use leasehold_harness::hardship::{Hardship, Quarters};
use leasehold_harness::servers::there;
use leasehold_harness::site::{Kind, Site};
use leasehold_witness::fight::Fight;

const PROCESSES: u32 = 8;
/// The shortest that every store gives.
const TTL: Duration = Duration::from_secs(2);
const LEAST: Least = Least { grants: 50, contended: 10, faults: 20 };

/// Gives the history, if there was a fight.
async fn endured(kind: Kind) -> Option<Vec<Record>> {
    let site = there(Site::open(kind, PROCESSES + 4))?;
    let quarters: Vec<_> = there(Hardship::ALL.into_iter().map(Quarters::open).collect())?;
    let contender = Path::new(env!("CARGO_BIN_EXE_contender"));
    for tries in 1..=3 {
        let plan = Fight {
            name: "fight".to_owned(),
            processes: PROCESSES,
            lasting: TTL * 7 * tries,
            ttl: TTL,
            hold: Duration::from_millis(60),
            rest: TTL / 8,
            fair: false,
            disturbed: false,
            patient: true,
            calm: TTL,
            seed: tries.into(),
        };
        let folder = tempfile::tempdir().unwrap();
        let fought = fight_from(&quarters, &site.url(), &plan, contender, folder.path()).await.unwrap();
        let report = check_history(&fought.history);
        println!("{report}");
        assert!(report.violations.is_empty(), "{:?}", report.violations);
        assert_eq!(fought.orphans, 0);
        if report.judge(&LEAST).is_ok() {
            return Some(fought.history);
        }
    }
    panic!("too little happened to say anything");
}

#[tokio::test]
async fn on_sqlite_whose_tokens_go_by_the_clocks_of_its_clients() {
    let Some(history) = endured(Kind::Sqlite).await else { return };
    let now = Clock::system().wall_micros();
    let is_ahead =
        |record: &Record| matches!(record.what, Happened::Granted { token, .. } if token.get() > now);
    assert!(history.iter().any(is_ahead), "no client has seen its clock step");
}

#[tokio::test]
async fn on_redis() {
    endured(Kind::Redis).await;
}

#[tokio::test]
async fn on_etcd() {
    endured(Kind::Etcd).await;
}

#[tokio::test]
async fn on_zookeeper() {
    endured(Kind::Zookeeper).await;
}

#[tokio::test]
async fn on_postgres() {
    endured(Kind::Postgres).await;
}

#[tokio::test]
async fn on_mysql() {
    endured(Kind::Mysql).await;
}
