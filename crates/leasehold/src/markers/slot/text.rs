//! The JSON text in the marker of a slot.

use std::ops::Not;

use jiff::Timestamp;
use leasehold_core::Marker;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{millis, shifted};
use crate::config::period::timestamp;

/// What the key of a marker is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    /// A slot of a period, or a text that is no period.
    Slot,
    /// A text that was given as a key.
    Key,
    /// Another name of a slot. It is only [read](super::old).
    Alias,
    #[serde(other)]
    Unknown,
}

/// When a marker was written, if that was not after a success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum After {
    Start,
    #[serde(other)]
    Unknown,
}

/// A stored text may lack any field. They are in alphabetical order, as every release writes them: a marker is withdrawn
/// by its exact text.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MarkerText {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<After>,
    pub(super) at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) backfill: bool,
    pub(super) kind: Option<Kind>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) local: Option<String>,
    pub(super) period: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remembered: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) row: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) row_forever: bool,
    /// The key of the slot that an alias stands for.
    #[serde(skip_serializing)]
    pub(super) slot: Option<String>,
    /// A [`Task`](super::Task). As a `Value`, its keys are in alphabetical order too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) task: Option<Value>,
    pub(super) token: Option<u64>,
    pub(super) tz: Option<String>,
    pub(super) v: u8,
}

impl MarkerText {
    /// A text that cannot be parsed has no fields, so its marker counts for its key alone.
    pub(super) fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    pub(super) fn to_json(&self) -> String {
        // None of the fields can fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// A marker with its parsed text.
#[derive(Debug)]
pub(super) struct ParsedMarker<'a> {
    pub(super) raw: &'a Marker,
    pub(super) text: MarkerText,
}

impl<'a> ParsedMarker<'a> {
    pub(super) fn new(raw: &'a Marker) -> Self {
        Self { raw, text: MarkerText::parse(&raw.text) }
    }

    /// Returns when it was stored. `now_micros` is when it was read.
    pub(super) fn written(&self, now_micros: u64) -> Timestamp {
        shifted(timestamp(now_micros), -millis(self.raw.age))
    }

    /// Returns when its run determined its slot.
    pub(super) fn started(&self, now_micros: u64) -> Timestamp {
        let recorded = self.text.at_ms.and_then(|at| Timestamp::from_millisecond(at).ok());
        recorded.unwrap_or_else(|| self.written(now_micros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_written_exactly_as_it_is_stored() {
        for stored in [
            r#"{"at_ms":5,"kind":"key","period":"order-1","token":7,"tz":"UTC","v":1}"#,
            concat!(
                r#"{"after":"start","at_ms":5,"backfill":true,"kind":"slot","local":"02:00","period":"daily","#,
                r#""remembered":"\"a\"","row":"7","row_forever":true,"task":{"id":"b"},"token":7,"tz":"UTC","v":1}"#
            ),
        ] {
            assert_eq!(MarkerText::parse(stored).to_json(), stored);
        }
    }

    #[test]
    fn unknown_fields_and_values_hide_no_others() {
        let text = MarkerText::parse(r#"{"after":"noon","kind":"new","more":[],"token":7}"#);
        assert_eq!((text.after, text.kind, text.token), (Some(After::Unknown), Some(Kind::Unknown), Some(7)));
    }
}
