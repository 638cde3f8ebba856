//! Statements that take arrays, so that one of them serves all requests of a batch.
//!
//! A request consists of [parts](Part). A [`Plan`] merges the parts of a batch into few statements, and gives each part its
//! own rows back.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::sync::Arc;

use leasehold_core::store_support::retention;
use leasehold_core::store_support::row_limits::MAX_MARKERS;

use crate::error::{Failure, Result};
use crate::schema::dialect::Dialect;
use crate::schema::queries::marker_columns;
use crate::schema::statement::{Row, Statement, Value};

/// The SQL of the ledger, in PostgreSQL's syntax. Each parameter is an array with one element for each item. The last
/// column of a result is the position of its item, from 1. `{marker}` expands to the columns that are read of a marker.
#[derive(Debug, Clone, Copy)]
pub struct LedgerSql {
    /// Parameter: the name.
    pub lock_names: &'static str,
    /// Parameters: the kind and the name.
    pub list_markers: &'static str,
    /// Parameters: the kind, the name and the key.
    pub read_marker: &'static str,
    /// Parameters: the kind, the name, the key, the author, a filler and the claim's id.
    pub reserve_marker: &'static str,
    /// Parameters: the kind, the name, the key, and the text or null.
    pub remove_marker: &'static str,
    /// Parameters: the kind, the name, the key, the author, the text and the lifetime.
    pub put_marker: &'static str,
    /// It has no parameter.
    pub lock_records: &'static str,
    /// Parameters: the kind, the name, the author and the text. `{made}` expands to the
    /// [time of a record](retention::counting_time), from the columns `clock`, `previous` and `ordinal`.
    pub append_record: &'static str,
}

/// The [`LedgerSql`], expanded for one client.
#[derive(Debug)]
pub(crate) struct ArrayQueries {
    pub(crate) lock_names: Arc<str>,
    pub(crate) list_markers: Arc<ArrayQuery>,
    pub(crate) read_marker: Arc<ArrayQuery>,
    pub(crate) reserve_marker: Arc<ArrayQuery>,
    pub(crate) remove_marker: Arc<ArrayQuery>,
    pub(crate) put_marker: Arc<ArrayQuery>,
    pub(crate) lock_records: Arc<ArrayQuery>,
    pub(crate) append_record: Arc<ArrayQuery>,
}

impl ArrayQueries {
    pub(crate) fn new(sql: &LedgerSql, dialect: &Dialect, tables: &str) -> Self {
        let marker = marker_columns();
        let made = retention::counting_time("clock", "previous", "ordinal");
        let expand = |text: &str| -> Arc<str> {
            let text = text
                .replace("{marker}", &marker)
                .replace("{max_markers}", &MAX_MARKERS.to_string())
                .replace("{made}", &made)
                .replace("{anew}", dialect.upsert_marker);
            dialect.expand(&text, tables).into()
        };
        let query = |step, text| Arc::new(ArrayQuery { step, text: expand(text), first: None });
        Self {
            lock_names: expand(sql.lock_names),
            list_markers: query(Step::ListMarkers, sql.list_markers),
            read_marker: query(Step::ReadMarker, sql.read_marker),
            reserve_marker: query(Step::ReserveMarker, sql.reserve_marker),
            remove_marker: query(Step::RemoveMarker, sql.remove_marker),
            put_marker: query(Step::PutMarker, sql.put_marker),
            lock_records: query(Step::LockRecords, sql.lock_records),
            append_record: query(Step::AppendRecord, sql.append_record),
        }
    }
}

/// What an array query does, in the order in which merged queries run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    ListMarkers,
    ReadMarker,
    ReserveMarker,
    RemoveMarker,
    PutMarker,
    Release,
    /// It locks the history of all locks, so nothing that waits for a lock's rows may follow.
    LockRecords,
    AppendRecord,
}

