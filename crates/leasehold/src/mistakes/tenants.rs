//! Finds tenants that share one `leasehold_done`, and have keys that do not tell them apart.

use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;

use super::hash;

/// Bounds the memory of a client that has many tables, or many keys with a UUID.
const MAX_ENTRIES: usize = 10_000;

/// The first uses of tables and of keys. Only keys that do not name their schema count.
#[derive(Debug, Default)]
pub(crate) struct Tenants {
    tables: FirstSchemas,
    keys_with_uuid: FirstSchemas,
}

impl Tenants {
    /// Notes that `key` was used in `table` from `schema`. Returns an earlier schema that could have used the same key.
    ///
    /// No tenant repeats another's UUID by chance, so for such a key the earlier schema must really have used it. That
    /// happens if one event is handled for each tenant, for example.
    pub(crate) fn find_other(&self, namespace: &str, table: &str, schema: &str, key: &str) -> Option<String> {
        let is_named = |schema: &str| names(namespace, schema) || names(key, schema);
        if is_named(schema) {
            return None;
        }
        // Tenants with a namespace each have no key in common.
        let first = if has_uuid(key) {
            self.keys_with_uuid.note(hash((namespace, table, key)), schema)
        } else {
            self.tables.note(hash((namespace, table)), schema)
        };
        first.filter(|first| !is_named(first))
    }
}

/// The first schema that has used each of some things, by their hashes.
#[derive(Debug, Default)]
struct FirstSchemas(Mutex<BTreeMap<u64, String>>);

impl FirstSchemas {
    /// Notes a use from `schema`. Returns the first schema, if that is another one.
    fn note(&self, used: u64, schema: &str) -> Option<String> {
        let mut schemas = self.0.lock().ignore_poison();
        if let Some(first) = schemas.get(&used) {
            return if first == schema { None } else { Some(first.clone()) };
        }
        if schemas.len() >= MAX_ENTRIES {
            schemas.clear();
        }
        schemas.insert(used, schema.to_owned());
        None
    }
}

/// Returns whether a key has a UUID, with or without its hyphens.
fn has_uuid(key: &str) -> bool {
    let has_form = |form: &str| {
        key.as_bytes().windows(form.len()).any(|part| {
            let fits = |(byte, wanted): (&u8, u8)| {
                if wanted == b'-' { *byte == b'-' } else { byte.is_ascii_hexdigit() }
            };
            part.iter().zip(form.bytes()).all(fits)
        })
    };
    has_form("xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx") || has_form("xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx")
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
        assert_eq!(tenants.find_other("", "shared", "a", "charge:1"), None);
        assert_eq!(tenants.find_other("", "shared", "a", "charge:2"), None);
        assert_eq!(tenants.find_other("", "own", "b", "charge:1"), None);
        assert_eq!(tenants.find_other("", "shared", "b", "B:charge:1"), None);
        assert_eq!(tenants.find_other("", "shared", "b", "charge:1:a"), None);
        assert_eq!(tenants.find_other("", "shared", "b", "bank:1").as_deref(), Some("a"));
    }

    #[test]
    fn one_schema_may_have_keys_without_its_name_beside_tenants_that_have_theirs() {
        let tenants = Tenants::default();
        assert_eq!(tenants.find_other("", "shared", "tenant_1", "tenant_1:charge:1"), None);
        assert_eq!(tenants.find_other("", "shared", "public", "cleanup"), None);
        assert_eq!(
            tenants.find_other("", "shared", "tenant_1", "tenant_12:charge:1").as_deref(),
            Some("public")
        );
    }

    #[test]
    fn uuid_is_found_in_either_form_and_anywhere_in_a_key() {
        assert!(has_uuid("3f2b8c1e-7a4d-4e9b-b1c6-5d0e9f8a7b62"));
        assert!(has_uuid("é:pay-3F2B8C1E-7A4D-4E9B-B1C6-5D0E9F8A7B62:1"));
        assert!(has_uuid("pay:3f2b8c1e7a4d4e9bb1c65d0e9f8a7b62"));
        assert!(!has_uuid("3f2b8c1e-7a4d-4e9b-b1c6-5d0e9f8a7b6"));
        assert!(!has_uuid("report:2027-01-04-10-30-00-000000000001"));
    }
}
