//! Parameterized statements and result rows. Values are kept separate from the SQL text.

use std::sync::Arc;

use crate::error::{Failure, Result};

/// A statement parameter.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Value {
    /// A nullable 64-bit integer.
    Int(Option<i64>),
    /// A nullable string.
    Text(Option<String>),
    /// A byte string.
    Bytes(Vec<u8>),
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Int(Some(number))
    }
}

impl From<Option<i64>> for Value {
    fn from(number: Option<i64>) -> Self {
        Self::Int(number)
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Self {
        Self::Int(Some(number.into()))
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(Some(text.to_owned()))
    }
}

impl From<Option<&str>> for Value {
    fn from(text: Option<&str>) -> Self {
        Self::Text(text.map(str::to_owned))
    }
}

impl From<&String> for Value {
    fn from(text: &String) -> Self {
        Self::Text(Some(text.clone()))
    }
}

impl From<[u8; 16]> for Value {
    fn from(bytes: [u8; 16]) -> Self {
        Self::Bytes(bytes.to_vec())
    }
}

/// A statement with a `?` placeholder for each value.
#[derive(Debug, Clone)]
pub struct Statement {
    /// The SQL text. Every `?` in it is a placeholder.
    pub text: Arc<str>,
    /// The parameters, in order.
    pub values: Vec<Value>,
}

impl Statement {
    /// Creates a statement with the given parameters.
    #[must_use]
    pub fn new(text: &Arc<str>, values: Vec<Value>) -> Self {
        Self { text: text.clone(), values }
    }
}

impl From<&str> for Statement {
    /// Creates a statement without parameters.
    fn from(text: &str) -> Self {
        Self { text: text.into(), values: Vec::new() }
    }
}

/// One column of a result row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cell {
    /// SQL `NULL`.
    Null,
    /// An integer.
    Int(i64),
    /// A string.
    Text(String),
    /// Binary data, or a string that the database returns as bytes.
    Bytes(Vec<u8>),
}

/// A result row, read from left to right.
#[derive(Debug, Clone)]
pub struct Row(std::vec::IntoIter<Cell>);

impl Row {
    /// Creates a row from its cells.
    #[must_use]
    pub fn new(cells: Vec<Cell>) -> Self {
        Self(cells.into_iter())
    }

    fn next(&mut self) -> Result<Cell> {
        self.0.next().ok_or_else(|| Failure::invalid_data("a column is missing"))
    }

    /// Reads the next column as a nullable integer.
    ///
    /// # Errors
    ///
    /// Returns an error if the column is missing or has another type.
    pub fn maybe_int(&mut self) -> Result<Option<i64>> {
        match self.next()? {
            Cell::Null => Ok(None),
            Cell::Int(number) => Ok(Some(number)),
            _ => Err(Failure::invalid_data("a column is not an integer")),
        }
    }

    /// Reads the next column as a nullable string.
    ///
    /// # Errors
    ///
    /// Returns an error if the column is missing or is not UTF-8 text.
    pub fn maybe_text(&mut self) -> Result<Option<String>> {
        match self.next()? {
            Cell::Null => Ok(None),
            Cell::Text(text) => Ok(Some(text)),
            Cell::Bytes(bytes) => {
                String::from_utf8(bytes).map(Some).map_err(|_| Failure::invalid_data("a column is not text"))
            }
            Cell::Int(_) => Err(Failure::invalid_data("a column is not text")),
        }
    }

    /// Reads the next column as an integer.
    ///
    /// # Errors
    ///
    /// Returns an error if the column is missing, is null or has another type.
    pub fn int(&mut self) -> Result<i64> {
        self.maybe_int()?.ok_or_else(|| Failure::invalid_data("a number is missing"))
    }

    /// Reads the next column as an integer of type `T`, usually unsigned.
    ///
    /// # Errors
    ///
    /// Returns an error if the column is not an integer or is out of range for `T`.
    pub fn count<T: TryFrom<i64>>(&mut self) -> Result<T> {
        T::try_from(self.int()?).map_err(|_| Failure::invalid_data("a number is out of range"))
    }

    /// Reads the next column as a string.
    ///
    /// # Errors
    ///
    /// Returns an error if the column is missing, is null or is not UTF-8 text.
    pub fn text(&mut self) -> Result<String> {
        self.maybe_text()?.ok_or_else(|| Failure::invalid_data("a text value is missing"))
    }

    /// Reads the next column as a claim id.
    ///
    /// # Errors
    ///
    /// Returns an error unless the column holds exactly 16 bytes.
    pub fn id(&mut self) -> Result<[u8; 16]> {
        match self.next()? {
            Cell::Bytes(bytes) => {
                bytes.try_into().map_err(|_| Failure::invalid_data("a claim id is not 16 bytes long"))
            }
            _ => Err(Failure::invalid_data("a claim has no id")),
        }
    }

    /// Removes the last column, and returns it if it is a position.
    pub(crate) fn take_position(&mut self) -> Option<usize> {
        let Cell::Int(position) = self.0.next_back()? else { return None };
        usize::try_from(position).ok()
    }

    /// Reads the next column as a nullable claim id.
    pub(crate) fn maybe_id(&mut self) -> Result<Option<[u8; 16]>> {
        if self.0.as_slice().first() == Some(&Cell::Null) {
            return self.next().map(|_| None);
        }
        self.id().map(Some)
    }
}
