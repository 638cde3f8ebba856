//! Reads the password, key and certificate files that options name.

use std::io::Read as _;
use std::path::Path;

use super::{Secret, UrlError};

/// The maximum length of a secret. A longer one is probably the wrong file.
pub(super) const MAX_SECRET_BYTES: usize = 4096;
/// The maximum size of any file, in MiB. A system's whole CA bundle takes about a quarter of one.
const MAX_FILE_MIB: usize = 4;

/// Reads the file that `option` names.
///
/// # Errors
///
/// Fails if the file cannot be read, or is too large.
pub fn read_file(option: &str, path: &Path) -> Result<Vec<u8>, UrlError> {
    let (mut bytes, shown, max) = (Vec::new(), path.display(), MAX_FILE_MIB << 20);
    let read = std::fs::File::open(path).and_then(|file| file.take(max as u64 + 1).read_to_end(&mut bytes));
    match read {
        Ok(size) if size <= max => Ok(bytes),
        Ok(_) => Err(UrlError::new(
            format!("{option}={shown} is larger than {MAX_FILE_MIB} MiB"),
            "check that this is the right file",
        )),
        Err(error) => Err(UrlError::new(
            format!("cannot read {option}={shown}: {error}"),
            "make the file readable by this user",
        )),
    }
}

/// Reads a one-line secret. Ignores what editors add: a byte order mark, the line ending and trailing blank lines.
///
/// # Errors
///
/// Fails if the file cannot be read or has other content. The error names `option`, and calls the secret `what`.
pub fn read_secret(option: &str, path: &Path, what: &str) -> Result<Secret, UrlError> {
    let text = String::from_utf8(read_file(option, path)?).unwrap_or_default();
    let mut lines = text.strip_prefix('\u{feff}').unwrap_or(&text).split('\n');
    let secret = lines.next().unwrap_or_default();
    let secret = secret.strip_suffix('\r').unwrap_or(secret);
    let is_valid = (1..=MAX_SECRET_BYTES).contains(&secret.len()) && !secret.contains('\0');
    if !is_valid || lines.any(|line| !line.trim().is_empty()) {
        return Err(UrlError::new(
            format!("{option}={} must contain exactly one line of text", path.display()),
            format!("put {what} in it, and nothing else"),
        ));
    }
    Ok(Secret::new(secret))
}
