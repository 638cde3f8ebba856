//! Finds tenants that share one `leasehold_done`, and have keys that do not tell them apart.

use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;

/// Bounds the memory of a client whose tenants each have a table of their own.
const MAX_TABLES: usize = 10_000;

/// For each table, the first schema from which it was used with a key that does not name that schema.
#[derive(Debug, Default)]
pub(crate) struct Tenants(Mutex<BTreeMap<String, String>>);

impl Tenants {
    /// Notes that `key` was used in `table` from `schema`. Returns an earlier schema that could have used the same key.
    pub(crate) fn find_other(&self, table: &str, schema: &str, key: &str) -> Option<String> {
        if names(key, schema) {
            return None;
        }
        let mut tables = self.0.lock().ignore_poison();
        if let Some(first) = tables.get(table) {
            return if first == schema || names(key, first) { None } else { Some(first.clone()) };
        }
        if tables.len() >= MAX_TABLES {
            tables.clear();
        }
        tables.insert(table.to_owned(), schema.to_owned());
        None
    }
}

/// Returns whether a key has the name of a schema as a word. `acme:pay:1` names `acme`, and `charge:1` does not name `a`.
pub(crate) fn names(key: &str, schema: &str) -> bool {
    let key = key.to_lowercase();
    let schema = schema.to_lowercase();
    key.match_indices(&schema).any(|(start, found)| {
        let before = key[..start].chars().next_back();
        let after = key[start + found.len()..].chars().next();
        !before.is_some_and(char::is_alphanumeric) && !after.is_some_and(char::is_alphanumeric)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_schema_of_a_table_is_found_unless_the_key_names_one_of_them() {
        let tenants = Tenants::default();
        assert_eq!(tenants.find_other("shared", "a", "charge:1"), None);
        assert_eq!(tenants.find_other("shared", "a", "charge:2"), None);
        assert_eq!(tenants.find_other("own", "b", "charge:1"), None);
        assert_eq!(tenants.find_other("shared", "b", "B:charge:1"), None);
        assert_eq!(tenants.find_other("shared", "b", "charge:1:a"), None);
        assert_eq!(tenants.find_other("shared", "b", "bank:1").as_deref(), Some("a"));
    }

    #[test]
    fn one_schema_may_have_keys_without_its_name_beside_tenants_that_have_theirs() {
        let tenants = Tenants::default();
        assert_eq!(tenants.find_other("shared", "tenant_1", "tenant_1:charge:1"), None);
        assert_eq!(tenants.find_other("shared", "public", "cleanup"), None);
        assert_eq!(tenants.find_other("shared", "tenant_1", "tenant_12:charge:1").as_deref(), Some("public"));
    }
}
