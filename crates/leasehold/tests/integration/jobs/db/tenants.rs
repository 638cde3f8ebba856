//! What the client makes of the schemas and the failures that PostgreSQL reports. `leasehold-fence` tests those on real servers.

use std::time::Duration;

use leasehold::bindings::mistakes::Mistake;
use leasehold::db::{Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold::{Code, Lease, Leasehold};

use super::super::DAY;
use crate::support::warnings::Warnings;

/// A connection whose schemas all share one table, in which every claim is the first.
#[derive(Default)]
struct Tenant {
    schema: &'static str,
    has_been_idle: bool,
    sent: Vec<Statement>,
}

impl Tenant {
    fn of(schema: &'static str) -> Self {
        Self { schema, ..Self::default() }
    }

    fn has_committed(&self) -> bool {
        self.sent.iter().any(|statement| statement.sql == "COMMIT")
    }

    fn answer(&mut self, statement: &Statement) -> Result<Reply, Failure> {
        self.sent.push(statement.clone());
        if self.has_been_idle {
            return Err(Failure::new(Some("25P03".to_owned()), 0, String::new()));
        }
        let schema = format!("{}\nshop\npublic.leasehold_done", self.schema);
        let cells = match &statement.sql {
            _ if statement.kind != StatementKind::Query => return Ok(Reply::Changed(0)),
            sql if sql.starts_with("WITH") => vec!["7", "", &schema],
            sql if sql.starts_with("INSERT") => vec!["true", "in progress", self.schema, "7"],
            sql if sql.contains("txid_status") => vec!["in progress"],
            _ => return Ok(Reply::Rows(Vec::new())),
        };
        Ok(Reply::Rows(vec![cells.into_iter().map(|cell| Some(cell.to_owned())).collect()]))
    }
}

impl Database for Tenant {
    type Error = Failure;

    fn dialect(&self) -> Dialect {
        Dialect::Postgres
    }

    fn execute(&mut self, statement: &Statement) -> impl Future<Output = Result<Reply, Failure>> + Send {
        std::future::ready(self.answer(statement))
    }

    fn describe(error: &Failure) -> Failure {
        error.clone()
    }

    fn release(&mut self, _is_clean: bool) {}
}

fn client(is_strict: bool) -> Leasehold {
    Leasehold::builder().strict(is_strict).memory()
}

/// Runs a call whose work does this to its connection.
async fn pay(client: &Leasehold, key: &str, db: &mut Tenant, work: fn(&mut Tenant)) -> leasehold::Result<()> {
    let work = async |_: &Lease, db: &mut Tenant| {
        work(db);
        Ok::<_, Failure>(())
    };
    Box::pin(client.idempotent(key).run_in(db, work)).await.map(Result::unwrap)
}

#[track_caller]
fn assert_logged_once(warnings: &Warnings, mistake: Mistake) {
    let logged = warnings.take();
    assert!(matches!(&logged[..], [line] if line.contains(&mistake.code().to_string())), "{logged:?}");
}

#[tokio::test]
async fn second_schema_of_a_table_gets_one_warning() {
    let warnings = Warnings::collect();
    let client = &client(false);
    for (schema, key) in [("a", "pay:1"), ("b", "pay:2"), ("c", "pay:3")] {
        pay(client, key, &mut Tenant::of(schema), |_| ()).await.unwrap();
    }
    assert_logged_once(&warnings, Mistake::SharedDoneTable);
}

#[tokio::test]
async fn strict_client_refuses_a_second_schema_before_a_call_or_job_works() {
    let client = &client(true);
    pay(client, "pay:1", &mut Tenant::of("a"), |_| ()).await.unwrap();
    let db = &mut Tenant::of("b");
    let refused = pay(client, "pay:1", db, |_| panic!("the work has run")).await;
    assert_eq!(refused.unwrap_err().code(), Mistake::SharedDoneTable.code());
    let job = client.job("report").period("1d");
    let refused = job.run_in(db, async |_, _| Ok::<_, Failure>(())).await;
    assert_eq!(refused.unwrap_err().code(), Mistake::SharedDoneTable.code());
    assert!(!db.has_committed());
}

#[tokio::test]
async fn keys_that_name_their_tenant_or_may_do_so_are_accepted() {
    let client = &client(true);
    pay(client, "pay:1", &mut Tenant::of("a"), |_| ()).await.unwrap();
    pay(client, "b:pay:1", &mut Tenant::of("b"), |_| ()).await.unwrap();
    pay(client, &format!("{}:b", "x".repeat(600)), &mut Tenant::of("b"), |_| ()).await.unwrap();
    pay(client, "b:pay:2", &mut Tenant::of("a"), |db| db.schema = "b").await.unwrap();
}

#[tokio::test]
async fn key_with_a_uuid_is_refused_only_if_another_schema_has_used_it() {
    let client = &client(true);
    let first = "pay:3f2b8c1e-7a4d-4e9b-b1c6-5d0e9f8a7b62";
    let second = "pay:9c41d7a0-52e3-4f68-8b2d-e6a1c0f4d973";
    pay(client, first, &mut Tenant::of("a"), |_| ()).await.unwrap();
    pay(client, "cleanup", &mut Tenant::of("public"), |_| ()).await.unwrap();
    pay(client, second, &mut Tenant::of("b"), |_| ()).await.unwrap();
    pay(client, first, &mut Tenant::of("a"), |_| ()).await.unwrap();
    let refused = pay(client, first, &mut Tenant::of("b"), |_| panic!("the work has run")).await;
    assert_eq!(refused.unwrap_err().code(), Mistake::SharedDoneTable.code());
}

#[tokio::test]
async fn work_that_changes_its_schema_is_warned_of_or_rolled_back() {
    let warnings = Warnings::collect();
    pay(&client(false), "pay:1", &mut Tenant::of("a"), |db| db.schema = "b").await.unwrap();
    assert_logged_once(&warnings, Mistake::ChangedTenant);

    let db = &mut Tenant::of("a");
    let refused = pay(&client(true), "pay:1", db, |db| db.schema = "b").await;
    assert_eq!(refused.unwrap_err().code(), Mistake::ChangedTenant.code());
    assert!(!db.has_committed());
}

#[tokio::test]
async fn idle_limit_is_logged_as_well_as_returned() {
    let warnings = Warnings::collect();
    let ended = pay(&client(true), "pay:1", &mut Tenant::of("a"), |db| db.has_been_idle = true).await;
    assert_eq!(ended.unwrap_err().code(), Code::DATABASE);
    assert_logged_once(&warnings, Mistake::IdleLimit);
}

#[tokio::test]
async fn joined_lock_does_not_shorten_the_idle_limit_of_the_work_around_it() {
    let client = &client(true);
    let db = &mut Tenant::of("a");
    let inner = async |_: &Lease, db: &mut Tenant| {
        client.lock("inner").run_in(DAY, db, async |_, _| Ok::<_, Failure>(())).await.unwrap()
    };
    let outer = client.lock("outer").ttl(Duration::from_secs(600));
    Box::pin(outer.run_in(DAY, db, inner)).await.unwrap().unwrap();
    let upserts = db.sent.iter().filter(|statement| statement.sql.starts_with("WITH"));
    let limits: Vec<u64> = upserts.map(|upsert| upsert.params[1].parse().unwrap()).collect();
    assert!(matches!(limits[..], [600_000, inner] if inner >= 600_000), "{limits:?}");
}
