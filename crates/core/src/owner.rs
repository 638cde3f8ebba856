//! A claim's owner and note, which other users of the lock can read.

use std::fmt;
use std::sync::Arc;

/// The human-readable identity of the client that submits claims.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Owner {
    /// The host name.
    pub host: String,
    /// The user name, or the numeric id if the user has no name.
    pub user: String,
    /// The process id.
    pub pid: u32,
    /// The program name, such as `report.sh`.
    pub program: String,
    /// A short tag that distinguishes clients within one process.
    pub tag: String,
}

impl Owner {
    /// Returns the owner's public id, `host/pid/tag`. It authorises nothing: only a [`ClaimId`](crate::ClaimId) does.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.host, self.pid, self.tag)
    }
}

/// A holder's message to other users of the lock: at most 1,000 bytes, without control characters.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Note(Option<Arc<str>>);

impl Note {
    /// The maximum length of a note, in bytes.
    pub const MAX_BYTES: usize = 1000;

    /// The empty note.
    pub const NONE: Self = Self(None);

    /// Parses a note. An empty string gives [`Note::NONE`].
    ///
    /// # Errors
    ///
    /// Fails if the text is over 1,000 bytes or contains a control character (notes are shown in other users'
    /// terminals).
    pub fn parse(text: &str) -> Result<Self, NoteError> {
        if text.is_empty() {
            return Ok(Self::NONE);
        }
        if text.len() > Self::MAX_BYTES {
            return Err(NoteError::Long { bytes: text.len() });
        }
        match text.chars().find(|c| c.is_control()) {
            Some(found) => Err(NoteError::Control { found }),
            None => Ok(Self(Some(text.into()))),
        }
    }

    /// Returns the text, or `None` for the empty note.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl fmt::Debug for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Note({:?})", self.text().unwrap_or(""))
    }
}

/// The error for an invalid note.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoteError {
    /// The note is too long.
    #[error("the note is too long: {bytes} bytes, the limit is {}", Note::MAX_BYTES)]
    Long {
        /// The note's length in bytes.
        bytes: usize,
    },
    /// The note contains a control character, which could garble a reader's terminal.
    #[error(
        "invalid note: control character {found:?} is not allowed, because notes are shown in \
                   terminals"
    )]
    Control {
        /// The first control character.
        found: char,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_reject_long_text_and_control_characters() {
        assert_eq!(Note::parse("").unwrap(), Note::NONE);
        assert_eq!(Note::parse("job #5512").unwrap().text(), Some("job #5512"));
        assert!(Note::parse("\u{1b}[31mred").is_err());
        assert!(Note::parse(&"x".repeat(1001)).is_err());
    }
}
