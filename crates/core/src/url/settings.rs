//! URL settings that all stores parse alike: durations, files, secrets and server lists.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Endpoint, Secret, StoreUrl, UrlError, files, secret};
use crate::store_support::durations::parse_duration;

/// The default request timeout and its allowed range.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(1500);
const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);

impl Endpoint {
    /// Returns this endpoint with `default` as its port if it has none.
    #[must_use]
    pub fn or_port(&self, default: u16) -> Self {
        Self { host: self.host.clone(), port: Some(self.port.unwrap_or(default)) }
    }
}

impl StoreUrl {
    /// Returns the request timeout, from the `timeout` option.
    ///
    /// # Units and defaults
    ///
    /// 10 ms to 60 s. The default is 1.5 s.
    ///
    /// # Errors
    ///
    /// Fails if the value is not a duration in that range.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use leasehold_core::StoreUrl;
    ///
    /// let url: StoreUrl = "etcd://e1?timeout=2s".parse()?;
    /// assert_eq!(url.timeout()?, Duration::from_secs(2));
    /// # Ok::<(), leasehold_core::UrlError>(())
    /// ```
    pub fn timeout(&self) -> Result<Duration, UrlError> {
        self.timeout_or(DEFAULT_TIMEOUT)
    }

    /// Like [`timeout`](Self::timeout), with `default` as the default, for stores that typically respond more
    /// slowly.
    ///
    /// # Errors
    ///
    /// As [`timeout`](Self::timeout).
    pub fn timeout_or(&self, default: Duration) -> Result<Duration, UrlError> {
        self.span("timeout", default, TIMEOUT_RANGE, "10ms to 60s, such as timeout=1500ms")
    }

    /// Parses an option as a duration, with `default` as the default. `help` completes the advice "write ..."
    /// in the error, and should include an example.
    ///
    /// # Units and defaults
    ///
    /// A number with a unit, such as `1500ms`, `1.5s` or `2m`.
    ///
    /// # Errors
    ///
    /// Fails if the value is not a duration or is outside `within`.
    pub fn span(
        &self,
        option: &str,
        default: Duration,
        within: RangeInclusive<Duration>,
        help: &str,
    ) -> Result<Duration, UrlError> {
        let Some(text) = self.options.get(option) else { return Ok(default) };
        let duration = parse_duration(text).ok().filter(|duration| within.contains(duration));
        duration
            .ok_or_else(|| UrlError::new(format!("invalid value {option}={text:?}"), format!("write {help}")))
    }

    /// Reads the file that an option names.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read, or is larger than 4 MiB.
    pub fn file(&self, option: &str) -> Result<Option<Vec<u8>>, UrlError> {
        self.options.get(option).map(|path| files::read_file(option, path.as_ref())).transpose()
    }

    /// Reads a one-line secret, without its line ending, from the file that an option names. `what` describes
    /// the secret in errors, such as "the password".
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read, or does not contain exactly one non-empty line.
    pub fn secret(&self, option: &str, what: &str) -> Result<Option<Secret>, UrlError> {
        self.options.get(option).map(|path| secret::read_secret(option, path.as_ref(), what)).transpose()
    }

    /// Returns the password from the URL, or from the file that `password_file` names.
    ///
    /// # Errors
    ///
    /// Fails if both are given, or if the file does not contain a valid [secret](Self::secret).
    pub fn password_or_file(&self) -> Result<Option<Secret>, UrlError> {
        if self.password.is_some() && self.options.contains_key("password_file") {
            let message = "the URL has both a password and a password_file=";
            return Err(UrlError::new(message, "remove one of them"));
        }
        let in_file = self.secret("password_file", "the password")?;
        Ok(in_file.or_else(|| self.password.clone()))
    }

