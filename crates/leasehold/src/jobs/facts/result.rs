//! What an idempotent call stores with its marker, and what a later caller gets from that.
//!
//! The marker's remembered text is a JSON object with `"idempotent":1`, the hash of the `fingerprint` if there is one, that
//! of its `canonical` form if it has one, and either the `result` or the reason why it is `missing`.

use std::fmt;

use leasehold_core::{Code, ConfigError, Error, Marker, Result};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::key::Fingerprint;
use crate::markers;
use crate::mistakes::Mistake;

/// The maximum size of a result's JSON.
pub const MAX_RESULT_BYTES: usize = 64 << 10;

/// What finished work has returned.
#[derive(Clone)]
pub enum Value {
    /// A JSON document. Invalid JSON counts as [`Unencodable`](Self::Unencodable).
    Json(String),
    /// Any text. It is stored as a JSON string, and [`Replay::text`] returns it.
    Text(String),
    /// A value that could not be encoded.
    Unencodable,
    /// A value that was too large to be read.
    TooLarge,
}

impl Value {
    /// Returns why later callers would not get this value.
    pub(crate) fn why_unstorable(&self) -> Option<Missing> {
        self.clone().into_json().err()
    }

    fn into_json(self) -> Result<Box<RawValue>, Missing> {
        let json = match self {
            Self::Json(json) => json,
            Self::Text(text) => serde_json::Value::String(text).to_string(),
            Self::Unencodable => return Err(Missing::Unencodable),
            Self::TooLarge => return Err(Missing::TooLarge),
        };
        if json.len() > MAX_RESULT_BYTES {
            return Err(Missing::TooLarge);
        }
        RawValue::from_string(json).map_err(|_| Missing::Unencodable)
    }
}

/// Why a key that is done has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    /// It was over the limit.
    TooLarge,
    /// It was not JSON.
    Unencodable,
    /// The store refused it.
    NoRoom,
    /// The marker does not say.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge => write!(f, "its result was larger than {} KiB", MAX_RESULT_BYTES >> 10),
            Self::Unencodable => f.write_str("its result could not be encoded as JSON"),
            Self::NoRoom => f.write_str("the store had no room for its result"),
            Self::Unknown => f.write_str("it was marked without a result"),
        }
    }
}

/// The hashes that identify the content of a call's request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Request {
    /// The only one that a stored result is sure to have.
    pub(crate) fingerprint: Option<Fingerprint>,
    pub(crate) canonical: Option<Fingerprint>,
}

/// The remembered text of an idempotent call.
#[derive(Serialize, Deserialize)]
pub struct Stored {
    /// The version of the format. It also tells this from a text that a job has remembered.
    idempotent: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fingerprint: Option<Fingerprint>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    canonical: Option<Fingerprint>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "including_null")]
    result: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    missing: Option<Missing>,
}

/// Deserializes an optional field whose value may be `null`.
pub fn including_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

impl Stored {
    /// Prepares a value for its marker. One that cannot be stored leaves only the reason.
    #[must_use]
    pub fn new(fingerprint: Option<Fingerprint>, value: Value) -> Self {
        let json = value.into_json();
        let missing = json.as_ref().err().copied();
        Self { idempotent: 1, fingerprint, canonical: None, missing, result: json.ok() }
    }

    /// Like [`new`](Self::new), for the call with this lock name. It warns if later callers will get no result.
    pub(crate) fn of_call(name: &str, request: Request, value: Value) -> Self {
        let stored = Self { canonical: request.canonical, ..Self::new(request.fingerprint, value) };
        if let Some(why) = stored.missing {
            let text = Mistake::MissingResult.text(&[("cause", &why.to_string())]);
            tracing::warn!(target: "leasehold::idempotent", %name, "{text}");
        }
        stored
    }

    /// Returns whether it was stored for another request. Equal requests may differ in all but their canonical form.
    fn is_for_other(&self, request: &Request) -> bool {
        let canonical = self.canonical.as_ref().zip(request.canonical.as_ref());
        let both = canonical.or_else(|| self.fingerprint.as_ref().zip(request.fingerprint.as_ref()));
        both.is_some_and(|(theirs, own)| theirs != own)
    }

    fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns why it has no result.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        self.missing
    }

    /// Returns why a marker has no result.
    #[must_use]
    pub fn missing_from(marker: &Marker) -> Option<Missing> {
        let stored = markers::remembered(marker).as_deref().and_then(Self::parse);
        stored.map_or(Some(Missing::Unknown), |stored| stored.missing)
    }

    /// Returns the text to remember.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        serde_json::to_string(self).ok()
    }

    /// Returns what to remember instead of a text for which the store has no room, if anything is left of it.
    pub(crate) fn shortened(text: &str) -> Option<String> {
        let stored = Self::parse(text).filter(|stored| stored.result.is_some())?;
        Self { result: None, missing: Some(Missing::NoRoom), ..stored }.text()
    }
}

