//! Keeps apart the tenants that share one `leasehold_done`.
//!
//! A row's result has the field `schema`. It is empty for the schema that has the table, so that one can be renamed or restored
//! under another name. A row without the field is replayed in any schema.

use leasehold_core::Result;
use leasehold_fence::work::{Row, Schema};
use serde::Deserialize;

use crate::client::Leasehold;
use crate::jobs::idempotent::lock_name;
use crate::mistakes::{Mistake, keys};

#[derive(Deserialize)]
struct Fields {
    schema: Option<String>,
}

/// Returns what a row stores for work in this schema.
fn stored_name(schema: Option<&Schema>) -> &str {
    schema.filter(|schema| !schema.has_own_table).map_or("", |schema| &schema.name)
}

/// Adds the schema to a row's result, which is a JSON object with some fields. Its other text stays exactly as it is.
pub(super) fn with_schema(result: String, schema: Option<&Schema>) -> String {
    match result.strip_suffix('}') {
        Some(fields) => format!("{fields},\"schema\":{}}}", serde_json::Value::from(stored_name(schema))),
        None => result,
    }
}

/// Fails if another tenant has written the row of the work `name`. The error does not say which.
pub(super) fn check_row(name: &str, row: &Row, own: Option<&Schema>) -> Result<()> {
    let stored = serde_json::from_str(&row.result).ok().and_then(|fields: Fields| fields.schema);
    if stored.is_none_or(|stored| stored == stored_name(own)) {
        return Ok(());
    }
    let schema = own.map_or("the default one", |schema| &schema.name);
    Err(Mistake::OtherTenant.refusal(&[("name", name), ("schema", schema)]).into())
}

/// What identifies the row of a call or a job.
pub(super) struct Key<'a> {
    pub(super) client: &'a Leasehold,
    /// The lock's name, without its namespace.
    pub(super) name: &'a str,
    pub(super) slot: &'a str,
}

impl Key<'_> {
    /// Returns whether the key may have the name of a schema, so that its work may select that schema itself.
    pub(super) fn may_name(&self, schema: &str) -> bool {
        let is_hashed = !lock_name(self.name).is_ok_and(|name| name.as_str() == self.name);
        is_hashed || [self.client.namespace(), self.name, self.slot].iter().any(|text| has_word(text, schema))
    }
}

/// `acme:pay:1` has the word `acme`, and `charge:1` does not have `a`.
fn has_word(text: &str, word: &str) -> bool {
    keys::has_word(&text.to_lowercase(), &word.to_lowercase())
}
