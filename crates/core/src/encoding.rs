//! The text encoding for stored values: one human-readable line of escaped fields.
//!
//! A line such as `lh1 run report%20daily web-1/77/ab ..` has the format version and then the fields,
//! separated by single spaces. Spaces, control characters, `%` and non-ASCII bytes in a field are
//! percent-encoded.
//!
//! This module defines the fields of the values that all text-based stores write alike:
//! [markers](Marker::to_words), [records](Record::to_words) and [cooldowns](Cooldown::to_words). Each store
//! defines its own fields for claims, because what one must write down, another has in the key or tracks
//! natively.
//!
//! ```
//! use leasehold_core::encoding;
//!
//! let written = encoding::write(&["50 %", ""]);
//! assert_eq!(written, b"lh1 50%20%25 ");
//! assert_eq!(encoding::read(&written).unwrap(), ["50 %", ""]);
//! assert_eq!(encoding::read(b"what somebody else wrote"), None);
//! ```

use std::time::Duration;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{Cooldown, LockName, Marker, MarkerKind, Note, Owner, Record, RecordKind};

/// The format version, which is the first field of every line.
const VERSION: &str = "lh1";

const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// Encodes the fields as one line.
#[must_use]
pub fn write(fields: &[&str]) -> Vec<u8> {
    let mut line = VERSION.to_owned();
    for field in fields {
        line.push(' ');
        line.extend(utf8_percent_encode(field, ESCAPED));
    }
    line.into_bytes()
}

/// Decodes a line into its fields. Returns `None` for third-party data or a format from a later version.
#[must_use]
pub fn read(line: &[u8]) -> Option<Vec<String>> {
    let mut fields = std::str::from_utf8(line).ok()?.split(' ');
    if fields.next()? != VERSION {
        return None;
    }
    let plain = |field| Some(percent_decode_str(field).decode_utf8().ok()?.into_owned());
    fields.map(plain).collect()
}

impl Marker {
    /// Encodes the key, owner, lifetime in milliseconds, and text. The store keeps the kind and name
    /// separately.
    #[must_use]
    pub fn to_words(&self) -> Vec<u8> {
        let Self { kind: _, name: _, key, by, text, lasting, age: _ } = self;
        write(&[key, by, &lasting.as_millis().to_string(), text])
    }

    /// Decodes a marker as it was created. Only the store knows its age, and so its remaining time.
    #[must_use]
    pub fn from_words(kind: MarkerKind, name: &LockName, line: &[u8]) -> Option<Self> {
        let [key, by, millis, text] = <[String; 4]>::try_from(read(line)?).ok()?;
        let lasting = Duration::from_millis(millis.parse().ok()?);
        Some(Self { kind, name: name.clone(), key, by, text, lasting, age: Duration::ZERO })
    }
}

impl Record {
    /// Encodes the kind, name, owner and text.
    #[must_use]
    pub fn to_words(&self) -> Vec<u8> {
        let Self { kind, name, by, text, age: _ } = self;
        write(&[kind.as_str(), name.as_str(), by, text])
    }

    /// Decodes a record and sets its age. Returns `None` if the line is invalid or its kind is from a later
    /// version.
    #[must_use]
    pub fn from_words(line: &[u8], age: Duration) -> Option<Self> {
        let [field, name, by, text] = <[String; 4]>::try_from(read(line)?).ok()?;
        Some(Self { kind: RecordKind::parse(&field)?, name: LockName::parse(&name).ok()?, by, text, age })
    }
}

impl Cooldown {
    /// Encodes the length in milliseconds, the owner and the note.
    #[must_use]
    pub fn to_words(&self) -> Vec<u8> {
        let Self { left, by, note } = self;
        let Owner { host, user, pid, program, tag } = by;
        let millis = left.as_millis().to_string();
        let pid = pid.to_string();
        write(&[&millis, host, user, &pid, program, tag, note.text().unwrap_or("")])
    }

    /// Decodes a cooldown as it was created. Only the store knows how much of it has elapsed.
    #[must_use]
    pub fn from_words(line: &[u8]) -> Option<Self> {
        Self::of_words(&read(line)?)
    }

    /// Like [`from_words`](Self::from_words), but takes decoded fields, for stores that append fields of
    /// their own.
    #[must_use]
    pub fn of_words(fields: &[String]) -> Option<Self> {
        let [millis, host, user, pid, program, tag, note] = <&[String; 7]>::try_from(fields).ok()?.clone();
        let left = Duration::from_millis(millis.parse().ok()?);
        let by = Owner { host, user, pid: pid.parse().ok()?, program, tag };
        Some(Self { left, by, note: Note::parse(&note).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name() -> LockName {
        LockName::parse("report:daily").unwrap()
    }

    #[test]
    fn fields_round_trip_and_foreign_data_is_rejected() {
        for fields in [&["a", "b"][..], &[""], &["", "", ""], &["50 % \"done\" Größe\n", "%20 ", "\t\u{7f}"]]
        {
            let written = write(fields);
            assert_eq!(read(&written).unwrap(), fields);
            assert!(!written.iter().any(u8::is_ascii_control));
        }
        for foreign in [&b""[..], b"10.0.0.1", b"lh2 1", b"lh", b"lh1x", b"\xff\xfe", b"lh1 %ff"] {
            assert_eq!(read(foreign), None);
        }
        assert_eq!(read(b"lh1"), Some(Vec::new()));
    }

    #[test]
    fn markers_records_and_cooldowns_round_trip() {
        let kind = MarkerKind::Once;
        let by = "h 1/7/ab".to_owned();
        let text = "{\"a\": 1}".to_owned();
        let lasting = Duration::from_millis(1500);
        let age = Duration::from_secs(3);
        let mark = Marker { kind, name: name(), key: "2025 06".to_owned(), by, text, lasting, age };
        let line = mark.to_words();
        assert_eq!(line, b"lh1 2025%2006 h%201/7/ab 1500 {\"a\":%201}");
        let made = Marker { age: Duration::ZERO, ..mark.clone() };
        assert_eq!(Marker::from_words(kind, &name(), &line), Some(made));

        let Marker { by, text, .. } = mark;
        let record = Record { kind: RecordKind::Skip, name: name(), by, text, age };
        let line = record.to_words();
        assert_eq!(line, b"lh1 skip report:daily h%201/7/ab {\"a\":%201}");
        assert_eq!(Record::from_words(&line, age), Some(record));
        assert_eq!(Record::from_words(b"lh1 leap report:daily me ", age), None);

        let by = Owner { host: "h 1".to_owned(), user: String::new(), pid: 7, ..Owner::default() };
        let cooldown = Cooldown { left: lasting, by, note: Note::parse("until noon").unwrap() };
        let line = cooldown.to_words();
        assert_eq!(line, b"lh1 1500 h%201  7   until%20noon");
        assert_eq!(Cooldown::from_words(&line), Some(cooldown));
        for bad in
            [&b"lh1 1500"[..], b"lh1 x h u 7 p t n", b"lh2 1500 h u 7 p t n", b"lh1 1 h u 7 p t n more"]
        {
            assert_eq!(Cooldown::from_words(bad), None);
        }
    }
}
