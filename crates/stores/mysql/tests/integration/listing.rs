//! How many rows a listing reads.

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{LockName, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};

/// Returns how many rows the server has read in scans of tables and indexes.
pub(crate) fn rows_read(server: &Server) -> u64 {
    let status =
        query(server, "SHOW GLOBAL STATUS WHERE Variable_name RLIKE '^Handler_read.*(next|prev)$'").unwrap();
    status.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse::<u64>().ok()).sum()
}

async fn listing_does_not_read_unused_names(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = MySqlStore::open(&format!("{}?timeout=30s", url(&server)).parse().unwrap()).unwrap();
    granted(&store, &claim("job")).await;
    let fill = "INSERT INTO leasehold_name (name, version, last_token, used, shut_until)
                WITH RECURSIVE n (i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 299)
                SELECT CONCAT('key:', a.i, b.i), 1, 1, 1, IF(a.i = 200 AND b.i = 200, 9e15, NULL) FROM n a, n b";
    query(&server, fill).unwrap();
    let before = rows_read(&server);
    for (prefix, expected) in [("", &["job", "key:200200"][..]), ("key:", &["key:200200"]), ("job", &["job"])]
    {
        let names = store.list(prefix, None).await.unwrap();
        assert_eq!(names.iter().map(LockName::as_str).collect::<Vec<_>>(), expected);
    }
    // The count includes the rows of the status query itself.
    let read = rows_read(&server) - before;
    assert!(read < 2000, "{read} rows for 40,000 names");
}

on_both_servers!(listing_does_not_read_unused_names);
