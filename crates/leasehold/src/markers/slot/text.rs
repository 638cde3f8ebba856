//! The JSON text that a run writes into the marker of its slot.

use std::ops::Not;

use serde::Serialize;
use serde_json::Value;

/// The fields are in alphabetical order, as every release writes them: a marker is withdrawn by its exact text.
#[derive(Serialize)]
pub(super) struct MarkerText<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<&'a str>,
    pub(super) at_ms: i64,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) backfill: bool,
    pub(super) kind: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) local: Option<&'a str>,
    pub(super) period: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remembered: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) row: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) row_forever: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) slot: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) task: Option<Value>,
    pub(super) token: u64,
    pub(super) tz: String,
    pub(super) v: u8,
}

impl MarkerText<'_> {
    pub(super) fn to_json(&self) -> String {
        // None of the fields can fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_have_the_order_of_released_versions() {
        let text = MarkerText {
            after: Some("start"),
            at_ms: 5,
            backfill: true,
            kind: "slot",
            local: Some("02:00"),
            period: "daily".to_owned(),
            remembered: Some("\"a\"".to_owned()),
            row: Some("7".to_owned()),
            row_forever: true,
            slot: Some("2027-01-03"),
            task: Some(serde_json::json!({"id": "b"})),
            token: 7,
            tz: "UTC".to_owned(),
            v: 1,
        };
        let sorted: std::collections::BTreeMap<String, Value> =
            serde_json::from_str(&text.to_json()).unwrap();
        assert_eq!(sorted.len(), 14);
        assert_eq!(text.to_json(), serde_json::to_string(&sorted).unwrap());
    }
}
