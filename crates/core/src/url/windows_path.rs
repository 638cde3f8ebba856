//! The spellings of a Windows path in a `sqlite:` URL.

/// Escapes the `?` of `\\?\C:\x`, which `canonicalize` returns, so that it does not start the options.
pub(super) fn escape_verbatim_prefix(text: &str) -> String {
    let is_verbatim = text.trim_start_matches('/').starts_with(r"\\?\");
    if is_verbatim { text.trim_start_matches('/').replacen('?', "%3F", 1) } else { text.to_owned() }
}

/// Turns the `/C:/x` of `sqlite:///C:/x` into `C:/x`.
pub(super) fn strip_slashes_before_drive(path: &str) -> &str {
    let rest = path.trim_start_matches('/');
    if matches!(rest.as_bytes(), [drive, b':', ..] if drive.is_ascii_alphabetic()) { rest } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_start_of_a_path_changes() {
        assert_eq!(escape_verbatim_prefix(r"///\\?\C:\x?group=a"), r"\\%3F\C:\x?group=a");
        assert_eq!(escape_verbatim_prefix(r"//C:\x?group=a"), r"//C:\x?group=a");
        for (path, stripped) in
            [("/C:/x", "C:/x"), (r"//d:\x", r"d:\x"), ("/x", "/x"), ("//host/c:", "//host/c:")]
        {
            assert_eq!(strip_slashes_before_drive(path), stripped);
        }
    }
}
