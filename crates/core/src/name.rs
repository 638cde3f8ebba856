//! Lock names. A name is validated once, on input, and trusted afterwards.

use std::fmt;
use std::sync::Arc;

use crate::Code;

/// The maximum length of a name, in bytes.
const MAX_BYTES: usize = 512;
/// The maximum length of a plain (command-line) name, in bytes.
const MAX_PLAIN_BYTES: usize = 200;
/// Words that suggestions move behind the noun, as in `report:daily`.
const PERIODS: [&str; 6] = ["hourly", "daily", "nightly", "weekly", "monthly", "yearly"];
/// The prefix reserved for Leasehold's own locks.
const RESERVED: &str = "lh:";

/// The name of a lock: 1 to 512 bytes of UTF-8 without control characters.
///
/// Names are compared byte by byte, without case folding, trimming or normalisation. `Order` and `order` are
/// different locks, and so are two Unicode spellings of one word.
///
/// ```
/// use leasehold_core::LockName;
///
/// let name = LockName::parse("order:10017")?;
/// assert_eq!(name.as_str(), "order:10017");
/// assert!(LockName::parse("").is_err());
/// # Ok::<(), leasehold_core::NameError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockName(Arc<str>);

impl LockName {
    /// Parses any name that the library accepts.
    ///
    /// # Errors
    ///
    /// Fails if the name is empty, is over 512 bytes, or contains a control character.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let invalid = |reason| NameError { name: text.to_owned(), reason };
        if text.is_empty() {
            return Err(invalid(Reason::Empty));
        }
        if text.len() > MAX_BYTES {
            return Err(invalid(Reason::Long { bytes: text.len(), max: MAX_BYTES }));
        }
        if let Some((at, what)) = text.char_indices().find(|(_, c)| c.is_control()) {
            return Err(invalid(Reason::Character { at: position(text, at), what }));
        }
        Ok(Self(text.into()))
    }

    /// Parses a name as the CLI does without `--raw-name`. Such names are safe in shells, dashboards and
    /// every store.
    ///
    /// A plain name has 1 to 200 bytes of `A-Z a-z 0-9 . _ - : / @ = +`, starts and ends with a letter or
    /// digit, and does not start with `lh:`.
    ///
    /// # Errors
    ///
    /// The error gives the invalid character and its position, and suggests a valid name.
    pub fn parse_plain(text: &str) -> Result<Self, NameError> {
        let name = Self::parse(text)?;
        let invalid = |reason| Err(NameError { name: text.to_owned(), reason });
        if text.len() > MAX_PLAIN_BYTES {
            return invalid(Reason::Long { bytes: text.len(), max: MAX_PLAIN_BYTES });
        }
        let plain = |c: char| c.is_ascii_alphanumeric() || "._-:/@=+".contains(c);
        if let Some((at, what)) = text.char_indices().find(|(_, c)| !plain(*c)) {
            return invalid(Reason::Character { at: position(text, at), what });
        }
        let ends = [text.chars().next(), text.chars().next_back()];
        if ends.into_iter().flatten().any(|c| !c.is_ascii_alphanumeric()) {
            return invalid(Reason::Ends);
        }
        if text.starts_with(RESERVED) {
            return invalid(Reason::Reserved);
        }
        Ok(name)
    }

    /// Returns this name prefixed with a namespace: `<namespace>:<name>`.
    ///
    /// # Errors
    ///
    /// Fails if the result is over 512 bytes or the namespace contains a control character.
    pub fn within(&self, namespace: &str) -> Result<Self, NameError> {
        if namespace.is_empty() { Ok(self.clone()) } else { Self::parse(&format!("{namespace}:{self}")) }
    }

    /// Returns the name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Converts a byte offset to a 1-based character position.
fn position(text: &str, byte: usize) -> usize {
    text[..byte].chars().count() + 1
}

impl fmt::Display for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl AsRef<str> for LockName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

/// The error for an invalid lock name, with suggestions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameError {
    name: String,
    reason: Reason,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Reason {
    Empty,
    Long { bytes: usize, max: usize },
    Character { at: usize, what: char },
    Ends,
    Reserved,
}

