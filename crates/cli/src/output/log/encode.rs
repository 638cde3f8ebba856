//! Message formats for the journal, syslog and log files.

use std::fmt::Write as _;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::Message;

/// The program identifier in logs.
const IDENTIFIER: &str = "leasehold";
/// The syslog facility `daemon`.
const FACILITY: u8 = 3 << 3;

/// Encodes an entry in the journal's native protocol.
pub(super) fn entry<const N: usize>(
    message: Message<'_>,
    lease: [(&'static str, Option<String>); N],
) -> Vec<u8> {
    let Message { severity, code, text, json: _ } = message;
    let mut entry = Vec::new();
    field(&mut entry, "MESSAGE", text);
    field(&mut entry, "PRIORITY", &(severity as u8).to_string());
    field(&mut entry, "SYSLOG_IDENTIFIER", IDENTIFIER);
    if let Some(code) = code {
        field(&mut entry, "LEASEHOLD_CODE", &code.to_string());
    }
    for (key, value) in lease {
        if let Some(value) = value {
            field(&mut entry, key, &value);
        }
    }
    entry
}

/// Appends a field. A multi-line value is length-prefixed, so that its lines cannot be read as fields.
fn field(entry: &mut Vec<u8>, key: &str, value: &str) {
    entry.extend_from_slice(key.as_bytes());
    if value.contains('\n') {
        entry.push(b'\n');
        entry.extend_from_slice(&(value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend_from_slice(value.as_bytes());
    entry.push(b'\n');
}

/// Formats a message for syslog (RFC 3164), one datagram per line, because most daemons escape newlines.
pub(super) fn syslog_lines(message: Message<'_>, pid: u32, wall: u64) -> impl Iterator<Item = String> {
    let Message { severity, text, code: _, json: _ } = message;
    let priority = FACILITY | severity as u8;
    // The timestamp has no zone and is read as local time.
    let time = timestamp(wall).to_zoned_datetime(TimeZone::system()).strftime("%b %e %H:%M:%S").to_string();
    text.lines().map(move |line| format!("<{priority}>{time} {IDENTIFIER}[{pid}]: {line}"))
}

/// Formats a message for a single write to a file. Each line gets a timestamp, and a JSON object gets an `at`
/// key.
pub(super) fn file_lines(message: Message<'_>, pid: u32, wall: u64) -> String {
    let time = timestamp(wall).strftime("%Y-%m-%dT%H:%M:%S%.3fZ");
    if let Some(rest) = message.text.strip_prefix('{').filter(|_| message.json) {
        return format!("{{\"at\":\"{time}\",{rest}\n");
    }
    let mut lines = String::new();
    for line in message.text.lines() {
        // Writing to a String cannot fail.
        let _ = writeln!(lines, "{time} {IDENTIFIER}[{pid}]: {line}");
    }
    lines
}

fn timestamp(wall: u64) -> Timestamp {
    i64::try_from(wall).ok().and_then(|micros| Timestamp::from_microsecond(micros).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::log::Severity;

    #[test]
    fn encodes_multi_line_messages_in_each_format() {
        let message = Message { severity: Severity::Error, code: None, text: "a\nMESSAGE=b", json: false };
        let entry = entry(message, [("LEASE_NAME", None)]);
        assert!(entry.starts_with(b"MESSAGE\n\x0b\0\0\0\0\0\0\0a\nMESSAGE=b\nPRIORITY=3\n"));
        let lines: Vec<_> = syslog_lines(message, 7, 0).collect();
        assert!(
            lines.len() == 2
                && lines[0].starts_with("<27>")
                && lines[1].ends_with(" leasehold[7]: MESSAGE=b")
        );
        assert_eq!(lines[0].find(" leasehold"), Some("<27>Jan  1 00:00:00".len()));
        assert_eq!(
            file_lines(message, 7, 1_000),
            "1970-01-01T00:00:00.001Z leasehold[7]: a\n1970-01-01T00:00:00.001Z leasehold[7]: MESSAGE=b\n"
        );
        let object = Message { text: r#"{"v":1}"#, json: true, ..message };
        assert_eq!(file_lines(object, 7, 0), "{\"at\":\"1970-01-01T00:00:00.000Z\",\"v\":1}\n");
    }
}
