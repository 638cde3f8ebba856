//! The wire format of guard messages: a four-byte length, then JSON. Both sides are the same executable.

use std::io;

use serde::Serialize;

/// Size of the length prefix.
pub(super) const HEADER_LEN: usize = 4;
/// Upper bound on the size of a message.
const MAX_LEN: usize = 1 << 20;

pub(super) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(message)?;
    Ok([&header(json.len())?[..], &json].concat())
}

/// Like [`encode`], but does not allocate.
pub(super) fn encode_into<'a>(buffer: &'a mut [u8; 64], message: &impl Serialize) -> io::Result<&'a [u8]> {
    let mut rest = &mut buffer[HEADER_LEN..];
    serde_json::to_writer(&mut rest, message)?;
    let unused = rest.len();
    let end = buffer.len() - unused;
    buffer[..HEADER_LEN].copy_from_slice(&header(end - HEADER_LEN)?);
    Ok(&buffer[..end])
}

fn header(length: usize) -> io::Result<[u8; HEADER_LEN]> {
    u32::try_from(length).map(u32::to_le_bytes).map_err(|_| io::ErrorKind::InvalidInput.into())
}

/// Returns the length of the message after a header, unless it is invalid.
pub(super) fn length(header: [u8; HEADER_LEN]) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(header)).ok().filter(|length| *length <= MAX_LEN)
}

/// A `BootTime` as nanoseconds.
pub(super) mod time {
    use leasehold::BootTime;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(time: &BootTime, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(time.as_nanos())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BootTime, D::Error> {
        u64::deserialize(from).map(BootTime::from_nanos)
    }
}

/// An optional `BootTime` as nanoseconds.
pub(super) mod optional_time {
    use leasehold::BootTime;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub(crate) fn serialize<S: Serializer>(time: &Option<BootTime>, to: S) -> Result<S::Ok, S::Error> {
        time.map(BootTime::as_nanos).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<BootTime>, D::Error> {
        Ok(Option::<u64>::deserialize(from)?.map(BootTime::from_nanos))
    }
}
