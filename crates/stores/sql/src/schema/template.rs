//! Statement templates for a variable number of rows.

use crate::schema::statement::{Statement, Value};

/// A template that contains `[[row_sql|separator]]`. `row_sql` is repeated once per row, joined by `separator`.
#[derive(Debug)]
pub(crate) struct Template {
    head: String,
    row_sql: String,
    separator: String,
    tail: String,
}

impl Template {
    pub(crate) fn new(text: &str) -> Self {
        let (head, rest) = text.split_once("[[").unwrap_or((text, "|]]"));
        let (row, tail) = rest.split_once("]]").unwrap_or((rest, ""));
        let (row_sql, separator) = row.split_once('|').unwrap_or((row, ""));
        Self {
            head: head.to_owned(),
            row_sql: row_sql.to_owned(),
            separator: separator.to_owned(),
            tail: tail.to_owned(),
        }
    }

    /// Builds the statement from each row's values. Returns `None` if there are no rows.
    pub(crate) fn of(&self, rows: Vec<Vec<Value>>) -> Option<Statement> {
        if rows.is_empty() {
            return None;
        }
        let Self { head, row_sql, separator, tail } = self;
        let rows_len = rows.len() * (row_sql.len() + separator.len());
        let mut text = String::with_capacity(head.len() + rows_len + tail.len());
        text.push_str(head);
        for index in 0..rows.len() {
            if index > 0 {
                text.push_str(separator);
            }
            text.push_str(row_sql);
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
    fn row_is_repeated_for_each_set_of_values() {
        let template = Template::new("a WHERE [[b = ? AND c = ?| OR ]] d");
        let rows = |count: i64| (0..count).map(|row| vec![row.into(), (-row).into()]).collect();
        let statement = template.of(rows(2)).unwrap();
        assert_eq!(&*statement.text, "a WHERE b = ? AND c = ? OR b = ? AND c = ? d");
        assert_eq!(statement.values, [0_i64, 0, 1, -1].map(Value::from));
        assert_eq!(&*template.of(rows(1)).unwrap().text, "a WHERE b = ? AND c = ? d");
        assert!(template.of(rows(0)).is_none());
    }
}
