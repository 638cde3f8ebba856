//! Fills a store with what months of locks on `order:N` leave behind.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leasehold::{Leasehold, LockName, Marker, MarkerKind, Record, RecordKind};

use crate::BoxError;
use crate::servers::database::Database;
use crate::servers::standalone::Standalone;
use crate::servers::{mysql, postgres, redis};

/// The names that are written directly, as `old:1` and so on. In SQL each has a counter, of which one in 25 is over a
/// day old. In SQLite and Redis, which have none, each has a marker.
///
/// etcd and ZooKeeper get none. A million markers with their leases would not fit etcd's default quota, nor their list
/// into ZooKeeper's default packet.
pub const BULK_NAMES: u64 = 1_000_000;
/// The names that have a marker and a record, as `done:0` and so on. The markers of the odd ones have expired.
pub const JOB_NAMES: u64 = 10_000;

const SHORT: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(30 * 24 * 3600);

/// Ages a new store.
///
/// # Errors
///
/// Fails if the store refuses a write.
pub async fn age(store: &Standalone) -> Result<(), BoxError> {
    write_jobs(store, JOB_NAMES).await?;
    write_bulk(store)
}

/// Writes only this many [names with a marker and a record](JOB_NAMES).
///
/// # Errors
///
/// Fails if the store refuses a write.
pub async fn write_jobs(store: &Standalone, count: u64) -> Result<(), BoxError> {
    let client = Leasehold::builder().timeout(Duration::from_secs(60)).connect(&store.url()).await?;
    let jobs = stream::iter(0..count).map(|number| write_job(&client, number));
    jobs.buffer_unordered(32).try_collect::<()>().await?;
    tokio::time::sleep(SHORT).await;
    Ok(client.close().await?)
}

async fn write_job(client: &Leasehold, number: u64) -> Result<(), BoxError> {
    let name = LockName::parse(&format!("done:{number}"))?;
    let by = "old/1/a".to_owned();
    let age = Duration::ZERO;
    let text = r#"{"outcome":"ok"}"#.to_owned();
    let lasting = if number % 2 == 1 { SHORT } else { LONG };
    let record = Record { kind: RecordKind::Run, name: name.clone(), by: by.clone(), text, age };
    let marker = Marker {
        kind: MarkerKind::Once,
        name,
        key: "done".to_owned(),
        by,
        text: String::new(),
        lasting,
        age,
    };
    Ok(client.with_ledger(Write(marker, record)).await?)
}

struct Write(Marker, Record);

impl leasehold::AsyncLedger<()> for Write {
    fn run(
        self,
        ledger: &dyn leasehold::Ledger,
    ) -> futures_util::future::BoxFuture<'_, leasehold::Result<()>> {
        Box::pin(async move {
            ledger.mark(&self.0).await?;
            ledger.record(&self.1).await.map(drop)
        })
    }
}

fn write_bulk(store: &Standalone) -> Result<(), BoxError> {
    let now = leasehold::Clock::system().wall_micros();
    let counters = |name: &str, numbers: &str| {
        let used = format!("{now} - CASE WHEN n % 25 = 0 THEN 90000000000 ELSE n END");
        format!(
            "INSERT INTO leasehold_name (name, version, last_token, used) SELECT {name}, 1, {used}, {used} FROM {numbers}"
        )
    };
    match store {
        Standalone::Database(Database::Postgres, server) => {
            postgres::query(server, &counters("'old:' || n", &format!("generate_series(1, {BULK_NAMES}) n")))?;
            // A table that grew over months has had these from the server.
            postgres::query(server, "VACUUM ANALYZE")?;
            postgres::query(server, "CHECKPOINT")?;
        }
        Standalone::Database(Database::MariaDb | Database::MySql, server) => {
            let thousand = "(SELECT id FROM leasehold_record ORDER BY id LIMIT 1000)";
            let numbers = format!("(SELECT row_number() OVER () AS n FROM {thousand} a, {thousand} b) numbers");
            mysql::query(server, &counters("concat('old:', n)", &numbers))?;
        }
        Standalone::File(path, _) => rusqlite::Connection::open(path)?.execute_batch(&format!(
            "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {BULK_NAMES})
             INSERT INTO mark SELECT kind, 'old:' || n, key, made_by, text, made, made_wall, iif(n % 25, until, 0),
                                     until_wall, lasting
             FROM numbers, (SELECT * FROM mark WHERE name = 'done:0' LIMIT 1)"
        ))?,
        Standalone::Redis(server) => {
            let copy = "local marker = redis.call('HGET', 'lh:{lock:done:0}:m:once', 'done')
                        for n = ARGV[1] + 1, ARGV[1] + 50000 do
                          local key = 'lh:{lock:old:' .. n .. '}:m:once'
                          redis.call('HSET', key, 'done', marker) redis.call('EXPIRE', key, 2592000)
                        end return 1";
            for first in (0..BULK_NAMES).step_by(50_000) {
                let reply = redis::query(server, &["EVAL", copy, "0", &first.to_string()])?;
                reply.starts_with(":1").then_some(()).ok_or(reply)?;
            }
        }
        Standalone::Consensus(_) | Standalone::Kubernetes(_) | Standalone::MongoDb(_) => {}
    }
    Ok(())
}
