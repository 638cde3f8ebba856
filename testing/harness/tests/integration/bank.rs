//! Checks that fencing rejects the stale writes of workers who were frozen past their lease.

use std::time::Duration;

use leasehold_harness::servers::{mysql, or_skip, postgres};
use leasehold_harness::workloads::bank::{self, Bank};

/// Checks that balances are correct with fencing, and that the test detects a loss without it.
async fn open(store: String, data: String) {
    for fenced in [true, false] {
        let bank = Bank {
            store: store.clone(),
            data: data.clone(),
            fenced,
            workers: 16,
            ttl: Duration::from_secs(1),
            duration: Duration::ZERO,
            late: 2,
            seed: 1,
        };
        let outcome = bank::open(&bank).await.unwrap();
        println!("{outcome}");
        outcome.verify().unwrap();
    }
}

#[tokio::test]
async fn fencing_preserves_balances_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| format!("sqlite:{}", folder.path().join(name).display());
    open(file("locks.db"), file("money.db")).await;
}

#[tokio::test]
async fn fencing_preserves_balances_on_postgres() {
    let Some(server) = or_skip(postgres::Postgres::default().start()) else { return };
    open(postgres::url(&server), postgres::url(&server)).await;
}

#[tokio::test]
async fn fencing_preserves_balances_on_mariadb() {
    let Some(server) = or_skip(mysql::Mysqld::mariadb().start()) else { return };
    open(mysql::url(&server), mysql::url(&server)).await;
}
