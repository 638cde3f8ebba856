//! Builds a multi-statement query. Strings are hex-encoded to prevent SQL injection.

use std::fmt::Write;

use leasehold_sql::{Statement, Value};

/// Joins the statements with `;` and inlines their parameters.
pub(crate) fn encode_batch(batch: &[&Statement]) -> String {
    let mut text = String::with_capacity(batch.iter().map(|statement| statement.text.len() + 64).sum());
    for (index, Statement { text: sql, values }) in batch.iter().enumerate() {
        if index > 0 {
            text.push(';');
        }
        let mut values = values.iter();
        for (index, part) in sql.split('?').enumerate() {
            if index > 0 {
                value(&mut text, values.next().unwrap_or(&Value::Int(None)));
            }
            text.push_str(part);
        }
    }
    text
}

/// Appends a value as a number or a hex literal. Neither depends on how `sql_mode` treats quotes and
/// backslashes.
fn value(text: &mut String, value: &Value) {
    match value {
        Value::Int(None) | Value::Text(None) => text.push_str("NULL"),
        Value::Int(Some(number)) => {
            let _ = write!(text, "{number}");
        }
        Value::Text(Some(plain)) => {
            text.push_str("_utf8mb4 ");
            push_hex(text, plain.as_bytes());
        }
        Value::Bytes(bytes) => push_hex(text, bytes),
    }
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    text.push_str("X'");
    text.push_str(&hex::encode(bytes));
    text.push('\'');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_inlined_as_numbers_and_hex() {
        let values = vec!["it's; \\?".into(), (-5_i64).into(), Value::Text(None), Value::Bytes(vec![0, 255])];
        let batch = [Statement::new(&"a ?, ?, ?, ? b".into(), values), Statement::from("c")];
        assert_eq!(encode_batch(&batch.each_ref()), "a _utf8mb4 X'697427733b205c3f', -5, NULL, X'00ff' b;c");
    }
}
