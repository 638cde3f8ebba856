//! Keeps web pages of other sites from using the server through a visitor's browser, also by DNS rebinding.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderValue, header};

use crate::problem::{Problem, Result};

/// The host names under which the server may be reached.
#[derive(Debug)]
pub(crate) struct Hosts(Vec<String>);

impl Hosts {
    /// Accepts host names, with or without a scheme and a port.
    pub(crate) fn new(allowed: &[String]) -> Self {
        Self(allowed.iter().map(|text| host_of(authority_of(text.trim())).to_owned()).collect())
    }

    /// Checks the headers of a request that arrived at the address `local`. Any origin may load a public file.
    pub(crate) fn check(&self, headers: &HeaderMap, local: Option<IpAddr>, is_public: bool) -> Result<()> {
        let text = |value| HeaderValue::to_str(value).unwrap_or("?");
        let host = headers.get(header::HOST).map(text);
        let origin = headers.get(header::ORIGIN).map(text);
        let is_own = |name: &str| {
            let is_own_address = |address: IpAddr| address.is_loopback() || Some(address) == local;
            name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(is_own_address)
        };
        if let Some(name) = host.map(host_of).filter(|name| !is_own(name) && !self.allows(name)) {
            return Err(Problem::forbidden(format!(
                "the request's Host, {name}, is not one of this server's"
            ))
            .hint("start the server with --allow-host NAME, and let any proxy pass on the client's Host"));
        }
        // Another port of this machine is another site.
        let is_same = |origin: &str| host.is_some_and(|host| host.eq_ignore_ascii_case(origin));
        let is_foreign =
            |origin: &&str| !is_same(authority_of(origin)) && !self.allows(host_of(authority_of(origin)));
        if let Some(origin) = origin.filter(|origin| !is_public && is_foreign(origin)) {
            let detail =
                format!("the request's Origin, {origin}, differs from its Host, {}", host.unwrap_or("none"));
            return Err(Problem::forbidden(detail).hint(
                "if a proxy serves this page under another name, start the server with --allow-host NAME",
            ));
        }
        Ok(())
    }

    fn allows(&self, name: &str) -> bool {
        self.0.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
    }
}

fn authority_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

/// Removes the port, the brackets of an IPv6 address, and a final dot.
fn host_of(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() && (host.ends_with(']') || !host.contains(':')) => {
            host
        }
        _ => authority,
    };
    host.trim_start_matches('[').trim_end_matches([']', '.'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_own_and_allowed_names() {
        let hosts = Hosts::new(&["https://Locks.example:8443/".to_owned(), "fd00::7".to_owned()]);
        let accepts = |host: &'static str, origin: Option<&'static str>| {
            let mut headers = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(host))]);
            headers.extend(origin.map(|origin| (header::ORIGIN, HeaderValue::from_static(origin))));
            hosts.check(&headers, "10.0.0.5".parse().ok(), false).is_ok()
        };
        for host in
            ["localhost:7070", "[::1]:7070", "127.0.0.2", "10.0.0.5:1", "locks.example.", "[fd00::7]:80"]
        {
            assert!(accepts(host, None), "{host}");
        }
        for host in ["other.example", "localhost.other.example", "10.0.0.6", "localhost:1@other.example", ""]
        {
            assert!(!accepts(host, None), "{host}");
        }
        assert!(accepts("localhost:7070", Some("http://localhost:7070")));
        assert!(accepts("10.0.0.5:7070", Some("https://locks.example")));
        for origin in ["http://localhost:3000", "null", "https://other.example"] {
            assert!(!accepts("localhost:7070", Some(origin)), "{origin}");
        }
    }
}
