//! Keeps passwords out of output: in free text, and in a parsed URL.

use std::fmt;

use super::{Secret, StoreUrl};

const MASK: &str = "***";
/// The endings of option names whose values are secret.
const SECRET_NAMES: [&str; 4] = ["password", "passwd", "pwd", "secret"];

/// Masks the passwords in text that may contain a connection string, such as a command line argument.
///
/// The text need not be valid, so the end of a password cannot be trusted: a login is masked up to the last
/// `@`, and an option such as `password=` up to the end of the text.
///
/// ```
/// use leasehold_core::redact;
///
/// assert_eq!(redact("redis://locks:a/b@cache-1"), "redis://locks:***@cache-1");
/// assert_eq!(redact("host=db-1 password='a b'"), "host=db-1 password=***");
/// ```
#[must_use]
pub fn redact(text: &str) -> String {
    match (login_secret(text), secret_value(text)) {
        (None, None) => text.to_owned(),
        (None, Some(value)) => format!("{}{MASK}", &text[..value]),
        (Some((start, end)), None) => format!("{}{MASK}{}", &text[..start], &text[end..]),
        (Some((start, end)), Some(value)) if value <= end => format!("{}{MASK}", &text[..start.min(value)]),
        (Some((start, end)), Some(value)) => format!("{}{MASK}{}{MASK}", &text[..start], &text[end..value]),
    }
}

/// Returns the start and end of the secret part of a URL's login.
fn login_secret(text: &str) -> Option<(usize, usize)> {
    let (before, rest) = text.split_once("://")?;
    let (login, address) = rest.rsplit_once('@')?;
    let start = before.len() + "://".len();
    let end = start + login.len();
    if let Some((user, _)) = login.split_once(':') {
        return Some((start + user.len() + 1, end));
    }
    // redis-cli and Lettuce read a login without a colon as a password.
    let before = before.to_ascii_lowercase();
    let is_redis = ["redis", "valkey", "tair", "unix"].iter().any(|name| before.contains(name));
    (is_redis && !address.contains("password_file=")).then_some((start, end))
}

/// Returns the offset of the first secret option's value.
fn secret_value(text: &str) -> Option<usize> {
    text.match_indices('=').find(|(at, _)| is_secret_option(text[..*at].trim_end())).map(|(at, _)| at + 1)
}

fn is_secret_option(name: &str) -> bool {
    SECRET_NAMES.iter().any(|ending| {
        let tail = name.len().checked_sub(ending.len()).and_then(|start| name.get(start..));
        tail.is_some_and(|tail| tail.eq_ignore_ascii_case(ending))
    })
}

/// Returns whether an error may quote `word` of the connection string `text`. Anything after `password=` may
/// be the rest of a password that was not escaped.
pub(super) fn is_quotable(word: &str, text: &str) -> bool {
    let is_plain = word.len() <= 40 && word.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c));
    is_plain && secret_value(text).is_none_or(|value| text[..value].contains(word))
}

impl StoreUrl {
    /// Returns whether the URL contains a password, in its login or in an option.
    #[must_use]
    pub fn has_secret(&self) -> bool {
        self.password.is_some() || self.options.keys().any(|name| is_secret_option(name))
    }

    /// Formats the URL with its passwords removed instead of masked, for a process that has its own copy of
    /// them.
    #[must_use]
    pub fn without_secrets(&self) -> String {
        let mut url = Self { password: None, ..self.clone() };
        url.options.retain(|name, _| !is_secret_option(name));
        if self.user_may_be_password() {
            url.user = None;
        }
        Unmasked(&url).to_string()
    }

    /// Returns a copy in which every secret is replaced by the mask.
    pub(crate) fn masked(&self) -> Self {
        let mut url = Self { password: self.password.as_ref().map(|_| Secret::new(MASK)), ..self.clone() };
        if self.user_may_be_password() {
            url.user = Some(MASK.to_owned());
        }
        for (_, value) in url.options.iter_mut().filter(|(name, _)| is_secret_option(name)) {
            MASK.clone_into(value);
        }
        url
    }

