//! Errors that no list of Leasehold's knows, as a pooler of the future may send them.

/// The text of each such error.
pub const UNKNOWN_ERROR: &str = "shard 7 is being relocated";

/// The protocol in which the proxy words an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Redis.
    Redis,
    /// PostgreSQL, without TLS.
    Postgres,
    /// MySQL or MariaDB, without TLS.
    MySql,
}

impl Protocol {
    /// Returns an error to send in place of `reply`, or `None` if the protocol allows none there.
    pub(super) fn error_instead_of(self, reply: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Redis => Some(format!("-ERR {UNKNOWN_ERROR}\r\n").into_bytes()),
            Self::Postgres => postgres_error(reply),
            Self::MySql => mysql_error(reply),
        }
    }
}

/// The error is fatal during a login. Later, it leaves the session ready for the next query.
fn postgres_error(reply: &[u8]) -> Option<Vec<u8>> {
    // The reply to a request for TLS is one byte.
    if reply.len() == 1 {
        return None;
    }
    let is_login = reply.starts_with(b"R");
    let severity = if is_login { "FATAL" } else { "ERROR" };
    let fields = format!("S{severity}\0V{severity}\0CXX000\0M{UNKNOWN_ERROR}\0\0");
    let mut error = vec![b'E'];
    error.extend(u32::try_from(fields.len() + 4).ok()?.to_be_bytes());
    error.extend(fields.bytes());
    if !is_login {
        error.extend(b"Z\0\0\0\x05I");
    }
    Some(error)
}

fn mysql_error(reply: &[u8]) -> Option<Vec<u8>> {
    let sequence_number = *reply.get(3)?;
    let mut payload = vec![0xff];
    payload.extend(9876_u16.to_le_bytes());
    payload.extend(format!("#HY000{UNKNOWN_ERROR}").bytes());
    let mut error = vec![u8::try_from(payload.len()).ok()?, 0, 0, sequence_number];
    error.extend(payload);
    Some(error)
}
