//! Builds the parts of requests to the ledger: items of array statements if the database has those, or else statements.

use leasehold_core::store_support::row_limits::{MAX_MARKER_BYTES, MAX_RECORD_BYTES};
use leasehold_core::{ClaimId, LockName, Marker, MarkerKind, Record, Removal};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::{Failure, Result};
use crate::schema::arrays::{ArrayQueries, Part};
use crate::schema::queries::Queries;
use crate::schema::rows::micros;
use crate::schema::statement::{Statement, Value};

/// A request that is being built. A method that returns an index says which part has its result.
pub(super) struct Parts<'a> {
    queries: &'a Queries,
    arrays: Option<&'a ArrayQueries>,
    pub(super) all: Vec<Part>,
}

impl<'a> Parts<'a> {
    pub(super) fn new<D: Database>(client: &'a Client<D>) -> Self {
        Self { queries: &client.queries, arrays: client.arrays.as_ref(), all: Vec::new() }
    }

    pub(super) fn push(&mut self, part: impl Into<Part>) -> usize {
        self.all.push(part.into());
        self.all.len() - 1
    }

    /// Adds at least one statement. The result is that of the last.
    pub(super) fn push_all(&mut self, statements: Vec<Statement>) -> usize {
        self.all.extend(statements.into_iter().map(Part::from));
        self.all.len() - 1
    }

    pub(super) fn list_markers(&mut self, kind: MarkerKind, name: &LockName) -> usize {
        let values = vec![kind.as_str().into(), name.as_str().into()];
        match self.arrays {
            Some(arrays) => self.push(arrays.list_markers.item(values)),
            None => self.push(Statement::new(&self.queries.list_markers, values)),
        }
    }

    pub(super) fn read_marker(&mut self, kind: MarkerKind, name: &LockName, key: &str) -> usize {
        let id = marker_id(kind, name, key);
        match self.arrays {
            Some(arrays) => self.push(arrays.read_marker.item(id)),
            None => self.push(Statement::new(&self.queries.read_marker, id)),
        }
    }

    /// Creates a marker. The result is the one that was there.
    pub(super) fn put_marker(&mut self, marker: &Marker) -> Result<usize> {
        if self.arrays.is_some() {
            return self.insert_marker(marker);
        }
        let id = marker_id(marker.kind, &marker.name, &marker.key);
        self.push(Statement::new(&self.queries.delete_expired_marker, id.clone()));
        let existing = self.push(Statement::new(&self.queries.lock_marker, id));
        self.insert_marker(marker)?;
        Ok(existing)
    }

    /// Creates a marker that has no row.
    pub(super) fn insert_marker(&mut self, marker: &Marker) -> Result<usize> {
        let Marker { kind, name, key, by, text, lasting, age: _ } = marker;
        Failure::check_limit(text.len(), MAX_MARKER_BYTES, "bytes in a marker")?;
        let mut values = marker_id(*kind, name, key);
        values.extend([by.into(), text.into(), micros(*lasting)]);
        if let Some(arrays) = self.arrays {
            return Ok(self.push(arrays.put_marker.item(values)));
        }
        values.extend(marker_id(*kind, name, key));
        Ok(self.push(Statement::new(&self.queries.put_marker, values)))
    }

    /// Keeps the room for a marker, if the claim `id` holds its lock. An expired row does that, until the marker replaces it
    /// or a sweep removes it.
    pub(super) fn reserve_marker(&mut self, marker: &Marker, id: ClaimId) {
        let Marker { kind, name, key, by, text, .. } = marker;
        let filler = Value::Text(Some("-".repeat(text.len())));
        if let Some(arrays) = self.arrays {
            let mut values = marker_id(*kind, name, key);
            values.extend([by.into(), filler, id.to_bytes().into()]);
            self.push(arrays.reserve_marker.item(values));
            return;
        }
        let mut values = vec![kind.as_str().into(), key.into(), by.into(), filler];
        values.extend([name.as_str().into(), id.to_bytes().into()]);
        values.extend(marker_id(*kind, name, key));
        self.push(Statement::new(&self.queries.reserve_marker, values));
    }

    pub(super) fn remove_marker(&mut self, Removal { kind, name, key, text, .. }: &Removal) {
        let mut values = marker_id(*kind, name, key);
        if let Some(arrays) = self.arrays {
            values.push(text.as_deref().into());
            self.push(arrays.remove_marker.item(values));
        } else if let Some(text) = text {
            values.push(text.into());
            self.push(Statement::new(&self.queries.delete_marker_with_text, values));
        } else {
            self.push(Statement::new(&self.queries.delete_marker, values));
        }
    }

    /// Removes a marker. The result has a row if there was one.
    pub(super) fn take_marker(&mut self, kind: MarkerKind, name: &LockName, key: &str) -> usize {
        let first = self.all.len();
        if self.arrays.is_none() {
            self.push(Statement::new(&self.queries.has_marker, marker_id(kind, name, key)));
        }
        self.remove_marker(&Removal::of_key(kind, name.clone(), key.to_owned()));
        first
    }

    /// Appends a record. The result is its id and its time.
    pub(super) fn append_record(&mut self, record: &Record) -> Result<usize> {
        let Record { kind, name, by, text, age: _ } = record;
        Failure::check_limit(text.len(), MAX_RECORD_BYTES, "bytes in a record")?;
        let name = Value::from(name.as_str());
        let mut values = vec![kind.as_str().into(), name.clone(), by.into(), text.into()];
        if let Some(arrays) = self.arrays {
            self.push(arrays.lock_records.item(Vec::new()));
            return Ok(self.push(arrays.append_record.item(values)));
        }
        values.push(name.clone());
        self.push(Statement::new(&self.queries.lock_records, Vec::new()));
        self.push(Statement::new(&self.queries.put_record, values));
        Ok(self.push(Statement::new(&self.queries.added_record, vec![name])))
    }
}

fn marker_id(kind: MarkerKind, name: &LockName, key: &str) -> Vec<Value> {
    vec![kind.as_str().into(), name.as_str().into(), key.into()]
}
