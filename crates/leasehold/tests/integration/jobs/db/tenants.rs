//! What the client makes of the schemas and the failures that PostgreSQL reports. `leasehold-fence` tests those on real servers.

use std::time::Duration;

use leasehold::bindings::mistakes::Mistake;
use leasehold::db::{Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold::{Code, Lease, Leasehold};

use super::super::DAY;
use crate::support::warnings::Warnings;

/// A connection whose schemas all share one table. A claim is the first, unless there is an `earlier` result.
#[derive(Default)]
struct Tenant {
    schema: &'static str,
    earlier: Option<String>,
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

    /// Returns a connection of another process, whose claim finds what this one has stored.
    fn followed_by(&self, schema: &'static str) -> Self {
        let mut params = self.sent.iter().flat_map(|statement| &statement.params);
        Self { earlier: params.find(|param| param.starts_with('{')).cloned(), ..Self::of(schema) }
    }

    fn answer(&mut self, statement: &Statement) -> Result<Reply, Failure> {
        self.sent.push(statement.clone());
        if self.has_been_idle {
            return Err(Failure::new(Some("25P03".to_owned()), 0, String::new()));
        }
        let schema = format!("{} {}", self.schema.starts_with("public"), self.schema);
        let found = self.earlier.as_ref().map(|result| format!("other 60000 {result}")).unwrap_or_default();
        let cells = match &statement.sql {
            _ if statement.kind != StatementKind::Query => return Ok(Reply::Changed(0)),
            sql if sql.starts_with("WITH") => vec!["7", &found, &schema],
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
async fn result_is_replayed_only_in_its_own_schema() {
    for (first, second, is_replayed) in [
        ("a", "a", true),
        ("a", "b", false),
        ("a", "public", false),
        ("public", "a", false),
        ("public", "public_renamed", true),
    ] {
        let db = &mut Tenant::of(first);
        pay(&client(false), "pay:1", db, |_| ()).await.unwrap();
        let repeat =
            pay(&client(false), "pay:1", &mut db.followed_by(second), |_| panic!("the work has run")).await;
        let expected = if is_replayed { Ok(()) } else { Err(Mistake::OtherTenant.code()) };
        assert_eq!(repeat.map_err(|error| error.code()), expected, "{first}, then {second}");
    }
}

#[tokio::test]
async fn result_without_a_schema_is_replayed_in_any() {
    let earlier = Some(r#"{"idempotent":1,"result":null}"#.to_owned());
    let db = &mut Tenant { earlier, ..Tenant::of("b") };
    pay(&client(false), "pay:1", db, |_| panic!("the work has run")).await.unwrap();
}

#[tokio::test]
async fn job_of_a_second_schema_fails() {
    let run = async |db: &mut Tenant| {
        let job = client(false).job("report").key("june");
        job.run_in(db, async |_, _| Ok::<_, Failure>(())).await.map(drop).map_err(|error| error.code())
    };
    let db = &mut Tenant::of("a");
    assert_eq!(Box::pin(run(db)).await, Ok(()));
    assert_eq!(Box::pin(run(&mut db.followed_by("a"))).await, Ok(()));
    assert_eq!(Box::pin(run(&mut db.followed_by("b"))).await, Err(Mistake::OtherTenant.code()));
}

#[tokio::test]
async fn schemas_may_share_a_table_with_different_keys() {
    let client = &client(true);
    for (schema, key) in [("a", "pay:1"), ("b", "pay:2"), ("c", "pay:3")] {
        pay(client, key, &mut Tenant::of(schema), |_| ()).await.unwrap();
    }
}

#[tokio::test]
async fn work_that_changes_its_schema_is_rolled_back_unless_its_key_may_name_that() {
    let client = &client(false);
    let db = &mut Tenant::of("a");
    let refused = pay(client, "bank:1", db, |db| db.schema = "b").await;
    assert_eq!(refused.unwrap_err().code(), Mistake::ChangedTenant.code());
    assert!(!db.has_committed());

    for key in ["B:pay:2", &format!("{}:b", "x".repeat(600))] {
        pay(client, key, &mut Tenant::of("a"), |db| db.schema = "b").await.unwrap();
    }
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