    /// Returns the servers, with `default` as the default port, for stores where a duplicate would count twice.
    /// `noun` is the word for one server in errors, such as "member".
    ///
    /// # Errors
    ///
    /// Fails if a server is listed twice. `help` is the error's advice.
    ///
    /// ```
    /// use leasehold_core::StoreUrl;
    ///
    /// let url: StoreUrl = "etcd://e1,e2:2380".parse()?;
    /// let members = url.each_once(2379, "member", "name each member once")?;
    /// assert_eq!(members[0].to_string(), "e1:2379");
    /// # Ok::<(), leasehold_core::UrlError>(())
    /// ```
    pub fn each_once(&self, default: u16, noun: &str, help: &str) -> Result<Vec<Endpoint>, UrlError> {
        let all: Vec<_> = self.hosts.iter().map(|host| host.or_port(default)).collect();
        let mut named = HashSet::new();
        let duplicate = all.iter().find(|host| !named.insert((host.host.to_ascii_lowercase(), host.port)));
        match duplicate {
            Some(duplicate) => {
                Err(UrlError::new(format!("the {noun} {duplicate} appears twice in the URL"), help))
            }
            None => Ok(all),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> StoreUrl {
        text.parse().unwrap()
    }

    #[test]
    fn durations_need_a_unit_and_are_bounded() {
        let timeout = |text: &str| url(&format!("etcd://a?timeout={text}")).timeout();
        assert_eq!(url("etcd://a").timeout().unwrap(), DEFAULT_TIMEOUT);
        for (text, millis) in [("10ms", 10), ("1.5s", 1500), ("60s", 60_000), ("1m", 60_000)] {
            assert_eq!(timeout(text).unwrap(), Duration::from_millis(millis));
        }
        for bad in ["9ms", "61s", "0s", "2", "ms", "s5", "-1s", "1d", "99999999999999999h"] {
            let error = timeout(bad).unwrap_err();
            assert_eq!(error.to_string(), format!("invalid value timeout={bad:?}"));
            assert_eq!(error.help(), "write 10ms to 60s, such as timeout=1500ms");
        }
    }

    #[test]
    fn password_file_is_one_line_and_excludes_an_inline_password() {
        let path = std::env::temp_dir().join(format!("leasehold-secret-{}", std::process::id()));
        let at = path.display();
        let with = |content: &[u8], url: &str| {
            std::fs::write(&path, content).unwrap();
            let password = url.parse::<StoreUrl>().unwrap().password_or_file();
            std::fs::remove_file(&path).unwrap();
            password
        };
        let there = format!("etcd://me@a?password_file={at}");
        for good in
            [&b"hunter2"[..], b"hunter2\n", b"hunter2\r\n", b"hunter2\n\n", b"\xef\xbb\xbfhunter2\r\n \r\n"]
        {
            assert_eq!(with(good, &there).unwrap().unwrap().expose(), "hunter2");
        }
        let long = [b'x'; secret::MAX_SECRET_BYTES + 1];
        for bad in [&b""[..], b"\n", b"hunter2\nhunter3", b"\nhunter2", b"hun\0ter2", b"\xff", &long] {
            let error = with(bad, &there).unwrap_err();
            assert_eq!(
                error.to_string(),
                format!("password_file={at} must contain exactly one line of text")
            );
            assert_eq!(error.help(), "put the password in it, and nothing else");
        }
        assert_eq!(with(b" p w \n", &there).unwrap().unwrap().expose(), " p w ");
        let huge = with(&vec![b'x'; (4 << 20) + 1], &there).unwrap_err();
        assert_eq!(huge.to_string(), format!("password_file={at} is larger than 4 MiB"));
        if cfg!(unix) {
            let endless = url("etcd://me@a?password_file=/dev/zero").password_or_file().unwrap_err();
            assert_eq!(endless.to_string(), "password_file=/dev/zero is larger than 4 MiB");
        }
        let both = with(b"hunter2", &format!("etcd://me:hunter3@a?password_file={at}")).unwrap_err();
        assert!(both.to_string().contains("both") && !format!("{both:?}").contains("hunter"));
        let gone = url(&there).password_or_file().unwrap_err();
        assert!(gone.to_string().starts_with(&format!("cannot read password_file={at}: ")), "{gone}");
        assert_eq!(url("etcd://me:pw@a").password_or_file().unwrap(), Some(Secret::new("pw")));
        assert_eq!(url("etcd://a").password_or_file().unwrap(), None);
    }

    #[test]
    fn duplicate_hosts_are_rejected_ignoring_case() {
        let parse = |text: &str| url(text).each_once(2379, "member", "name each member once");
        let all: Vec<_> = parse("etcd://a,a:1,[::1],A:2").unwrap().iter().map(Endpoint::to_string).collect();
        assert_eq!(all, ["a:2379", "a:1", "[::1]:2379", "A:2"]);
        for bad in ["etcd://a,b,A:2379", "etcd://A,b,a"] {
            let error = parse(bad).unwrap_err();
            assert!(error.to_string().to_lowercase().contains("member a:2379 appears twice"), "{error}");
            assert_eq!(error.help(), "name each member once");
        }
    }
}
