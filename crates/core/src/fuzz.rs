//! Properties of the name, URL and record parsers that hold for any input. Each function panics on a
//! violation. The fuzz targets and the tests below call them.

use std::time::Duration;

use crate::{Cooldown, LockName, Marker, MarkerKind, Record, Scheme, StoreUrl, encoding, redact};

/// The string that stands for a password in the inputs.
const SECRET: &str = "hunter2";

/// Checks that each line is either a valid name or is rejected with suggestions that are valid names.
pub fn names(input: &[u8]) {
    String::from_utf8_lossy(input).split('\n').for_each(name);
}

fn name(text: &str) {
    let parsed = LockName::parse(text);
    if let Ok(name) = &parsed {
        assert_eq!(name.as_str(), text);
        assert!((1..=512).contains(&text.len()) && !text.contains(char::is_control));
        if let Ok(inner) = name.within("prod") {
            assert_eq!(inner.as_str().strip_prefix("prod:"), Some(text));
        }
    }
    match LockName::parse_plain(text) {
        Ok(name) => assert_eq!(Ok(name), parsed),
        Err(error) => {
            let help = error.help();
            assert!(!help.is_empty() && !help.contains(char::is_control), "{help:?}");
            // The help is either a sentence or a list of suggested names.
            for word in help.split("   or   ").filter(|word| !word.contains(' ')) {
                assert!(LockName::parse_plain(word).is_ok(), "the suggestion {word:?} is not a valid name");
            }
        }
    }
}

/// Checks that a printed URL parses back unchanged apart from its password, and that neither the URL nor an
/// error reveals the password.
pub fn url(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let has_login = text.split_once(':').is_some_and(|(_, rest)| rest.starts_with("//"));
    assert!(!has_login || !is_secret(text) || !redact(text).contains(SECRET), "{}", redact(text));
    match text.parse::<StoreUrl>() {
        Ok(url) => {
            let shown = url.to_string();
            assert!(!shown.contains(char::is_control), "{shown:?}");
            let hidden = url.masked();
            assert_eq!(shown.parse().as_ref(), Ok(&hidden), "{shown:?}");
            // A socket's path starts with a slash, so its password ends at the last `@/`.
            let is_in_path = url.scheme == Scheme::RedisUnix
                && text.rsplit_once("@/").is_some_and(|(_, path)| path.contains(SECRET));
            assert!(
                !is_secret(text)
                    || is_in_path
                    || url.password.is_none()
                    || !format!("{url} {url:?}").contains(SECRET),
                "{url}"
            );
            if let Ok(timeout) = url.timeout() {
                assert!((10..=60_000).contains(&timeout.as_millis()), "{timeout:?}");
            }
        }
        Err(error) => {
            assert!(!error.help().is_empty(), "{error}");
            let printed = format!("{error} {error:?} {}", error.help());
            assert!(!is_secret(text) || !printed.contains(SECRET), "{printed}");
        }
    }
}

/// Returns whether `SECRET` appears only in the password, which ends at the last `@` however it is escaped.
fn is_secret(url: &str) -> bool {
    // Messages omit control characters, which can turn other text into the secret.
    if url.contains(char::is_control) {
        return false;
    }
    if url.matches(SECRET).count() != 1 {
        return false;
    }
    // `jdbc:` is a second scheme, not a user name.
    let login = url.split_once(':').and_then(|(scheme, rest)| {
        let is_jdbc = scheme.to_ascii_lowercase().ends_with("jdbc");
        if is_jdbc { rest.split_once(':').map(|(_, rest)| rest) } else { Some(rest) }
    });
    let login = login.and_then(|rest| rest.rsplit_once('@')).map(|(login, _)| login);
    // After an `=`, the `@` belongs to an option's value.
    let login = login.filter(|login| !login.contains('='));
    login.and_then(|login| login.split_once(':')).is_some_and(|(_, password)| password.contains(SECRET))
}

/// Checks that encoded lines have no control characters, and that they and the values in them round-trip.
pub fn line_of_words(input: &[u8]) {
    let texts: Vec<String> =
        input.split(|byte| *byte == b'\n').map(|text| String::from_utf8_lossy(text).into()).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let written = encoding::write(&texts);
    assert!(!written.iter().any(u8::is_ascii_control));
    assert!(encoding::read(&written).is_some_and(|read| read == texts), "{texts:?}");

    let Some(read) = encoding::read(input) else { return };
    let texts: Vec<&str> = read.iter().map(String::as_str).collect();
    assert_eq!(encoding::read(&encoding::write(&texts)), Some(read));
    let age = Duration::from_secs(1);
    if let Some(record) = Record::from_words(input, age) {
        assert_eq!(Record::from_words(&record.to_words(), age), Some(record));
    }
    if let Some(cooldown) = Cooldown::from_words(input) {
        assert_eq!(Cooldown::from_words(&cooldown.to_words()), Some(cooldown));
    }
    if let Ok(name) = LockName::parse("a")
        && let Some(mark) = Marker::from_words(MarkerKind::Once, &name, input)
    {
        assert_eq!(Marker::from_words(MarkerKind::Once, &name, &mark.to_words()), Some(mark));
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    fn name_parser_properties() {
        corpus::check("names", super::names);
    }

    #[test]
    fn url_parser_properties() {
        corpus::check("urls", super::url);
    }

    #[test]
    fn encoding_properties() {
        corpus::check("values", super::line_of_words);
    }
}
