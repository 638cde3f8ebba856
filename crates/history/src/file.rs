//! History files, written by processes that may be killed at any moment.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use super::{Record, RecordError};

/// The first line, which identifies the format and its version.
const HEADER: &str = "leasehold-history 1\n";

/// Appends records to a file.
///
/// Each record is one unbuffered `write(2)`, so a killed process loses no record that it wrote, and at most
/// its last line is partial. Each process has its own file.
#[derive(Debug)]
pub struct HistoryWriter(File);

impl HistoryWriter {
    /// Opens the file for appending, and writes the header if it is empty.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be opened or written.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let mut writer = Self(file);
        if writer.0.metadata()?.len() == 0 {
            writer.append(HEADER)?;
        }
        Ok(writer)
    }

    /// Appends one record.
    ///
    /// # Errors
    ///
    /// Returns an error if the write fails or is partial.
    pub fn write(&mut self, record: &Record) -> io::Result<()> {
        self.append(&format!("{record}\n"))
    }

    fn append(&mut self, line: &str) -> io::Result<()> {
        // Not `write_all`: the process could be killed between two writes of one line.
        let written = self.0.write(line.as_bytes())?;
        if written == line.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }
}

/// An error reading a history file.
#[derive(Debug)]
#[non_exhaustive]
pub enum FileError {
    /// The file cannot be read.
    Io(io::Error),
    /// The header is missing or has another version.
    Header(String),
    /// A complete line is not a valid record.
    Line {
        /// The line number, starting at 1.
        number: usize,
        /// The parse error.
        error: RecordError,
    },
}

impl std::fmt::Display for FileError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Io(error) => write!(f, "cannot read the history: {error}"),
            Self::Header(found) => write!(f, "unsupported history format: the file begins with {found:?}"),
            Self::Line { number, error } => write!(f, "line {number}: {error}"),
        }
    }
}

impl std::error::Error for FileError {}

/// Reads the records of one file, in order. Drops an unterminated last line, which a killed process can
/// leave. An empty file is an empty history.
///
/// # Errors
///
/// Returns an error if the file cannot be read, has the wrong header, or contains an invalid record.
pub fn read_history(path: impl AsRef<Path>) -> Result<Vec<Record>, FileError> {
    let mut text = Vec::new();
    File::open(path).and_then(|mut file| file.read_to_end(&mut text)).map_err(FileError::Io)?;
    parse(&text)
}

fn parse(text: &[u8]) -> Result<Vec<Record>, FileError> {
    // Anything after the last newline is a torn write.
    let whole = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let text = String::from_utf8_lossy(&text[..whole]);
    let mut lines = text.lines();
    match lines.next() {
        None => return Ok(Vec::new()),
        Some(header) if header == HEADER.trim_end() => {}
        Some(other) => return Err(FileError::Header(other.chars().take(40).collect())),
    }
    let record =
        |(at, line): (usize, &str)| line.parse().map_err(|error| FileError::Line { number: at + 2, error });
    lines.enumerate().map(record).collect()
}

#[cfg(test)]
mod tests {
    use leasehold_core::BootTime;

    use super::super::EventKind;
    use super::*;

    fn record(at: u64) -> Record {
        Record { at: BootTime::from_nanos(at), process: 1, claim: 1, what: EventKind::Queued }
    }

    #[test]
    fn reopening_appends_and_a_torn_last_line_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("1.history");
        HistoryWriter::open(&path).unwrap().write(&record(1)).unwrap();
        HistoryWriter::open(&path).unwrap().write(&record(2)).unwrap();
        assert_eq!(read_history(&path).unwrap(), [record(1), record(2)]);
        let whole = std::fs::read(&path).unwrap();
        for cut in 0..=whole.len() {
            let records = parse(&whole[..cut]).unwrap();
            assert!(records.len() <= 2 && (cut == whole.len() || records.len() < 2));
        }
    }

    #[test]
    fn corrupt_line_or_wrong_header_is_an_error() {
        let middle = format!("{HEADER}1 1 1 queu\n2 1 1 queued\n");
        assert!(matches!(parse(middle.as_bytes()), Err(FileError::Line { number: 2, .. })));
        assert!(matches!(parse(b"leasehold-history 2\n"), Err(FileError::Header(_))));
        assert!(matches!(parse(b"1 1 1 queued\n"), Err(FileError::Header(_))));
    }
}
