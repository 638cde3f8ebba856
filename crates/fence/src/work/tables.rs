//! Finds work that writes a table after reading it on another connection.
//!
//! A replica may be behind, so `balance = read_from_replica() - 1` loses an update although the work holds the lock. Only the
//! text of a statement is read, so views, functions and triggers hide their tables.

use std::collections::BTreeSet;

use super::database::Dialect;
use super::tokens::{Token, Tokens};

/// Bounds the memory of work that generates the names of its tables.
const MAX_TABLES: usize = 1000;
const OWN_TABLES: [&str; 2] = ["leasehold_done", "leasehold_fence"];

/// The words that may stand between a keyword and its table, as in `UPDATE OR IGNORE orders` or `FROM ONLY orders`.
const MODIFIERS: &[&str] = &[
    "into",
    "from",
    "only",
    "lateral",
    "low_priority",
    "high_priority",
    "delayed",
    "quick",
    "ignore",
    "or",
    "abort",
    "fail",
    "replace",
    "rollback",
];
/// The words that end the list of tables after `FROM`.
const CLAUSES: &[&str] = &[
    "where",
    "group",
    "having",
    "window",
    "order",
    "limit",
    "for",
    "union",
    "intersect",
    "except",
    "returning",
];

/// A table's name in lower case and without quotes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Table {
    name: String,
    schema: Option<String>,
}

impl Table {
    /// A name without a schema may stand for that table in any schema.
    fn may_be(&self, other: &Self) -> bool {
        self.name == other.name
            && (self.schema == other.schema || self.schema.is_none() || other.schema.is_none())
    }
}

/// The tables that one piece of work has read on other connections than its own.
#[derive(Debug, Default)]
pub struct ReadsElsewhere(BTreeSet<Table>);

impl ReadsElsewhere {
    /// Notes a statement that the work sends on another connection.
    pub fn note(&mut self, sql: &str, dialect: Dialect) {
        for table in tables_read(sql, dialect) {
            if self.0.len() < MAX_TABLES && !OWN_TABLES.contains(&table.name.as_str()) {
                self.0.insert(table);
            }
        }
    }

    /// Returns the name of a table that was read elsewhere, if this statement on the work's own connection writes one.
    #[must_use]
    pub fn written_by(&self, sql: &str, dialect: Dialect) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let mut written = tables_written(sql, dialect).into_iter();
        written.find(|table| self.0.iter().any(|read| read.may_be(table))).map(|table| table.name)
    }
}

/// What the text within one pair of parentheses has been so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clause {
    /// Anything but a query, such as the arguments of `EXTRACT(year FROM paid)`.
    Other,
    /// A part of a query in which a comma precedes no table.
    Query,
    /// The tables after `FROM`.
    From,
}

/// Returns the tables after the `FROM` or `JOIN` of each query.
fn tables_read(sql: &str, dialect: Dialect) -> Vec<Table> {
    let mut tables = Vec::new();
    let mut tokens = Tokens::new(sql, dialect);
    let mut clause = Clause::Other;
    let mut enclosing = Vec::new();
    let mut previous = Token::Sign(b';');
    let mut expects_table = false;
    while let Some(token) = tokens.next() {
        match token {
            Token::Sign(b'(') => {
                enclosing.push(clause);
                // A table follows in `FROM (orders JOIN lines ..)`.
                clause = if expects_table { Clause::From } else { Clause::Other };
            }
            Token::Sign(b')') => clause = enclosing.pop().unwrap_or(Clause::Other),
            Token::Sign(b';') => clause = Clause::Other,
            _ if token.is(&["select"]) => clause = Clause::Query,
            _ if token.is(&["from"]) && clause == Clause::Query && !previous.is(&["distinct"]) => {
                clause = Clause::From;
            }
            _ if token.is(CLAUSES) && clause == Clause::From => clause = Clause::Query,
            _ => {}
        }
        let precedes_table = token.is(&["from", "join", "straight_join"]) && !previous.is(&["distinct"])
            || matches!(token, Token::Sign(b',' | b'('));
        expects_table = clause == Clause::From && precedes_table;
        if expects_table {
            tables.extend(table_at(tokens.clone()));
        }
        previous = token;
    }
    tables
}

