//! Reads values from replies.

use redis::Value;

use crate::error::{Failure, Result};

/// A reader for the elements of an array response.
#[derive(Debug)]
pub(crate) struct Reply(std::vec::IntoIter<Value>);

impl Reply {
    pub(crate) fn new(value: Value) -> Result<Self> {
        match value {
            Value::Array(parts) => Ok(Self(parts.into_iter())),
            other => Err(Failure::malformed(kind_of(&other))),
        }
    }

    pub(crate) fn next(&mut self) -> Result<Value> {
        self.0.next().ok_or_else(|| Failure::malformed("too few elements"))
    }

    pub(crate) fn number(&mut self) -> Result<i64> {
        number(&self.next()?)
    }

    pub(crate) fn unsigned(&mut self) -> Result<u64> {
        u64::try_from(self.number()?).map_err(|_| Failure::malformed("a number is negative"))
    }

    pub(crate) fn text(&mut self) -> Result<String> {
        text(self.next()?)
    }

    /// Returns the remaining elements as strings.
    pub(crate) fn strings(self) -> Result<Vec<String>> {
        self.0.map(text).collect()
    }

    /// Returns the remaining elements.
    pub(crate) fn rest(self) -> std::vec::IntoIter<Value> {
        self.0
    }
}

pub(crate) fn number(value: &Value) -> Result<i64> {
    let number = match value {
        Value::Int(number) => Some(*number),
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    number.ok_or_else(|| Failure::malformed(kind_of(value)))
}

/// Converts a value to a string. Invalid UTF-8 is replaced: only third-party clients write it, and their
/// values are never written back.
pub(crate) fn text(value: Value) -> Result<String> {
    match value {
        Value::BulkString(bytes) => {
            Ok(String::from_utf8(bytes)
                .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into()))
        }
        Value::SimpleString(text) => Ok(text),
        Value::Int(number) => Ok(number.to_string()),
        other => Err(Failure::malformed(kind_of(&other))),
    }
}

/// Returns a field from the text of `INFO`.
pub(crate) fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Describes the type of a value without its contents, which may be secret.
fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Nil => "unexpected nil",
        Value::Int(_) => "unexpected integer",
        Value::BulkString(_) | Value::SimpleString(_) | Value::Okay => "unexpected string",
        Value::Array(_) => "unexpected array",
        _ => "unexpected type",
    }
}
