//! Fencing tokens and wait cursors.

use std::fmt;

use smallvec::SmallVec;

/// Tokens stay below this, so that JSON, JavaScript and Lua represent them exactly.
const LIMIT: u64 = 1 << 53;

/// A fencing token: a number below 2^53 that increases strictly with each grant of a lock.
///
/// Send it with every write, and have the resource reject a token lower than one it has already seen. This
/// protects data from a holder that was paused beyond its lease (Kleppmann, *How to do distributed locking*,
/// 2016).
///
/// ```
/// use leasehold_core::Token;
///
/// let old = Token::new(41).unwrap();
/// let new = Token::new(42).unwrap();
/// assert!(old < new);
/// assert_eq!(new.as_i64(), 42);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(u64);

impl Token {
    /// Creates a token. Returns `None` if `number` is zero or at least 2^53.
    #[must_use]
    pub const fn new(number: u64) -> Option<Self> {
        if number == 0 || number >= LIMIT { None } else { Some(Self(number)) }
    }

    /// Returns the token's number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the number as an `i64`, for binding in database queries. It never wraps, since tokens are
    /// below 2^53.
    #[must_use]
    pub const fn as_i64(self) -> i64 {
        self.0 as i64
    }

    /// Returns the token `steps` after this one, or `None` if that is out of range.
    #[must_use]
    pub const fn after(self, steps: u32) -> Option<Self> {
        Self::new(self.0 + steps as u64)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.0)
    }
}

/// The starting point of a wait. It is opaque to everything but the store that created it.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Cursor(SmallVec<[u8; 20]>);

impl Cursor {
    /// Wraps the bytes that a store needs in [`Store::changed`](crate::Store::changed). Up to 20 bytes need
    /// no allocation.
    #[must_use]
    pub fn new(bytes: impl AsRef<[u8]>) -> Self {
        Self(SmallVec::from_slice(bytes.as_ref()))
    }

    /// Returns the wrapped bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Cursor {
    /// Prints only the length, because a cursor may contain a secret claim id.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cursor({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_below_2_pow_53() {
        assert_eq!(Token::new(0), None);
        assert_eq!(Token::new(1 << 53), None);
        let last = Token::new((1 << 53) - 1).unwrap();
        assert_eq!(last.after(1), None);
        assert_eq!(last.as_i64(), (1 << 53) - 1);
    }

    #[test]
    fn cursor_is_redacted() {
        assert_eq!(format!("{:?}", Cursor::new(vec![1, 2, 3])), "Cursor(3 bytes)");
    }
}