/// Returns the table after each `INSERT`, `UPDATE`, `DELETE`, `MERGE` or `REPLACE` that begins a statement.
fn tables_written(sql: &str, dialect: Dialect) -> Vec<Table> {
    let mut tables = Vec::new();
    let mut tokens = Tokens::new(sql, dialect);
    let mut previous = Token::Sign(b';');
    while let Some(token) = tokens.next() {
        // A parenthesis precedes the writes in `WITH a AS (DELETE ..) INSERT ..`, but not the `UPDATE` of `FOR UPDATE`.
        let begins_statement = matches!(previous, Token::Sign(b';' | b'(' | b')'));
        if begins_statement && token.is(&["insert", "update", "delete", "merge", "replace"]) {
            tables.extend(table_at(tokens.clone()));
        }
        previous = token;
    }
    tables
}

/// Reads `name`, `schema.name` or `database.schema.name`, after any modifiers.
fn table_at(mut tokens: Tokens<'_>) -> Option<Table> {
    // The limit keeps a text of nothing but modifiers from taking quadratic time.
    let first = tokens.by_ref().take(4).find(|token| !token.is(MODIFIERS))?;
    if first.is(&["select", "with", "values"]) {
        return None;
    }
    let mut table = Table { name: first.name()?, schema: None };
    while tokens.next() == Some(Token::Sign(b'.')) {
        table = Table { name: tokens.next()?.name()?, schema: Some(table.name) };
    }
    Some(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(read: &str, write: &str) -> Option<String> {
        let mut reads = ReadsElsewhere::default();
        reads.note(read, Dialect::Sqlite);
        reads.written_by(write, Dialect::Sqlite)
    }

    #[test]
    fn table_is_found_in_any_part_of_a_query() {
        for read in [
            "SELECT balance FROM account WHERE id = 1",
            r#"SELECT "account"."id", "account"."balance" FROM "account" LIMIT 21"#,
            "select a.* from `shop`.`Account` a",
            "SELECT 1 FROM owner o, account a WHERE a.owner = o.id",
            "SELECT 1 FROM owner o LEFT JOIN account a ON a.owner = o.id",
            "SELECT 1 FROM (account JOIN owner USING (id))",
            "SELECT 1 FROM (SELECT id FROM owner) o, account",
            "SELECT (SELECT sum(balance) FROM ONLY account) FROM owner",
            "/* FROM owner */ WITH a AS (SELECT * FROM account) SELECT * FROM a",
            "SELECT 1 FROM owner UNION SELECT 2 FROM account",
        ] {
            assert_eq!(
                conflict(read, "UPDATE account SET balance = 1").as_deref(),
                Some("account"),
                "{read}"
            );
        }
    }

    #[test]
    fn table_is_found_in_any_kind_of_write() {
        for write in [
            r#"UPDATE "public"."account" SET balance = 1"#,
            "UPDATE OR REPLACE account SET balance = 1",
            "INSERT IGNORE INTO account (id) VALUES (1)",
            "DELETE FROM account",
            "REPLACE INTO account VALUES (1)",
            "MERGE INTO account USING owner ON true WHEN MATCHED THEN DELETE",
            "WITH a AS (UPDATE account SET balance = 1 RETURNING id) SELECT * FROM a",
            "WITH a AS (SELECT 1) UPDATE account SET balance = 1",
            "SELECT 1; UPDATE account SET balance = 1",
        ] {
            assert_eq!(conflict("SELECT * FROM account", write).as_deref(), Some("account"), "{write}");
        }
    }

    #[test]
    fn name_that_is_not_a_table_being_read_is_harmless() {
        for read in [
            "SELECT id, account FROM owner account ORDER BY id, account",
            "SELECT EXTRACT(year FROM account) FROM owner",
            "SELECT a IS DISTINCT FROM account FROM owner",
            "SELECT 1 FROM owner JOIN bank USING (id, account) WHERE note = 'FROM account'",
            "SELECT 1 FROM account.owner",
            "SELECT 1 FROM archive.account",
            "DELETE FROM account",
        ] {
            assert_eq!(conflict(read, "UPDATE shop.account SET balance = 1"), None, "{read}");
        }
    }

    #[test]
    fn statement_that_writes_another_table_or_none_is_harmless() {
        for write in [
            "SELECT * FROM account FOR UPDATE OF account",
            "INSERT INTO payment SELECT id FROM account",
            "INSERT INTO payment VALUES (1) ON DUPLICATE KEY UPDATE account = 1",
            "UPDATE payment SET note = (replace(account, 'a', 'b'))",
            "UPDATE leasehold_done SET run = run",
        ] {
            assert_eq!(conflict("SELECT * FROM account, leasehold_done", write), None, "{write}");
        }
    }
}
