//! A server that turns read-only under an administrator, whose writes it would still accept.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use leasehold_conformance::direct::{claim, granted, renewed, waits};
use leasehold_core::{
    ClaimKind, Ledger as _, Marker, MarkerKind, Record, RecordKind, ReleaseMode, Renewal, Store as _,
};
use leasehold_mysql::{MySql, MySqlStore};
use leasehold_sql::{Connection as _, Database as _, Statement};
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};

const CHECKSUMS: &str =
    "CHECKSUM TABLE leasehold_name, leasehold_claim, leasehold_ended, leasehold_mark, leasehold_record";

/// Returns a server and the URL of an administrator.
fn start(flavor: Flavor) -> Option<(Server, String)> {
    let server = or_skip(Mysqld::new(flavor).start())?;
    query(&server, "GRANT ALL ON *.* TO locks@'127.0.0.1'").unwrap();
    let url = format!("{}?timeout=20s", url(&server));
    Some((server, url))
}

async fn no_request_of_an_administrator_writes(flavor: Flavor) {
    let Some((server, url)) = start(flavor) else { return };
    // Each request gets a client whose connection is older than the change.
    let stores = [(); 8].map(|()| MySqlStore::open(&url.parse().unwrap()).unwrap());
    let held = claim("job");
    let token = granted(&stores[0], &held).await;
    let waiting = claim("job");
    waits(&stores[1], &waiting).await;
    for store in &stores {
        store.inspect(&held.name).await.unwrap();
    }
    query(&server, "SET GLOBAL read_only = on").unwrap();
    let before = query(&server, CHECKSUMS).unwrap();

    let marker = Marker {
        kind: MarkerKind::Once,
        name: held.name.clone(),
        key: "key".into(),
        by: "me".into(),
        text: String::new(),
        lasting: Duration::from_secs(60),
        age: Duration::ZERO,
    };
    let record = Record {
        kind: RecordKind::Run,
        name: held.name.clone(),
        by: "me".into(),
        text: String::new(),
        age: Duration::ZERO,
    };
    let fresh = std::sync::OnceLock::new();
    stores[7].claim_fresh(&[claim("fresh")], &|_, status| fresh.set(status).unwrap()).await;
    for error in [
        renewed(&stores[0], &held, token).await.unwrap_err(),
        stores[1].claim(&waiting, ClaimKind::Ordinary).await.unwrap_err(),
        stores[2].claim(&claim("other"), ClaimKind::Ordinary).await.unwrap_err(),
        stores[3].release(&held.name, held.id, ReleaseMode::Open).await.unwrap_err(),
        stores[4].mark(&marker).await.unwrap_err(),
        stores[5].record(&record).await.unwrap_err(),
        stores[6].inspect(&held.name).await.unwrap_err(),
        fresh.into_inner().unwrap().unwrap_err(),
    ] {
        assert!(error.is_retryable() && error.to_string().contains("read-only"), "{error}");
    }
    assert_eq!(query(&server, CHECKSUMS).unwrap(), before);

    query(&server, "SET GLOBAL read_only = off").unwrap();
    assert!(matches!(renewed(&stores[0], &held, token).await.unwrap(), Renewal::Kept { .. }));
}

async fn open_transaction_does_not_commit(flavor: Flavor) {
    let Some((server, url)) = start(flavor) else { return };
    query(&server, "CREATE TABLE work (done int)").unwrap();
    let mut link = MySql::from_url(&url.parse().unwrap()).unwrap().connect().await.unwrap();
    link.run(&["START TRANSACTION", "INSERT INTO work VALUES (1)"].map(Statement::from)).await.unwrap();
    query(&server, "SET GLOBAL read_only = on").unwrap();
    let failure = link.run(&["COMMIT".into()]).await.unwrap_err();
    assert!(failure.message().contains("read-only"), "{failure:?}");
    assert_eq!(query(&server, "SELECT COUNT(*) FROM work").unwrap(), "0");
}

on_both_servers!(no_request_of_an_administrator_writes, open_transaction_does_not_commit);
