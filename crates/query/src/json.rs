//! Serializes JSON output, and defines the scalar types that the output types share.
//!
//! `docs/schema` is generated from the output types, and their doc comments become its descriptions.

use schemars::JsonSchema;
use serde::Serialize;

use crate::format::utc;

/// Formats a value as compact JSON with sorted keys.
pub fn to_string(value: &impl Serialize) -> String {
    // Only a map with non-string keys fails to serialize, and no output type has one.
    let mut value = serde_json::to_value(value).unwrap_or_default();
    value.sort_all_objects();
    // JSON allows DEL and the C1 controls unescaped, but a terminal may act on them.
    let mut text = String::new();
    for c in value.to_string().chars() {
        if c.is_control() {
            text.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            text.push(c);
        }
    }
    text
}

/// Like [`to_string`], with a trailing newline.
pub fn line(value: &impl Serialize) -> String {
    to_string(value) + "\n"
}

/// Implements `Display` for an enum with its JSON names, so that text and JSON output agree.
#[macro_export]
macro_rules! display_json_name {
    ($name:ty) => {
        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                serde::Serialize::serialize(self, formatter)
            }
        }
    };
}
pub use display_json_name;

/// The version of the output format.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
#[schemars(extend("const" = 1))]
pub struct Version(i32);

/// The current version.
pub const V1: Version = Version(1);

/// A time in RFC 3339 format, in UTC.
#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
#[schemars(extend("format" = "date-time"))]
pub struct Time(String);

impl Time {
    /// Converts wall-clock microseconds. Returns `None` if the time is out of range.
    pub fn from_micros(micros: u64) -> Option<Self> {
        utc(micros).map(Self)
    }
}

/// The fencing token.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
#[schemars(extend("maximum" = 1_u64 << 53))]
pub struct FencingToken(pub u64);

impl From<leasehold::Token> for FencingToken {
    fn from(token: leasehold::Token) -> Self {
        Self(token.get())
    }
}

/// An error code, which `leasehold explain` describes.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(extend("pattern" = "^LH[0-9]{4}$"))]
pub struct ErrorCode(String);

impl From<leasehold::Code> for ErrorCode {
    fn from(code: leasehold::Code) -> Self {
        Self(code.to_string())
    }
}
