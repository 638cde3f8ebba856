//! A URL split into parts that can be moved. Every part stays percent-encoded.

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use crate::url::{UrlError, invalid, split_socket_login};

/// The text after a scheme's colon.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) user: String,
    pub(super) password: Option<String>,
    /// The server list, or `None` in the URL of a socket.
    pub(super) hosts: Option<String>,
    pub(super) path: String,
    pub(super) options: Vec<(String, String)>,
}

impl Parts {
    /// Splits `//login@hosts/path?query`. Returns `None` without the slashes, which the parser reports.
    pub(super) fn of_hosts(text: &str) -> Option<Self> {
        let (rest, query) = text.split_once('?').unwrap_or((text, ""));
        let rest = rest.strip_prefix("//")?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        Some(Self::new(login, Some(hosts), path, query))
    }

    /// Splits `//login@/path?query`.
    pub(super) fn of_socket(text: &str) -> Result<Self, UrlError> {
        let (rest, query) = text.split_once('?').unwrap_or((text, ""));
        let (login, path) = split_socket_login(rest)?;
        Ok(Self::new(login, None, path, query))
    }

    fn new(login: &str, hosts: Option<&str>, path: &str, query: &str) -> Self {
        let (user, password) = login.split_once(':').map_or((login, None), |(user, rest)| (user, Some(rest)));
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Self {
            user: user.to_owned(),
            password: password.map(str::to_owned),
            hosts: hosts.map(str::to_owned),
            path: path.to_owned(),
            options: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    pub(super) fn has_login(&self) -> bool {
        !self.user.is_empty() || self.password.is_some()
    }

    /// Returns the decoded value of an option.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.options.iter().find(|(other, _)| other == name).map(|(_, value)| unescape(value))
    }

    /// Removes the options that have one of these names, in any case. Returns their value unless it is empty,
    /// encoded so that it can be put anywhere in a URL.
    pub(super) fn take(&mut self, names: &[&str]) -> Result<Option<String>, UrlError> {
        let is_named = |name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        let (taken, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.options).into_iter().partition(|(name, _)| is_named(name));
        self.options = kept;
        let mut found = String::new();
        for (_, value) in taken {
            let value = escape(&percent_decode_str(&value).collect::<Vec<_>>());
            merge(&mut found, Some(value), &format!("option {}", names.first().unwrap_or(&"")))?;
        }
        Ok(Some(found).filter(|value| !value.is_empty()))
    }

    /// Moves the user and password from the options to the login.
    pub(super) fn lift_login(&mut self) -> Result<(), UrlError> {
        let user = self.take(&["user", "username"])?;
        merge(&mut self.user, user, "user")?;
        match self.take(&["password"])? {
            Some(password) => merge(self.password.get_or_insert_default(), Some(password), "password"),
            None => Ok(()),
        }
    }

    /// Joins the parts into the text after a scheme's colon.
    pub(super) fn join(&self) -> String {
        let Self { user, password, hosts, path, options } = self;
        let password = password.as_ref().map_or_else(String::new, |password| format!(":{password}"));
        let login = if self.has_login() { format!("{user}{password}@") } else { String::new() };
        let pairs: Vec<_> = options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let query = pairs.join("&");
        match hosts {
            Some(hosts) => format!("//{login}{hosts}/{path}?{query}"),
            None if path.starts_with('/') => format!("//{login}{path}?{query}"),
            None => format!("{path}?{query}"),
        }
    }
}

/// Puts `value` in `place`. Clients disagree on which of two different values wins, so that is an error.
pub(super) fn merge(place: &mut String, value: Option<String>, what: &str) -> Result<(), UrlError> {
    let Some(value) = value.filter(|value| !value.is_empty()) else { return Ok(()) };
    if !place.is_empty() && !percent_decode_str(place).eq(percent_decode_str(&value)) {
        return invalid(format!("the URL gives the {what} twice, with different values"), "write it once");
    }
    *place = value;
    Ok(())
}

pub(super) fn escape(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}

pub(super) fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
