//! Moves the login, servers and database of a SQL store from the options to their places in the URL. All other
//! options keep their names, except that of `sslnegotiation`, which is matched in any case.

use super::parts::{Parts, merge, unescape};
use crate::url::{Scheme, UrlError, invalid};

/// The options that name a socket, which replaces the host.
const SOCKET_OPTIONS: [&str; 3] = ["host", "socket", "unix_socket"];

pub(super) fn rewrite(scheme: Scheme, parts: &mut Parts) -> Result<(), UrlError> {
    parts.lift_login()?;
    let database = parts.take(&["dbname"])?;
    merge(&mut parts.path, database, "database")?;
    if scheme == Scheme::Postgres
        && parts.take(&["sslnegotiation"])?.is_some_and(|value| value.eq_ignore_ascii_case("direct"))
    {
        parts.options.push(("sslnegotiation".to_owned(), "direct".to_owned()));
    }
    let mut hosts = parts.hosts.take().unwrap_or_default();
    let (host, port) = hosts.split_at(hosts.find(':').unwrap_or(hosts.len()));
    let is_socket = |name: &&str| parts.get(name).is_some_and(|value| value.starts_with('/'));
    if host.is_empty() && SOCKET_OPTIONS.iter().any(is_socket) {
        hosts = format!("localhost{port}");
    } else if scheme == Scheme::Postgres && unescape(host).starts_with('/') && parts.get("host").is_none() {
        parts.options.push(("host".to_owned(), host.replace('&', "%26")));
        hosts = format!("localhost{port}");
    } else if hosts.is_empty()
        && let Some(list) = parts.take(&["host"])?
    {
        hosts = unescape(&list).split(',').map(bracketed).collect::<Result<Vec<_>, _>>()?.join(",");
    }
    if !hosts.is_empty()
        && let Some(ports) = parts.take(&["port"])?
    {
        hosts = with_ports(&hosts, &unescape(&ports))?;
    }
    parts.hosts = Some(hosts);
    Ok(())
}

/// Checks an entry of `host=`, and puts an IPv6 address in brackets.
fn bracketed(host: &str) -> Result<String, UrlError> {
    if !host.chars().all(|c| c.is_alphanumeric() || ".-_:".contains(c)) {
        return invalid(
            "invalid host=",
            "write host names or addresses with commas, or one socket directory",
        );
    }
    Ok(if host.matches(':').count() > 1 { format!("[{host}]") } else { host.to_owned() })
}

/// Applies `port=`, which has one port for all hosts or one for each.
fn with_ports(hosts: &str, ports: &str) -> Result<String, UrlError> {
    let hosts: Vec<_> = hosts.split(',').collect();
    let ports: Vec<_> = ports.split(',').collect();
    let are_numbers = ports.iter().all(|port| port.chars().all(|c| c.is_ascii_digit()));
    if !are_numbers || (ports.len() != 1 && ports.len() != hosts.len()) {
        return invalid("invalid port=", "write one port, or one for each host");
    }
    let mut endpoints = Vec::new();
    for (host, port) in hosts.into_iter().zip(ports.into_iter().cycle()) {
        let (host, own) = host.rsplit_once(':').filter(|_| !host.ends_with(']')).unwrap_or((host, ""));
        let mut own = own.to_owned();
        merge(&mut own, Some(port.to_owned()), "port")?;
        endpoints.push(if own.is_empty() { host.to_owned() } else { format!("{host}:{own}") });
    }
    Ok(endpoints.join(","))
}
