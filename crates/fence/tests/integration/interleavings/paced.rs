//! Makes a caller's statements wait for their turn.

use leasehold_fence::work::{Database, Dialect, Failure, Reply, Statement, StatementKind};

use super::turns::Seat;
use crate::connection::{Connection, Rows};

/// A connection whose statements wait for their turn.
pub(super) struct Paced<'a, 'b> {
    pub(super) connection: &'a mut Connection,
    pub(super) seat: Option<Seat<'b>>,
}

impl Paced<'_, '_> {
    pub(super) async fn wait_for_turn(&mut self, sql: &str) {
        if let Some(seat) = &self.seat {
            seat.wait_for_turn(sql).await;
        }
    }

    pub(super) async fn try_change(&mut self, sql: &str, params: &[String]) -> Result<u64, Failure> {
        self.wait_for_turn(sql).await;
        loop {
            match (self.connection.change(sql, params).await, &self.seat) {
                (Err(failure), Some(seat)) if failure.message == "database is locked" => {
                    seat.wait_for_sqlite().await
                }
                (changed, _) => return changed,
            }
        }
    }

    pub(super) async fn try_query(&mut self, sql: &str, params: &[String]) -> Result<Rows, Failure> {
        self.wait_for_turn(sql).await;
        self.connection.query(sql, params).await
    }

    /// Runs one of the user's statements.
    pub(super) async fn change(&mut self, sql: &str) {
        self.try_change(sql, &[]).await.unwrap();
    }

    pub(super) async fn begin(&mut self) {
        self.change(if self.dialect() == Dialect::Sqlite { "BEGIN IMMEDIATE" } else { "BEGIN" }).await;
    }
}

impl Database for Paced<'_, '_> {
    type Error = Failure;

    fn dialect(&self) -> Dialect {
        self.connection.dialect()
    }

    async fn execute(&mut self, statement: &Statement) -> Result<Reply, Failure> {
        let Statement { kind, sql, params, .. } = statement;
        if *kind != StatementKind::Query {
            return self.try_change(sql, params).await.map(Reply::Changed);
        }
        self.try_query(sql, params).await.map(Reply::Rows)
    }

    fn describe(error: &Failure) -> Failure {
        error.clone()
    }

    fn release(&mut self, is_clean: bool) {
        if !is_clean {
            self.connection.close();
        }
    }
}