/// The result that an earlier caller has stored.
#[derive(Clone, Serialize)]
pub struct Replay(Box<RawValue>);

impl Replay {
    /// Returns the result in the marker of the lock `name`, for a caller with this fingerprint.
    pub fn of_marker(name: &str, marker: &Marker, fingerprint: Option<&Fingerprint>) -> Result<Self> {
        let request = Request { fingerprint: fingerprint.cloned(), canonical: None };
        Self::of_text(name, markers::remembered(marker).as_deref(), &request)
    }

    pub(crate) fn of_text(name: &str, text: Option<&str>, request: &Request) -> Result<Self> {
        let Some(stored) = text.and_then(Stored::parse) else {
            return Err(no_result(name, Missing::Unknown));
        };
        if stored.is_for_other(request) {
            let error = ConfigError::new(format!("the key {name} was used with another fingerprint"));
            return Err(error.code(Code::FINGERPRINT).help("give each different request its own key").into());
        }
        stored.result.map(Self).ok_or_else(|| no_result(name, stored.missing.unwrap_or(Missing::Unknown)))
    }

    /// Returns the JSON document, as its caller encoded it.
    #[must_use]
    pub fn json(&self) -> &str {
        self.0.get()
    }

    /// Returns the text of a [`Value::Text`] or of any other JSON string. Any other result is returned as JSON.
    #[must_use]
    pub fn text(&self) -> String {
        serde_json::from_str(self.json()).unwrap_or_else(|_| self.json().to_owned())
    }
}

fn no_result(name: &str, why: impl fmt::Display) -> Error {
    ConfigError::new(format!("the work for {name} is done, but {why}"))
        .code(Code::NO_RESULT)
        .help("do not repeat the work; look up its outcome where it took effect")
        .into()
}

/// Builds the error for a result of another type. It leaves out the decoder's message, which may quote the result.
pub(crate) fn undecodable(name: &str) -> Error {
    no_result(name, "its result does not have the type that this caller expects")
}

/// Implements `Debug` without the result, which must not reach a log.
macro_rules! opaque_debug {
    ($($type:ident),+) => {$(
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($type)).finish_non_exhaustive()
            }
        }
    )+};
}

opaque_debug!(Value, Stored, Replay);

#[cfg(test)]
mod tests {
    use super::*;

    fn replay(value: Value) -> Result<Replay> {
        Replay::of_text("k", Stored::new(None, value).text().as_deref(), &Request::default())
    }

    #[test]
    fn json_is_returned_exactly_as_it_was_encoded() {
        let deep = format!("{}{}", "[".repeat(500), "]".repeat(500));
        for json in ["null", r#"{"b":1.10,"a":123456789012345678901234567890}"#, r#""\ud800""#, &deep] {
            assert_eq!(replay(Value::Json(json.to_owned())).unwrap().json(), json);
        }
        assert_eq!(replay(Value::Text("a\n\"b\0".to_owned())).unwrap().text(), "a\n\"b\0");
        assert_eq!(replay(Value::Json("[1]".to_owned())).unwrap().text(), "[1]");
    }

    #[test]
    fn text_that_is_not_one_json_document_is_not_stored() {
        for json in ["", "NaN", r#"1,"fingerprint":"x""#] {
            let error = replay(Value::Json(json.to_owned())).unwrap_err();
            assert!(error.to_string().ends_with("could not be encoded as JSON"), "{error}");
        }
    }

    #[test]
    fn canonical_fingerprint_decides_only_if_both_calls_have_one() {
        let request = |plain: &str, canonical: Option<&str>| Request {
            fingerprint: Some(Fingerprint::new("k", plain.as_bytes())),
            canonical: canonical.map(|canonical| Fingerprint::new("k", canonical.as_bytes())),
        };
        let stored = Stored::of_call("k", request("49.9", Some("a")), Value::Json("1".to_owned()));
        assert!(!stored.is_for_other(&request("49.90", Some("a"))));
        assert!(stored.is_for_other(&request("49.9", Some("b"))));
        assert!(!stored.is_for_other(&request("49.9", None)));
        assert!(stored.is_for_other(&request("49.90", None)));
    }

    #[test]
    fn shortened_text_keeps_the_fingerprint() {
        let own = Fingerprint::new("k", b"10");
        let text = Stored::new(Some(own.clone()), Value::Json("1".to_owned())).text().unwrap();
        let short = Stored::shortened(&text).unwrap();
        let code = |fingerprint: &Fingerprint| {
            let request = Request { fingerprint: Some(fingerprint.clone()), canonical: None };
            Replay::of_text("k", Some(&short), &request).unwrap_err().code()
        };
        let other = Fingerprint::new("k", b"11");
        assert_eq!(code(&own), Code::NO_RESULT);
        assert_eq!(code(&other), Code::FINGERPRINT);
        assert_eq!(Stored::shortened(&short), None);
        assert_eq!(Stored::shortened(r#"{"result":"of once"}"#), None);
    }
}
