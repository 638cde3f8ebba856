//! Work that commits exactly once, with its data in SQLite.

mod call_limits;
mod defaults;
mod job_rows;
mod nested;
mod rows;
mod strict;
mod tenants;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::db::{self, Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold::{Code, Error, Job, JobRun, Lease, Leasehold, Ledger as _, MarkerKind, StopHandle, bindings};
use rusqlite::{Connection, params_from_iter};

use super::schedule::Fleet;
use super::{DAY, MINUTE, World, label, name, succeed};

pub(crate) struct Shop {
    connection: Connection,
    /// Makes the next commit fail after it has taken effect, as if its reply were lost.
    loses_commit_reply: bool,
    /// The SQL that Leasehold has sent.
    statements: Vec<String>,
    /// Whether Leasehold has used it since its last release.
    is_borrowed: Arc<Mutex<bool>>,
}

impl Shop {
    fn new() -> Self {
        Self::with_tables(Connection::open_in_memory().unwrap())
    }

    fn with_tables(connection: Connection) -> Self {
        for table in
            [db::done_table(Dialect::Sqlite), db::fence_table(Dialect::Sqlite), "CREATE TABLE payment (id)"]
        {
            connection.execute_batch(table).unwrap();
        }
        Self::on(connection)
    }

    fn on(connection: Connection) -> Self {
        Self { connection, loses_commit_reply: false, statements: Vec::new(), is_borrowed: Arc::default() }
    }

    pub(crate) fn book(&self) -> rusqlite::Result<i64> {
        self.connection.execute("INSERT INTO payment VALUES (NULL)", [])?;
        Ok(self.connection.last_insert_rowid())
    }

    fn payments(&self) -> i64 {
        self.connection.query_row("SELECT count(*) FROM payment", [], |row| row.get(0)).unwrap()
    }

    fn run(&mut self, statement: &Statement) -> rusqlite::Result<Reply> {
        self.statements.push(statement.sql.clone());
        *self.is_borrowed.lock().unwrap() = true;
        let mut prepared = self.connection.prepare(&statement.sql)?;
        let params = params_from_iter(&statement.params);
        if statement.kind == StatementKind::Query {
            let columns = prepared.column_count();
            let rows =
                prepared.query_map(params, |row| (0..columns).map(|column| row.get(column)).collect())?;
            return rows.collect::<Result<_, _>>().map(Reply::Rows);
        }
        let count = prepared.execute(params)?;
        if statement.kind == StatementKind::Commit && std::mem::take(&mut self.loses_commit_reply) {
            return Err(rusqlite::Error::InvalidQuery);
        }
        Ok(Reply::Changed(count as u64))
    }
}

impl Database for Shop {
    type Error = rusqlite::Error;

    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn execute(&mut self, statement: &Statement) -> impl Future<Output = rusqlite::Result<Reply>> + Send {
        std::future::ready(self.run(statement))
    }

    fn describe(error: &rusqlite::Error) -> Failure {
        Failure::new(None, 0, error.to_string())
    }

    fn release(&mut self, is_clean: bool) {
        *self.is_borrowed.lock().unwrap() = false;
        if !self.connection.is_autocommit() {
            assert!(!is_clean, "a connection with an open transaction counts as clean");
            self.connection.execute_batch("ROLLBACK").unwrap();
        }
    }
}

async fn run(job: &Job, shop: &mut Shop) -> &'static str {
    label(&job.run_in(shop, async |_, shop| shop.book()).await.unwrap())
}

async fn lose_markers(world: &World, of: &str) {
    for marker in world.store.markers(MarkerKind::Once, &name(of)).await.unwrap() {
        world.store.unmark(marker.kind, &marker.name, &marker.key).await.unwrap();
    }
}

async fn break_lease(client: &Leasehold, lease: &Lease) {
    client.break_lease_now(lease.name().as_str(), lease.token()).await.unwrap();
    bindings::leases::renew(std::slice::from_ref(lease)).await.unwrap_err();
}

#[tokio::test]
async fn row_settles_a_commit_whose_reply_was_lost_and_restores_the_marker() {
    let world = World::new();
    let mut shop = Shop::new();
    let charge = world.client.idempotent("charge:é").fingerprint("49.90");
    let work = async |_: &Lease, shop: &mut Shop| shop.book().map(|id| format!("reçu 😀 {id}"));
    shop.loses_commit_reply = true;
    charge.run_in(&mut shop, work).await.unwrap().unwrap_err();

    let other = charge.clone().fingerprint("99.00").run_in(&mut shop, work).await;
    assert_eq!(other.unwrap_err().code(), Code::FINGERPRINT);
    assert_eq!(charge.run_in(&mut shop, work).await.unwrap().unwrap(), "reçu 😀 1");
    let without_db = charge.run(async |_| Ok::<_, ()>(String::new())).await;
    assert_eq!(without_db.unwrap().unwrap(), "reçu 😀 1");
    assert_eq!(shop.payments(), 1);
}

