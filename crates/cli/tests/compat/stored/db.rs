//! The rows of `leasehold_done` and `leasehold_fence`, and the markers that name a row. Dumps have this since 0.1.4.
//!
//! The user's database is on the store's own server if that is PostgreSQL or MariaDB, and otherwise in SQLite.

use std::convert::Infallible;
use std::time::Duration;

use leasehold::backend::MarkerKind;
use leasehold::db::{Database as _, done_table, fence_table};
use leasehold::{Code, Job, JobOutcome, JobRun, Leasehold, Skip};
use serde_json::Value;

use super::{COUNTER, Release, Store, TIMEOUT, Target, block_on};
use crate::database::UserDatabase;
use crate::fixture::Kind;
use crate::markers;

/// The second is not the name of a lock, so its row has a hash.
const KEYS: [&str; 2] = ["charge:17", "charge: 17/ä"];
const FINGERPRINT: &str = "49.90";
/// A row stores it in ASCII.
const RECEIPT: &str = "reçu '17' \u{1F9FE}";
const REPEATED: &str = "repeated";
/// The key of a call that is remembered for ever. Dumps have this since 0.1.5.
const FOREVER: &str = "db:forever";
const FORGOTTEN_FOREVER: &str = "lh:forgot:18468b9bcffef986";
const DECADES: Duration = Duration::from_secs(40 * 365 * 86_400);

fn open(store: &Store) -> UserDatabase {
    match store.target {
        Target::Plain(Kind::Postgres) => UserDatabase::on_postgres(&store.fixture),
        Target::Plain(Kind::Mysql) => UserDatabase::on_mariadb(&store.fixture),
        Target::Plain(_) | Target::Layout(_) | Target::Kubernetes | Target::MongoDb => {
            UserDatabase::in_memory()
        }
    }
}

/// Its markers are not in the dump, so only the rows say that its work is done.
async fn client_without_markers() -> Leasehold {
    Leasehold::builder().namespace("shop").connect("memory:").await.unwrap()
}

fn jobs(client: &Leasehold) -> [Job; 4] {
    [
        client.job("daily").period("daily").tz("UTC"),
        client.job("cron").period("0 * * * *").tz("UTC"),
        client.job("keyed").key("order-17"),
        // The slot of this row is a hash.
        client.job("keyed").key("commande-ä"),
    ]
}

async fn call(client: &Leasehold, database: &mut UserDatabase, key: &str, result: &str) -> String {
    let call = client.idempotent(key).fingerprint(FINGERPRINT);
    let run = call.run_in(database, async |_, _| Ok::<_, Infallible>(result.to_owned()));
    Box::pin(run).await.unwrap().unwrap()
}

async fn run(job: &Job, database: &mut UserDatabase, text: &str) -> JobOutcome<(), Infallible> {
    let work = async |run: &JobRun, _: &mut UserDatabase| {
        run.remember_text(text).unwrap();
        Ok(())
    };
    Box::pin(job.run_in(database, work)).await.unwrap()
}

async fn pass_fence(client: &Leasehold, database: &mut UserDatabase) -> Result<(), Code> {
    let lock = client.lock("fenced");
    let run = lock.run_in(TIMEOUT, database, async |_, _| Ok::<_, Infallible>(()));
    Box::pin(run).await.map(Result::unwrap).map_err(|error| error.code())
}

/// Returns the statements that create and fill the tables.
pub(super) fn record(store: &Store) -> Value {
    let mut database = open(store);
    let mut script = Vec::from([done_table, fence_table].map(|table| table(database.dialect()).to_owned()));
    database.run_script(&script.concat());
    block_on(async {
        let client = client_without_markers().await;
        pass_fence(&client, &mut database).await.unwrap();
        database.run_script(&format!("UPDATE leasehold_fence SET token = {COUNTER}"));
        for key in KEYS {
            call(&client, &mut database, key, RECEIPT).await;
        }
        for job in jobs(&client) {
            assert!(matches!(run(&job, &mut database, RECEIPT).await, JobOutcome::Ran(_)));
        }

        let client = store.async_client().await;
        for key in ["db:marked", "db:forgotten"] {
            call(&client, &mut database, key, RECEIPT).await;
        }
        let forever = client.idempotent(FOREVER).fingerprint(FINGERPRINT).remember_forever();
        let run = forever.run_in(&mut database, async |_, _| Ok::<_, Infallible>(RECEIPT.to_owned()));
        Box::pin(run).await.unwrap().unwrap();
        assert!(client.idempotent("db:forgotten").forget().await.unwrap());
        client.close().await.unwrap();
    });
    script.extend(database.save("leasehold_done", &["name", "slot", "run", "result", "expires_ms"]));
    script.extend(database.save("leasehold_fence", &["resource", "token"]));
    script.into()
}

pub(super) fn check(store: &Store, release: Release, script: &Value) {
    let mut database = open(store);
    for statement in script.as_array().unwrap() {
        database.run_script(statement.as_str().unwrap());
    }
    block_on(async {
        check_rows(&mut database).await;

        // Work with a row runs again only if `forget` has stored the row that its marker named.
        let client = store.async_client().await;
        assert_eq!(call(&client, &mut database, "db:forgotten", REPEATED).await, REPEATED);
        assert_eq!(call(&client, &mut database, "db:marked", REPEATED).await, RECEIPT);
        assert!(client.idempotent("db:marked").forget().await.unwrap());
        assert_eq!(call(&client, &mut database, "db:marked", REPEATED).await, REPEATED);
        client.close().await.unwrap();
    });
    if release >= Release::V0_1_5 {
        check_forever(store, &mut database);
    }
}

/// The call's marker lasts for a day, but the record of its `forget` must last as long as the row.
fn check_forever(store: &Store, database: &mut UserDatabase) {
    let client = store.client();
    assert!(client.idempotent(FOREVER).forget().unwrap());
    let forgotten = markers::only(&client, MarkerKind::Once, FORGOTTEN_FOREVER);
    assert!(forgotten.lasting > DECADES, "{forgotten:?}");
    block_on(async {
        // This client does not see that record.
        let client = Leasehold::connect("memory:").await.unwrap();
        assert_eq!(call(&client, database, FOREVER, REPEATED).await, RECEIPT);
    });
}

async fn check_rows(database: &mut UserDatabase) {
    let client = client_without_markers().await;
    for job in jobs(&client) {
        match run(&job, database, REPEATED).await {
            JobOutcome::Skipped(Skip::Done { remembered: Some(first), .. }) => {
                assert_eq!(first.text(), RECEIPT);
            }
            other => panic!("{job:?}: {other:?}"),
        }
    }

    let reused = client.idempotent(KEYS[0]).fingerprint("other");
    let refused = Box::pin(reused.run_in(database, async |_, _| Ok::<_, Infallible>(String::new()))).await;
    assert_eq!(refused.unwrap_err().code(), Code::FINGERPRINT);
    for key in KEYS {
        assert_eq!(call(&client, database, key, REPEATED).await, RECEIPT, "{key}");
    }

    assert_eq!(pass_fence(&client, database).await, Err(Code::STALE_TOKEN));
}
