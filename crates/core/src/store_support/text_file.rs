//! Reads the files that users write: UTF-8 of a limited size, perhaps with the byte order mark that some editors add.

use std::io::{self, ErrorKind, Read};

/// The largest text file, in MiB.
const MAX_TEXT_MIB: u64 = 1;

/// Reads a text file of at most 1 MiB, without its byte order mark.
///
/// # Errors
///
/// As [`read_bytes`], and [`ErrorKind::InvalidData`] if the file is not UTF-8.
pub fn read_text(file: impl Read) -> io::Result<String> {
    let bytes = read_bytes(file, MAX_TEXT_MIB)?;
    let text =
        str::from_utf8(&bytes).map_err(|_| io::Error::new(ErrorKind::InvalidData, "it is not UTF-8 text"))?;
    Ok(without_byte_order_mark(text).to_owned())
}

/// Like [`read_text`], but replaces what is not UTF-8 with U+FFFD.
///
/// # Errors
///
/// As [`read_bytes`].
pub fn read_text_lossy(file: impl Read) -> io::Result<String> {
    let bytes = read_bytes(file, MAX_TEXT_MIB)?;
    Ok(without_byte_order_mark(&String::from_utf8_lossy(&bytes)).to_owned())
}

/// Reads a file of at most `max_mib` MiB.
///
/// # Errors
///
/// Fails if reading does, and with [`ErrorKind::FileTooLarge`] if the file is larger.
pub fn read_bytes(file: impl Read, max_mib: u64) -> io::Result<Vec<u8>> {
    let max = max_mib << 20;
    let mut bytes = Vec::new();
    file.take(max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than {max_mib} MiB")));
    }
    Ok(bytes)
}

/// Removes the byte order mark from the start of a text.
#[must_use]
pub fn without_byte_order_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_is_removed() {
        assert_eq!(read_text(&b"\xef\xbb\xbfa\r\n"[..]).unwrap(), "a\r\n");
        assert_eq!(read_text_lossy(&b"\xef\xbb\xbfa\xe9"[..]).unwrap(), "a\u{fffd}");
    }

    #[test]
    fn other_encodings_and_large_files_are_refused() {
        assert_eq!(read_text(&b"\xff\xfea\0"[..]).unwrap_err().kind(), ErrorKind::InvalidData);
        assert_eq!(read_text(io::repeat(b'a').take(1 << 20)).unwrap().len(), 1 << 20);
        assert_eq!(read_text(io::repeat(b'a')).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
