//! The statements that release 0.1.4 sends in a transaction of its own. Do not change them: users' tables still have the rows
//! that they have left.
//!
//! It leaves out the limits, which concern only its own session.

use std::time::Duration;

use leasehold_core::{Code, ConfigError};
use leasehold_fence::work::{Dialect, Failure, Holder, Opened, Plan, Row, RowKey, Stop, Verdict};

use super::invariants::is_conflict;
use super::paced::Paced;
use crate::connection::{Rows, number};

const INSERT: &str = "\
INSERT INTO leasehold_done (name, slot, run, result, expires_ms) VALUES ({text}, {text}, {text}, NULL, {now} + {number})";
const READ: &str = "\
SELECT CAST(run AS {TEXT}), CAST(result AS {TEXT}), CAST(expires_ms - {now} AS {TEXT}) FROM leasehold_done \
WHERE name = {text} AND slot = {text}";
const TAKE: &str = "\
UPDATE leasehold_done SET run = {text}, result = NULL, expires_ms = {now} + {number} WHERE name = {text} AND slot = {text}";
const STORE: &str = "\
UPDATE leasehold_done SET result = {text}, expires_ms = {now} + {number} WHERE name = {text} AND slot = {text} AND run = {text}";
const FENCE: &str = "\
INSERT INTO leasehold_fence (resource, token) VALUES ({text}, {number}) \
ON CONFLICT (resource) DO UPDATE SET token = EXCLUDED.token WHERE leasehold_fence.token <= EXCLUDED.token";
const MYSQL_FENCE: &str = "\
INSERT INTO leasehold_fence (resource, token) VALUES (CONVERT(? USING utf8mb4), ?) \
ON DUPLICATE KEY UPDATE token = GREATEST(token, CAST(? AS SIGNED))";
const MYSQL_HIGHEST: &str =
    "SELECT CAST(token AS {TEXT}) FROM leasehold_fence WHERE resource = {text} FOR UPDATE";

type Outcome<T> = Result<T, Stop<Failure>>;

/// One transaction of a released client.
pub(super) struct Released<'a, 'b, 'c> {
    pub(super) plan: &'a Plan,
    pub(super) db: &'a mut Paced<'b, 'c>,
}

impl Released<'_, '_, '_> {
    pub(super) async fn open(&mut self, holder: &impl Holder) -> Outcome<Opened> {
        loop {
            let stop = match self.try_open(holder).await {
                Ok(opened) => return Ok(opened),
                Err(stop) => stop,
            };
            self.db.change("ROLLBACK").await;
            if !matches!(&stop, Stop::Driver(failure) if is_conflict(failure)) {
                return Err(stop);
            }
        }
    }

    async fn try_open(&mut self, holder: &impl Holder) -> Outcome<Opened> {
        self.db.begin().await;
        if let Some(key) = &self.plan.row
            && let Some(row) = self.claim(key, holder).await?
        {
            self.change("COMMIT", &[]).await?;
            return Ok(Opened::Done(row));
        }
        self.pass_fences().await?;
        Ok(Opened::Work)
    }

    async fn claim(&mut self, key: &RowKey, holder: &impl Holder) -> Outcome<Option<Row>> {
        let own = &self.plan.run;
        let keep = key.keep.as_millis().to_string();
        let (on_conflict, lock) = match self.db.connection.dialect() {
            Dialect::Postgres => {
                ("ON CONFLICT (name, slot) DO UPDATE SET run = EXCLUDED.run WHERE false", "")
            }
            Dialect::MySql => ("ON DUPLICATE KEY UPDATE run = run", " FOR UPDATE"),
            _ => ("ON CONFLICT DO NOTHING", ""),
        };
        self.change(&format!("{INSERT} {on_conflict}"), &[&key.name, &key.slot, own, &keep]).await?;
        let rows = self.query(&format!("{READ}{lock}"), &[&key.name, &key.slot]).await?;
        match &rows[0][..] {
            [Some(run), None, _] if run == own => return Ok(None),
            [Some(run), Some(result), Some(left)] if !left.starts_with(['-', '0']) => {
                let left = Duration::from_millis(number(Some(left)));
                let row = Row {
                    slot: key.slot.clone(),
                    run: run.clone(),
                    result: result.clone(),
                    left,
                    schema: None,
                };
                if holder.judge(&row).await.unwrap() == Verdict::Done {
                    return Ok(Some(row));
                }
            }
            _ => {}
        }
        self.change(TAKE, &[own, &keep, &key.name, &key.slot]).await.map(|_| None)
    }

    async fn pass_fences(&mut self) -> Outcome<()> {
        for fence in &self.plan.fences {
            let token = fence.token.get().to_string();
            let passes = if self.db.connection.dialect() == Dialect::MySql {
                self.change(MYSQL_FENCE, &[&fence.resource, &token, &token]).await?;
                self.query(MYSQL_HIGHEST, &[&fence.resource]).await?[0][0] == Some(token)
            } else {
                self.change(FENCE, &[&fence.resource, &token]).await? == 1
            };
            if !passes {
                return Err(refused(Code::STALE_TOKEN));
            }
        }
        Ok(())
    }

    pub(super) async fn close(&mut self, result: &str) -> Outcome<()> {
        let stored = self.store(result).await;
        self.db.change(if stored.is_ok() { "COMMIT" } else { "ROLLBACK" }).await;
        stored
    }

    async fn store(&mut self, result: &str) -> Outcome<()> {
        self.pass_fences().await?;
        let Some(key) = &self.plan.row else { return Ok(()) };
        let params = [result, &key.keep.as_millis().to_string(), &key.name, &key.slot, &self.plan.run];
        if self.change(STORE, &params).await? == 1 { Ok(()) } else { Err(refused(Code::DATABASE)) }
    }

    async fn change(&mut self, template: &str, params: &[&str]) -> Outcome<u64> {
        let sql = render(template, self.db.connection.dialect());
        self.db.try_change(&sql, &owned(params)).await.map_err(Stop::Driver)
    }

    async fn query(&mut self, template: &str, params: &[&str]) -> Outcome<Rows> {
        let sql = render(template, self.db.connection.dialect());
        self.db.try_query(&sql, &owned(params)).await.map_err(Stop::Driver)
    }
}

fn refused(code: Code) -> Stop<Failure> {
    Stop::Refused(ConfigError::new("the released client has stopped").code(code).into())
}

fn owned(params: &[&str]) -> Vec<String> {
    params.iter().map(|param| (*param).to_owned()).collect()
}

fn render(template: &str, dialect: Dialect) -> String {
    let (text, number, text_type, now) = match dialect {
        Dialect::Postgres => (
            "CAST(? AS text)",
            "CAST(CAST(? AS text) AS bigint)",
            "text",
            "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS bigint)",
        ),
        Dialect::MySql => (
            "CONVERT(? USING utf8mb4)",
            "CAST(? AS SIGNED)",
            "CHAR",
            "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000)",
        ),
        _ => {
            ("?", "CAST(? AS INTEGER)", "TEXT", "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)")
        }
    };
    let sql = template.replace("{text}", text).replace("{number}", number);
    let mut sql = sql.replace("{TEXT}", text_type).replace("{now}", now);
    if dialect == Dialect::Postgres {
        for position in 1..=sql.matches('?').count() {
            sql = sql.replacen('?', &format!("${position}"), 1);
        }
    }
    sql
}
