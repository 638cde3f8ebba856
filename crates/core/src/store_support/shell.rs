//! Quotes the words of suggested shell commands.

/// Quotes a word if a shell would otherwise change it.
#[must_use]
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:=@%+,^".contains(c);
    if !word.is_empty() && word.chars().all(plain) { word.to_owned() } else { single_quoted(word) }
}

/// Single-quotes text so that a shell expands nothing in it.
#[must_use]
pub fn single_quoted(text: &str) -> String {
    // `quote` leaves some words bare that bash would expand, such as `{a,b}`.
    let quoted = shell_words::quote(text);
    if quoted == text { format!("'{text}'") } else { quoted.into_owned() }
}