    /// Returns whether a wrong separator left a password in a part of the URL that is printed.
    pub(super) fn has_misplaced_password(&self) -> bool {
        let Self { scheme: _, user, password: _, hosts, path, options } = self;
        let is_free_text = |name: &str| matches!(name, "prefix" | "options") || is_secret_option(name);
        let values = options.iter().filter(|(name, _)| !is_free_text(name)).map(|(_, value)| value);
        let mut printed = hosts.iter().map(|host| &host.host).chain(user).chain([path]).chain(values);
        printed.any(|text| text.to_ascii_lowercase().contains("password="))
    }

    fn user_may_be_password(&self) -> bool {
        let has_password = self.password.is_some() || self.options.contains_key("password_file");
        self.scheme.is_redis() && self.user.is_some() && !has_password
    }
}

/// Prints a URL whose secrets are already masked or removed.
struct Unmasked<'a>(&'a StoreUrl);

impl fmt::Display for Unmasked<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.write(f)
    }
}

impl fmt::Display for StoreUrl {
    /// Prints the URL with its passwords masked.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.masked().write(f)
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scheme, user, password, hosts, path, options } = self.masked();
        f.debug_struct("StoreUrl")
            .field("scheme", &scheme)
            .field("user", &user)
            .field("password", &password)
            .field("hosts", &hosts)
            .field("path", &path)
            .field("options", &options)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every place where a client puts a password, and some where a typo does.
    const TEMPLATES: &[&str] = &[
        "redis://me:{}@h/0",
        " 'REDISS://:{}@h' ",
        "redis://{}@h",
        "redis://h?password={}",
        "redis://h?db=1&password={}&username=me",
        "redis://h,password={},ssl=True",
        "redis+unix://:{}@/run/redis.sock",
        "unix://me:{}@/run/redis.sock?db=1",
        "unix:///run/redis.sock?password={}",
        "redis-sentinel://{}@s1,s2/0#main",
        "redis+sentinel://s1/main?sentinel_password={}",
        "h:6380,password={},ssl=True",
        "host=h user=me password={} dbname=app",
        "host=h password = '{}'",
        "host=h user= password={}",
        "host=h;password={}",
        "Server=h;Pwd={};",
        "DATABASE_URL=postgres://me:{}@h/app",
        "postgresql+psycopg://me:{}@h/app",
        "postgres://me@h/app&password={}",
        "postgres://me@h/app?sslmode=require;password={}",
        "jdbc:mysql://h/app?user=me&password={}",
        "https://me:{}@h",
        "mongodb://me:{}@h",
    ];

    #[test]
    fn no_part_of_a_password_is_printed() {
        let delimiters: Vec<char> = ":/?@&=#%,;'\"\\ +[]é".chars().collect();
        let mut random = fastrand::Rng::with_seed(27);
        for template in TEMPLATES {
            for _ in 0..300 {
                let mut password = "Zq".to_owned();
                for _ in 0..random.usize(..4) {
                    password.push(delimiters[random.usize(..delimiters.len())]);
                    password.push_str("Zq");
                }
                // A colon would make the first part a user name.
                let is_whole_login = template.contains("//{}@");
                let password = if is_whole_login { password.replace(':', "") } else { password };
                let text = template.replace("{}", &password);
                let printed = match text.parse::<StoreUrl>() {
                    Ok(url) => format!("{url} {url:?} {}", url.without_secrets()),
                    Err(error) => format!("{error} {error:?}"),
                };
                assert!(!printed.contains("Zq"), "{text}: {printed}");
                assert!(!redact(&text).contains("Zq"), "{text}: {}", redact(&text));
            }
        }
    }

    #[test]
    fn text_without_a_password_is_unchanged() {
        for text in ["postgres://me@h/app", "redis://me@h?password_file=/p", "ssh://git@h", "--token=5", "é="]
        {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn removing_secrets_keeps_the_user() {
        let url: StoreUrl = "redis+sentinel://me:a@s1/main?sentinel_password=b".parse().unwrap();
        assert_eq!(url.to_string(), "redis+sentinel://me:***@s1/main?sentinel_password=***");
        assert_eq!(url.without_secrets(), "redis+sentinel://me@s1/main");
    }
}