#[tokio::test]
async fn failed_work_is_rolled_back_and_runs_again() {
    let world = World::new();
    let mut shop = Shop::new();
    let charge = world.client.idempotent("charge:1");
    let fail =
        async |_: &Lease, shop: &mut Shop| shop.book().and(Err::<i64, _>(rusqlite::Error::InvalidQuery));
    charge.run_in(&mut shop, fail).await.unwrap().unwrap_err();
    assert_eq!(shop.payments(), 0);
    assert_eq!(charge.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap().unwrap(), 1);
    assert_eq!(succeed(&world.client.job("charge:1").key("done")).await, "done");
}

#[tokio::test]
async fn job_is_recovered_from_its_row_and_each_forget_allows_one_more_run() {
    let world = World::new();
    let mut shop = Shop::new();
    let report = world.client.job("report").period("daily");
    assert_eq!(run(&report, &mut shop).await, "ran");
    for payments in [1, 2] {
        lose_markers(&world, "report").await;
        assert_eq!(run(&report, &mut shop).await, "done");
        assert_eq!(shop.payments(), payments);
        assert!(report.forget().await.unwrap());
        assert_eq!(run(&report, &mut shop).await, "ran");
    }
    assert_eq!(world.outcomes("report").await[1], "ok recovered: an earlier run had committed the work");
    world.clock.advance(DAY);
    assert_eq!(run(&report, &mut shop).await, "ran");
    assert_eq!(shop.payments(), 4);
}

#[tokio::test]
async fn rerun_commits_once_beside_the_row_of_its_firing() {
    let fleet = Fleet::new().await;
    let mut shop = Shop::new();
    let job = fleet.hourly("a").retries(1);
    let work = async |_: &JobRun, shop: &mut Shop| {
        let id = shop.book()?;
        // The retry that follows must find the row of the rerun.
        shop.loses_commit_reply = id == 2;
        Ok::<_, rusqlite::Error>(id)
    };
    let operator = async {
        fleet.sim.sleep(35 * MINUTE).await;
        for _ in 0..2 {
            assert_eq!(fleet.trigger(None, true).await, "ok");
        }
        assert!(job.forget().await.unwrap());
        fleet.sim.sleep(2 * MINUTE).await;
    };
    let both = async {
        tokio::select! {
            biased;
            () = operator => {}
            ended = job.schedule_in(&mut shop, work) => panic!("{ended:?}"),
        }
    };
    fleet.sim.until(Box::pin(both)).await;
    assert_eq!(shop.payments(), 4);
}

#[tokio::test]
async fn two_periods_that_begin_together_have_a_row_each() {
    let world = World::new();
    let mut shop = Shop::new();
    let jobs = ["15m", "30m"].map(|period| world.client.job("poll").period(period));
    for expected in ["ran", "done"] {
        for job in &jobs {
            assert_eq!(run(job, &mut shop).await, expected);
        }
        lose_markers(&world, "poll").await;
    }
    assert_eq!(shop.payments(), 2);
}

#[tokio::test]
async fn lost_lease_rolls_back_a_lock_and_a_job_but_not_a_call() {
    let world = World::new();
    let mut shop = Shop::new();
    let lose = async |lease: &Lease, shop: &mut Shop| {
        let id = shop.book();
        break_lease(&world.other_client(), lease).await;
        id
    };
    let locked = world.client.lock("account:1").run_in(DAY, &mut shop, lose).await;
    assert!(matches!(locked, Err(Error::Lost(_))), "{locked:?}");
    let job = world.client.job("report").period("daily");
    let ran =
        job.run_in(&mut shop, async |run: &JobRun, shop: &mut Shop| lose(run.lease(), shop).await).await;
    assert!(matches!(ran, Err(Error::Lost(_))), "{ran:?}");
    assert_eq!(shop.payments(), 0);
    world.client.idempotent("charge:1").run_in(&mut shop, lose).await.unwrap().unwrap();
    assert_eq!(shop.payments(), 1);
}

#[tokio::test]
async fn multi_lock_checks_the_fence_of_each_name() {
    let world = World::new();
    let mut shop = Shop::new();
    shop.connection.execute_batch("INSERT INTO leasehold_fence VALUES ('b', 9007199254740991)").unwrap();
    let both = world.client.lock_all(["a", "b"]).run_in(DAY, &mut shop, async |_, shop| shop.book()).await;
    assert_eq!(both.unwrap_err().code(), Code::STALE_TOKEN);
    assert_eq!(shop.payments(), 0);
}