impl Step {
    /// Returns those of an item's values that identify the row that it changes.
    fn changed_row(self, values: &[Value]) -> Option<&[Value]> {
        match self {
            Self::ReserveMarker | Self::RemoveMarker | Self::PutMarker => values.get(..3),
            Self::Release => values.get(..1),
            Self::ListMarkers | Self::ReadMarker | Self::LockRecords | Self::AppendRecord => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct ArrayQuery {
    pub(super) step: Step,
    pub(super) text: Arc<str>,
    /// A parameter that precedes the arrays.
    pub(super) first: Option<Value>,
}

impl ArrayQuery {
    pub(crate) fn item(self: &Arc<Self>, values: Vec<Value>) -> Part {
        Part::Item(self.clone(), values)
    }

    pub(super) fn statement(&self, items: impl IntoIterator<Item = impl AsRef<[Value]>>) -> Statement {
        Statement::new(&self.text, self.first.iter().cloned().chain(arrays(items)).collect())
    }
}

/// A part of a request, which has rows of its own as its result.
#[derive(Debug, Clone)]
pub(crate) enum Part {
    Statement(Statement),
    /// One element for each array of a query.
    Item(Arc<ArrayQuery>, Vec<Value>),
}

impl Part {
    pub(crate) fn values(&self) -> &[Value] {
        match self {
            Self::Statement(statement) => &statement.values,
            Self::Item(_, values) => values,
        }
    }

    pub(crate) fn is_item(&self) -> bool {
        matches!(self, Self::Item(..))
    }
}

impl From<Statement> for Part {
    fn from(statement: Statement) -> Self {
        Self::Statement(statement)
    }
}

/// The statements that carry out a sequence of parts.
///
/// Consecutive items are merged, and ordered by their [`Step`]. Changes of the same row keep their order: after
/// "put a, put b, remove a, put a", the last two get statements of their own.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// For each statement, the parts that it serves.
    served: Vec<Served>,
    parts: usize,
}

#[derive(Debug)]
enum Served {
    Statement(usize),
    Items(Vec<usize>),
}

/// The items of one statement, and the index of each among the parts.
struct Merged<'a> {
    query: &'a ArrayQuery,
    items: Vec<&'a [Value]>,
    indexes: Vec<usize>,
}

#[derive(Default)]
struct Planner<'a> {
    plan: Plan,
    statements: Vec<Statement>,
    /// The statements that further items may join.
    open: BTreeMap<Step, Merged<'a>>,
    /// The last of those statements that changes each row.
    changed: HashMap<&'a [Value], Step>,
}

impl<'a> Planner<'a> {
    fn add(&mut self, part: &'a Part) {
        let index = self.plan.parts;
        self.plan.parts += 1;
        match part {
            Part::Statement(statement) => {
                self.close();
                self.statements.push(statement.clone());
                self.plan.served.push(Served::Statement(index));
            }
            Part::Item(query, values) => {
                if let Some(row) = query.step.changed_row(values) {
                    if self.changed.get(row).is_some_and(|earlier| *earlier >= query.step) {
                        self.close();
                    }
                    self.changed.insert(row, query.step);
                }
                let empty = Merged { query, items: Vec::new(), indexes: Vec::new() };
                let merged = self.open.entry(query.step).or_insert(empty);
                merged.items.push(values);
                merged.indexes.push(index);
            }
        }
    }

    fn close(&mut self) {
        self.changed.clear();
        for Merged { query, items, indexes } in std::mem::take(&mut self.open).into_values() {
            self.statements.push(query.statement(items));
            self.plan.served.push(Served::Items(indexes));
        }
    }
}

impl Plan {
    pub(crate) fn of<'a>(parts: impl IntoIterator<Item = &'a Part>) -> (Self, Vec<Statement>) {
        let mut planner = Planner::default();
        for part in parts {
            planner.add(part);
        }
        planner.close();
        (planner.plan, planner.statements)
    }

    /// Returns the rows of each part, given those of each statement.
    pub(crate) fn split(&self, results: impl IntoIterator<Item = Vec<Row>>) -> Result<Vec<Vec<Row>>> {
        let mut of_parts = vec![Vec::new(); self.parts];
        for (served, rows) in self.served.iter().zip(results) {
            match served {
                Served::Statement(index) => of_parts[*index] = rows,
                Served::Items(indexes) => {
                    for mut row in rows {
                        let index = row.take_position().and_then(|at| indexes.get(at.checked_sub(1)?));
                        let index =
                            index.ok_or_else(|| Failure::invalid_data("a row belongs to no request"))?;
                        of_parts[*index].push(row);
                    }
                }
            }
        }
        Ok(of_parts)
    }
}

/// Encodes each column of at least one row as the text of an array.
pub(crate) fn arrays(rows: impl IntoIterator<Item = impl AsRef<[Value]>>) -> Vec<Value> {
    let mut columns = Vec::new();
    for row in rows {
        let row = row.as_ref();
        columns.resize(row.len(), String::new());
        for (text, value) in columns.iter_mut().zip(row) {
            text.push(if text.is_empty() { '{' } else { ',' });
            push_element(text, value);
        }
    }
    columns.into_iter().map(|text| Value::Text(Some(text + "}"))).collect()
}

fn push_element(text: &mut String, value: &Value) {
    match value {
        Value::Int(None) | Value::Text(None) => text.push_str("NULL"),
        Value::Int(Some(number)) => _ = write!(text, "{number}"),
        Value::Text(Some(plain)) => {
            text.push('"');
            for character in plain.chars() {
                if matches!(character, '"' | '\\') {
                    text.push('\\');
                }
                text.push(character);
            }
            text.push('"');
        }
        Value::Bytes(bytes) => {
            text.push_str(r"\\x");
            text.push_str(&hex::encode(bytes));
        }
    }
}
