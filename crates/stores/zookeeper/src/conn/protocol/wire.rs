//! The encoding of messages: big-endian numbers, and buffers and lists that start with their length.

use crate::error::Error;

/// The operation codes.
pub(super) mod op {
    pub(crate) const DELETE: i32 = 2;
    pub(crate) const EXISTS: i32 = 3;
    pub(crate) const GET_DATA: i32 = 4;
    pub(crate) const SET_DATA: i32 = 5;
    pub(crate) const GET_ACL: i32 = 6;
    pub(crate) const GET_CHILDREN: i32 = 8;
    pub(crate) const SYNC: i32 = 9;
    pub(crate) const PING: i32 = 11;
    pub(crate) const CHECK: i32 = 13;
    pub(crate) const MULTI: i32 = 14;
    pub(crate) const CREATE: i32 = 15;
    pub(crate) const REMOVE_WATCHES: i32 = 18;
    pub(crate) const CREATE_CONTAINER: i32 = 19;
    pub(crate) const MULTI_READ: i32 = 22;
    pub(crate) const AUTH: i32 = 100;
    pub(crate) const SASL: i32 = 102;
    pub(crate) const ERROR: i32 = -1;
    pub(crate) const CLOSE_SESSION: i32 = -11;
}

/// The request ids that are reserved.
pub(super) mod xid {
    pub(crate) const EVENT: i32 = -1;
    pub(crate) const PING: i32 = -2;
    pub(crate) const AUTH: i32 = -4;
}

/// The size above which a length cannot be that of a ZooKeeper message.
const MAX_FRAME_BYTES: usize = 256 << 20;

/// A message that is being written. It has no `Debug`, because it may contain a password.
#[derive(Default)]
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn int(mut self, value: i32) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn long(mut self, value: i64) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn flag(mut self, value: bool) -> Self {
        self.0.push(value.into());
        self
    }

    pub(super) fn count(self, count: usize) -> Self {
        self.int(length(count))
    }

    pub(super) fn bytes(self, value: impl AsRef<[u8]>) -> Self {
        let mut this = self.count(value.as_ref().len());
        this.0.extend(value.as_ref());
        this
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.0.extend(&other.0);
    }

    /// Appends this message to `output`, after its length and the numbers of `header`.
    pub(super) fn frame(&self, header: &[i32], output: &mut Vec<u8>) {
        output.extend(length(size_of_val(header) + self.0.len()).to_be_bytes());
        output.extend(header.iter().flat_map(|number| number.to_be_bytes()));
        output.extend(&self.0);
    }
}

/// A server closes the connection on a message of the maximum length.
fn length(length: usize) -> i32 {
    length.try_into().unwrap_or(i32::MAX)
}

/// The unread part of a message.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Error::Malformed)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(super) fn int(&mut self) -> Result<i32, Error> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn long(&mut self) -> Result<i64, Error> {
        self.array().map(i64::from_be_bytes)
    }

    pub(super) fn flag(&mut self) -> Result<bool, Error> {
        self.array().map(|[byte]| byte != 0)
    }

    /// Reads a buffer. A null buffer, whose length is negative, is returned as empty.
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = self.int()?.try_into().unwrap_or(0);
        self.0.split_off(..length).ok_or(Error::Malformed)
    }

    pub(super) fn text(&mut self) -> Result<String, Error> {
        String::from_utf8(self.bytes()?.to_vec()).map_err(|_| Error::Malformed)
    }

    pub(super) fn list<T>(&mut self, item: fn(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        (0..self.int()?).map(|_| item(self)).collect()
    }

    /// Reads the next message of a stream. Returns `None`, and reads nothing, if it is incomplete.
    pub(super) fn frame(&mut self) -> Result<Option<&'a [u8]>, Error> {
        let mut ahead = Self(self.0);
        let Ok(length) = ahead.int() else { return Ok(None) };
        let length = usize::try_from(length).ok().filter(|length| *length <= MAX_FRAME_BYTES);
        let frame = ahead.0.split_off(..length.ok_or(Error::Malformed)?);
        Ok(frame.inspect(|_| *self = ahead))
    }
}

/// A response or a watch event.
pub(super) struct Reply<'a> {
    pub(super) xid: i32,
    /// The last transaction that the server has applied.
    pub(super) zxid: i64,
    pub(super) body: Result<&'a [u8], Error>,
}

impl<'a> Reply<'a> {
    /// Fails if the message is malformed, or says that the session has ended.
    pub(super) fn parse(frame: &'a [u8]) -> Result<Self, Error> {
        let mut reader = Reader(frame);
        let xid = reader.int()?;
        let zxid = reader.long()?;
        match Error::check(reader.int()?) {
            Err(error) if error.ends_session() => Err(error),
            result => Ok(Self { xid, zxid, body: result.map(|()| reader.0) }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_read_only_once_it_is_complete() {
        let mut stream = Vec::new();
        Writer::default().bytes("ab").frame(&[7], &mut stream);
        for end in 0..stream.len() {
            let mut reader = Reader(&stream[..end]);
            assert_eq!((reader.frame(), reader.0.len()), (Ok(None), end));
        }
        let mut reader = Reader(&stream);
        assert_eq!((reader.frame(), reader.0.len()), (Ok(Some(&b"\0\0\0\x07\0\0\0\x02ab"[..])), 0));
    }

    #[test]
    fn impossible_lengths_are_errors() {
        assert_eq!(Reader(b"HTTP/1.1").frame(), Err(Error::Malformed));
        assert_eq!(Reader(&[0xff; 4]).frame(), Err(Error::Malformed));
        assert_eq!(Reader(&i32::MAX.to_be_bytes()).bytes(), Err(Error::Malformed));
        assert_eq!(Reader(&i32::MAX.to_be_bytes()).list(Reader::text), Err(Error::Malformed));
        assert_eq!(Reader(&[0xff; 4]).bytes(), Ok(&[][..]));
    }
}