#[tokio::test]
async fn fence_has_the_name_with_the_namespace() {
    let client = Leasehold::builder().namespace("shop").connect("memory:").await.unwrap();
    let mut shop = Shop::new();
    shop.connection.execute_batch("INSERT INTO leasehold_fence VALUES ('shop:a', 9007199254740991)").unwrap();
    let of_lock = client.lock("a").run_in(DAY, &mut shop, async |_, shop| shop.book()).await;
    assert_eq!(of_lock.unwrap_err().code(), Code::STALE_TOKEN);
    let of_job = client.job("a").run_in(&mut shop, async |_, shop| shop.book()).await;
    assert_eq!(of_job.unwrap_err().code(), Code::STALE_TOKEN);
    assert_eq!(shop.payments(), 0);
}

#[tokio::test]
async fn fence_of_another_namespace_stops_nothing() {
    let client = Leasehold::builder().namespace("shop").connect("memory:").await.unwrap();
    let mut shop = Shop::new();
    let others = "INSERT INTO leasehold_fence VALUES ('a', 9007199254740991), ('bank:a', 9007199254740991)";
    shop.connection.execute_batch(others).unwrap();
    client.lock("a").run_in(DAY, &mut shop, async |_, shop| shop.book()).await.unwrap().unwrap();
    assert_eq!(shop.payments(), 1);
}

#[tokio::test]
async fn job_checks_the_fence_of_each_configured_lock() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[[lock]]\nmatch = 'b'\nalso = ['a']").unwrap();
    let variables = [("LEASEHOLD_CONFIG", file.path().to_str().unwrap()), ("LEASEHOLD_STORE", "memory:")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let builder = bindings::with_variables(Leasehold::builder(), variables.into());
    let client = bindings::connect_configured(builder, None, None).await.unwrap();
    let mut shop = Shop::new();
    shop.connection.execute_batch("INSERT INTO leasehold_fence VALUES ('a', 9007199254740991)").unwrap();
    let outcome = client.job("b").run_in(&mut shop, async |_, shop| shop.book()).await;
    assert_eq!(outcome.unwrap_err().code(), Code::STALE_TOKEN);
    assert_eq!(shop.payments(), 0);
}

#[tokio::test]
async fn mistakes_name_their_fix_before_any_work() {
    let world = World::new();
    let mut shop = Shop::new();
    let shared = world.client.rwlock("a").read().run_in(DAY, &mut shop, async |_, shop| shop.book()).await;
    assert!(shared.unwrap_err().to_string().contains("exclusive lock"));
    let early = world.client.job("report").period("daily").after("start".parse().unwrap());
    assert!(
        early
            .run_in(&mut shop, async |_, shop| shop.book())
            .await
            .unwrap_err()
            .to_string()
            .contains("after=start")
    );
    assert_eq!(super::succeed(&early).await, "ran", "the refusal has left a marker");

    shop.connection.execute_batch("DROP TABLE leasehold_done").unwrap();
    let charge = world.client.idempotent("charge:1");
    let missing = charge.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap_err();
    assert!(missing.to_string().contains("leasehold init --print done.sql"), "{missing}");
    assert_eq!(shop.payments(), 0);
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn file_of_a_lock_store_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("locks.db");
    let client = Leasehold::connect(&format!("sqlite:{}", file.display())).await.unwrap();
    let mut shop = Shop::on(Connection::open(&file).unwrap());
    let refused = client.idempotent("charge:1").run_in(&mut shop, async |_, shop| shop.book()).await;
    assert!(refused.unwrap_err().to_string().contains("the lock store's own file"));
}

#[tokio::test]
async fn schedule_commits_each_firing() {
    let sim = leasehold::sim::Sim::new();
    let mut shop = Shop::new();
    let stop = StopHandle::new();
    let work = async |_: &JobRun, shop: &mut Shop| {
        if shop.book()? == 3 {
            stop.stop();
        }
        Ok::<_, rusqlite::Error>(())
    };
    let poll = sim.client().job("poll").period("10s").ttl(Duration::from_secs(30)).stopped_by(&stop);
    sim.until(poll.schedule_in(&mut shop, work)).await.unwrap();
    assert_eq!(shop.payments(), 3);
}

#[tokio::test]
async fn sweep_deletes_only_expired_rows() {
    let mut shop = Shop::new();
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2500) \
                INSERT INTO leasehold_done SELECT 'old:' || i, 'done', 'run', '{}', 1 FROM n";
    shop.connection.execute_batch(rows).unwrap();
    Leasehold::memory()
        .idempotent("new")
        .run_in(&mut shop, async |_, shop| shop.book())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(db::sweep(&mut shop).await.unwrap().unwrap(), 2500);
    assert_eq!(shop.statements.iter().filter(|sql| sql.starts_with("DELETE")).count(), 4);
    assert_eq!(db::sweep(&mut shop).await.unwrap().unwrap(), 0);
}
