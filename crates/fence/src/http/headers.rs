//! The two headers that identify a request's lease.

use std::fmt;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use leasehold_core::{LockName, Token};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};

/// The header for the lock name. `%` and all characters other than visible ASCII are percent-encoded.
pub const LEASE_NAME: HeaderName = HeaderName::from_static("lease-name");
/// The header for the token, as a decimal number.
pub const LEASE_TOKEN: HeaderName = HeaderName::from_static("lease-token");

/// The ASCII characters that are percent-encoded in the lock name.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The lock name and token of the lease under which a request is sent.
///
/// ```
/// use http::HeaderMap;
/// use leasehold_core::{LockName, Token};
/// use leasehold_fence::http::LeaseHeaders;
///
/// // From a lease: LeaseHeaders::new(lease.name().clone(), lease.check()?)
/// let lease = LeaseHeaders::new(LockName::parse("report:daily")?, Token::new(41).unwrap());
/// let mut headers = HeaderMap::new();
/// lease.add_to(&mut headers);
/// assert_eq!(headers["lease-name"], "report:daily");
/// assert_eq!(headers["lease-token"], "41");
/// assert_eq!(LeaseHeaders::read(&headers)?, Some(lease));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeaseHeaders {
    name: LockName,
    token: Token,
}

impl LeaseHeaders {
    /// Creates the headers for a lease.
    #[must_use]
    pub const fn new(name: LockName, token: Token) -> Self {
        Self { name, token }
    }

    /// Returns the lock name.
    #[must_use]
    pub const fn name(&self) -> &LockName {
        &self.name
    }

    /// Returns the lease's token.
    #[must_use]
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Inserts both headers, replacing any existing values.
    pub fn add_to(&self, headers: &mut HeaderMap) {
        let name = utf8_percent_encode(self.name.as_str(), ENCODED).to_string();
        // The encoded name is visible ASCII, so this cannot fail.
        if let Ok(name) = HeaderValue::try_from(name) {
            headers.insert(LEASE_NAME, name);
            headers.insert(LEASE_TOKEN, HeaderValue::from(self.token.get()));
        }
    }

    /// Parses the headers of a request. Returns `None` if neither is present.
    ///
    /// # Errors
    ///
    /// Returns an error if only one header is present, or if either is duplicated or invalid.
    pub fn read(headers: &HeaderMap) -> Result<Option<Self>, BadHeaders> {
        let (name, token) = match (single_value(headers, &LEASE_NAME)?, single_value(headers, &LEASE_TOKEN)?)
        {
            (None, None) => return Ok(None),
            (Some(name), Some(token)) => (name, token),
            (None, Some(_)) => return Err(BadHeaders("Lease-Token without Lease-Name")),
            (Some(_), None) => return Err(BadHeaders("Lease-Name without Lease-Token")),
        };
        let name = percent_decode(name.as_bytes()).decode_utf8().ok();
        let name = name.and_then(|name| LockName::parse(&name).ok());
        let name = name.ok_or(BadHeaders("Lease-Name is not a valid lock name"))?;
        let digits = token.to_str().ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let token = digits.and_then(|digits| digits.parse().ok()).and_then(Token::new);
        let token = token.ok_or(BadHeaders("Lease-Token is not a number from 1 to 2^53 - 1"))?;
        Ok(Some(Self { name, token }))
    }
}

/// Returns a header's value. Rejects duplicates, because different readers could pick different values.
fn single_value<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a HeaderValue>, BadHeaders> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() { Err(BadHeaders("a Lease header appears twice")) } else { Ok(first) }
}

/// The error for invalid lease headers. Its message never includes their values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BadHeaders(&'static str);

impl fmt::Display for BadHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for BadHeaders {}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = pairs.iter().map(|(name, value)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        });
        pairs.collect()
    }

    #[test]
    fn lock_names_round_trip() {
        for name in ["order:17", "a b", "100%", "%20", "Größe", " edge ", "\u{2028}"] {
            let lease = LeaseHeaders::new(LockName::parse(name).unwrap(), Token::new(7).unwrap());
            let mut headers = headers(&[("lease-token", "1")]);
            lease.add_to(&mut headers);
            assert!(headers[LEASE_NAME].to_str().is_ok_and(|text| !text.contains(' ')), "{headers:?}");
            assert_eq!(LeaseHeaders::read(&headers), Ok(Some(lease)));
        }
    }

    #[test]
    fn rejects_invalid_headers() {
        assert_eq!(LeaseHeaders::read(&headers(&[("accept", "*/*")])), Ok(None));
        for invalid in [
            &[("lease-name", "a")][..],
            &[("lease-token", "1")],
            &[("lease-name", "a"), ("lease-token", "0")],
            &[("lease-name", "a"), ("lease-token", "+1")],
            &[("lease-name", "a"), ("lease-token", "9007199254740992")],
            &[("lease-name", ""), ("lease-token", "1")],
            &[("lease-name", "%ff"), ("lease-token", "1")],
            &[("lease-name", "%00"), ("lease-token", "1")],
        ] {
            assert!(LeaseHeaders::read(&headers(invalid)).is_err(), "{invalid:?}");
        }
        let mut twice = headers(&[("lease-name", "a"), ("lease-token", "1")]);
        twice.append(LEASE_TOKEN, HeaderValue::from_static("2"));
        assert!(LeaseHeaders::read(&twice).is_err());
    }
}
