//! The bytes that the binding and Rust exchange: big-endian 64-bit numbers, and UTF-8 text after its length.
//!
//! Each binding has the other side. A malformed request is a bug, so it panics.

use std::time::Duration;

/// Stands for a duration that is not set.
const NO_DURATION: i64 = -1;

/// The arguments of an operation.
#[derive(Debug)]
pub struct Request<'a>(&'a [u8]);

impl<'a> Request<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) fn number(&mut self) -> i64 {
        let Some((number, rest)) = self.0.split_first_chunk() else { panic!("the request is too short") };
        self.0 = rest;
        i64::from_be_bytes(*number)
    }

    pub(crate) fn optional_flag(&mut self) -> Option<bool> {
        u64::try_from(self.number()).ok().map(|number| number != 0)
    }

    pub(crate) fn flag(&mut self) -> bool {
        self.number() != 0
    }

    pub(crate) fn duration(&mut self) -> Option<Duration> {
        u64::try_from(self.number()).ok().map(Duration::from_nanos)
    }

    pub(crate) fn optional_text(&mut self) -> Option<String> {
        let length = usize::try_from(self.number()).ok()?;
        let (text, rest) = self.0.split_at(length);
        self.0 = rest;
        Some(String::from_utf8_lossy(text).into_owned())
    }

    /// Reads a text, which is empty if it is not set.
    pub fn text(&mut self) -> String {
        self.optional_text().unwrap_or_default()
    }
}

/// The result of an operation. Its first byte is a [`Status`].
#[derive(Debug)]
pub struct Reply(Vec<u8>);

/// What kind of reply follows.
#[derive(Debug, Clone, Copy)]
pub enum Status {
    /// The operation's result.
    Done = 0,
    /// An error.
    Failed = 1,
    /// A call has no result yet.
    Pending = 2,
}

impl Reply {
    pub(crate) fn new(status: Status) -> Self {
        let mut bytes = Vec::with_capacity(64);
        bytes.push(status as u8);
        Self(bytes)
    }

    /// Starts the reply of an operation that has succeeded.
    pub fn done() -> Self {
        Self::new(Status::Done)
    }

    /// Returns what has been written.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn number(mut self, number: i64) -> Self {
        self.0.extend(number.to_be_bytes());
        self
    }

    pub(crate) fn flag(self, flag: bool) -> Self {
        self.number(flag.into())
    }

    pub(crate) fn duration(self, duration: Option<Duration>) -> Self {
        self.number(duration.map_or(NO_DURATION, |it| it.as_nanos().try_into().unwrap_or(i64::MAX)))
    }

    /// Appends a text.
    pub fn text(self, text: &str) -> Self {
        let mut reply = self.length(text.len());
        reply.0.extend(text.as_bytes());
        reply
    }

    pub(crate) fn list<I: IntoIterator<IntoIter: ExactSizeIterator>>(
        self,
        items: I,
        write: impl FnMut(Self, I::Item) -> Self,
    ) -> Self {
        let items = items.into_iter();
        let reply = self.length(items.len());
        items.fold(reply, write)
    }

    fn length(self, length: usize) -> Self {
        self.number(length.try_into().unwrap_or(i64::MAX))
    }
}