impl NameError {
    /// Returns the error code, for use with `leasehold explain`.
    #[must_use]
    pub fn code(&self) -> Code {
        Code::NAME
    }

    /// Returns advice, or valid names to use instead.
    #[must_use]
    pub fn help(&self) -> String {
        match &self.reason {
            Reason::Empty => "name the resource to lock, such as report:daily".to_owned(),
            Reason::Long { .. } => {
                "shorten it, or lock a hash of it and put the long text in the note".to_owned()
            }
            Reason::Character { .. } | Reason::Ends => self.suggestions(),
            Reason::Reserved => "names that start with lh: are reserved; choose another".to_owned(),
        }
    }

    fn suggestions(&self) -> String {
        let with = |to: char| -> String {
            let plain = |c: char| if c.is_ascii_alphanumeric() || "._-:/@=+".contains(c) { c } else { to };
            let text: String = self.name.chars().map(plain).collect();
            text.trim_matches(|c: char| !c.is_ascii_alphanumeric()).to_owned()
        };
        let dash = with('-');
        let mut colon = with(':');
        // The noun goes first.
        if let Some((when, what)) = colon.split_once(':').filter(|(first, _)| PERIODS.contains(first)) {
            colon = format!("{what}:{when}");
        }
        // A corrected name may still be invalid, for example if it has the reserved prefix.
        let mut names = vec![dash, colon];
        names.dedup();
        names.retain(|name| LockName::parse_plain(name).is_ok());
        if names.is_empty() {
            return "use letters, digits and . _ - : / @ = +, such as report:daily".to_owned();
        }
        names.join("   or   ")
    }
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match &self.reason {
            Reason::Empty => write!(f, "the lock name is empty"),
            Reason::Long { bytes, max } => {
                write!(f, "the lock name is too long: {bytes} bytes, the limit is {max}")
            }
            Reason::Character { at, what } if what.is_whitespace() && !what.is_control() => {
                write!(f, "{name:?} is not a lock name: blank at position {at}")
            }
            Reason::Character { at, what } => {
                write!(f, "{name:?} is not a lock name: {what:?} at position {at}")
            }
            Reason::Ends => {
                write!(f, "{name:?} is not a lock name: it must start and end with a letter or a digit")
            }
            Reason::Reserved => write!(f, "{name:?} is not a lock name: it starts with {RESERVED}"),
        }
    }
}

impl std::error::Error for NameError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_any_text_without_control_characters() {
        for good in ["a", "daily report", "Größe", "{a}*?,", &"x".repeat(512)] {
            assert_eq!(LockName::parse(good).unwrap().as_str(), good);
        }
        for bad in ["", "a\nb", "\u{7f}", &"x".repeat(513)] {
            assert!(LockName::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn parse_plain_rejects_and_suggests() {
        for good in ["a", "report:daily", "deploy:shop/prod", "a.b_c-d@e=f+1", &"x".repeat(200)] {
            assert!(LockName::parse_plain(good).is_ok(), "{good:?}");
        }
        for bad in ["a b", "a*", "{a}", "a,b", "a%", "-n", "a:", "lh:x", "ä", &"x".repeat(201)] {
            assert!(LockName::parse_plain(bad).is_err(), "{bad:?}");
        }
        let error = LockName::parse_plain("daily report").unwrap_err();
        assert_eq!(error.to_string(), r#""daily report" is not a lock name: blank at position 6"#);
        assert_eq!(error.help(), "daily-report   or   report:daily");
        // An invalid name is not suggested.
        assert_eq!(LockName::parse_plain("lh x").unwrap_err().help(), "lh-x");
    }

    #[test]
    fn namespace_is_a_prefix() {
        let name = LockName::parse("a").unwrap();
        assert_eq!(name.within("prod").unwrap().as_str(), "prod:a");
        assert_eq!(name.within("").unwrap(), name);
        assert!(name.within(&"x".repeat(512)).is_err());
    }
}
