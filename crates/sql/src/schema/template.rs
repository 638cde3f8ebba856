//! Statement templates for a variable number of rows.

use crate::schema::statement::{Statement, Value};

/// A template that contains `[[each|between]]`. `each` is repeated once per row, separated by `between`.
#[derive(Debug)]
pub(crate) struct Many {
    head: String,
    each: String,
    between: String,
    tail: String,
}

impl Many {
    pub(crate) fn new(text: &str) -> Self {
        let (head, rest) = text.split_once("[[").unwrap_or((text, "|]]"));
        let (row, tail) = rest.split_once("]]").unwrap_or((rest, ""));
        let (each, between) = row.split_once('|').unwrap_or((row, ""));
        let [head, each, between, tail] = [head, each, between, tail].map(str::to_owned);
        Self { head, each, between, tail }
    }

    /// Builds the statement from each row's values. Returns `None` if there are no rows.
    pub(crate) fn of(&self, rows: Vec<Vec<Value>>) -> Option<Statement> {
        if rows.is_empty() {
            return None;
        }
        let Self { head, each, between, tail } = self;
        let more = rows.len() * (each.len() + between.len());
        let mut text = String::with_capacity(head.len() + more + tail.len());
        text.push_str(head);
        for index in 0..rows.len() {
            if index > 0 {
                text.push_str(between);
            }
            text.push_str(each);
        }
        text.push_str(tail);
        Some(Statement { text: text.into(), values: rows.into_iter().flatten().collect() })
    }

    /// Like `of`, with one value per row.
    pub(crate) fn of_each(&self, values: impl IntoIterator<Item = Value>) -> Option<Statement> {
        self.of(values.into_iter().map(|value| vec![value]).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_stands_there_once_for_each() {
        let many = Many::new("a WHERE [[b = ? AND c = ?| OR ]] d");
        let rows = |count: i64| (0..count).map(|row| vec![row.into(), (-row).into()]).collect();
        let said = many.of(rows(2)).unwrap();
        assert_eq!(&*said.text, "a WHERE b = ? AND c = ? OR b = ? AND c = ? d");
        assert_eq!(said.values, [0_i64, 0, 1, -1].map(Value::from));
        assert_eq!(&*many.of(rows(1)).unwrap().text, "a WHERE b = ? AND c = ? d");
        assert!(many.of(rows(0)).is_none());
    }
}
