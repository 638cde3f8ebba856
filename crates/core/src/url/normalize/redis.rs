//! Translates the URL options of redis-py, ioredis and Lettuce.

use super::parts::{Parts, merge, unescape};
use crate::url::{Scheme, UrlError, invalid};

/// Leasehold's options and their other names.
const RENAMED: [(&str, &[&str]); 6] = [
    ("ca", &["ssl_ca_certs"]),
    ("cert", &["ssl_certfile"]),
    ("key", &["ssl_keyfile"]),
    ("server_name", &["servername", "tls_server_name", "sni"]),
    ("sentinel_user", &["sentinel_username", "sentinelUsername"]),
    ("sentinel_password", &["sentinelPassword"]),
];

const YES: &[&str] = &["true", "yes", "1"];
const NO: &[&str] = &["false", "no", "0"];

/// Options about certificate checks, with the values that mean `tls_verify=full`, `ca` and `none`.
const VERIFICATION: [(&str, [&[&str]; 3]); 4] = [
    (
        "ssl_cert_reqs",
        [&["required", "cert_required", "optional", "cert_optional"], &[], &["none", "cert_none"]],
    ),
    ("ssl_check_hostname", [YES, NO, &[]]),
    ("verifyPeer", [&["full"], &["ca"], &["none"]]),
    ("skip_verify", [NO, &[], YES]),
];

/// Splits off Lettuce's `#master`. A `#` before an `@` belongs to the password.
pub(super) fn split_fragment(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once('#') {
        Some((rest, master)) if !master.contains(['@', '&']) => (rest, Some(master)),
        _ => (text, None),
    }
}

/// Rewrites the parts, and returns the scheme, which an option may have switched to TLS.
pub(super) fn rewrite(scheme: Scheme, parts: &mut Parts, is_lettuce: bool) -> Result<Scheme, UrlError> {
    let has_password = ["password", "password_file"].iter().any(|name| parts.get(name).is_some());
    if is_lettuce && parts.password.is_none() && !has_password {
        parts.password = Some(std::mem::take(&mut parts.user));
    }
    parts.lift_login()?;
    // Templates leave `:@` when there is no password.
    if parts.user.is_empty() {
        parts.password.take_if(|password| password.is_empty());
    }
    if scheme == Scheme::RedisUnix && parts.has_login() && !parts.path.starts_with('/') {
        return invalid(
            "a socket with a login needs an absolute path",
            "redis+unix://:password@/run/redis.sock",
        );
    }
    let scheme = tls(scheme, parts)?;
    for (own, others) in RENAMED {
        let Some(value) = parts.take(others)? else { continue };
        if !scheme.options().contains(&own) {
            let message = format!("{}: does not support {}=", scheme.as_str(), others.join("= or "));
            return invalid(message, format!("known: {}", scheme.options().join(", ")));
        }
        parts.options.push((own.to_owned(), value));
    }
    database(scheme, parts)?;
    timeout(scheme, parts)?;
    Ok(scheme)
}

/// Removes an option that has two kinds of values, and returns whether its value is one of `yes`.
fn flag(parts: &mut Parts, name: &str, yes: &[&str], no: &[&str]) -> Result<Option<bool>, UrlError> {
    if parts.get(name).is_some_and(|value| value.is_empty()) {
        return invalid(format!("{name}= has no value"), format!("write one of: {}", yes.join(", ")));
    }
    let Some(value) = parts.take(&[name])? else { return Ok(None) };
    let value = unescape(&value).to_ascii_lowercase();
    if !yes.contains(&value.as_str()) && !no.contains(&value.as_str()) {
        return invalid(format!("invalid value for {name}="), format!("write one of: {}", yes.join(", ")));
    }
    Ok(Some(yes.contains(&value.as_str())))
}

fn tls(mut scheme: Scheme, parts: &mut Parts) -> Result<Scheme, UrlError> {
    let encrypted = with_tls(scheme);
    for name in ["ssl", "tls"] {
        match (flag(parts, name, YES, NO)?, encrypted) {
            (Some(true), Some(encrypted)) => scheme = encrypted,
            (Some(true), None) => return invalid("a socket cannot use TLS", format!("remove {name}=")),
            (Some(false), Some(encrypted)) if scheme == encrypted => {
                return invalid(
                    format!("the URL asks for TLS, but {name}= turns it off"),
                    format!("remove {name}="),
                );
            }
            (Some(false) | None, _) => {}
        }
    }
    let mut asked = Vec::new();
    for (name, [full, issuer, none]) in VERIFICATION {
        let is_none = parts.get(name).is_some_and(|value| none.contains(&&*value.to_ascii_lowercase()));
        match (flag(parts, name, full, &[issuer, none].concat())?, encrypted == Some(scheme)) {
            (Some(true), false) => {
                let message = format!("{}: is not encrypted, so it cannot use {name}=", scheme.as_str());
                let help = encrypted.map(|scheme| format!("write {}:// to use TLS", scheme.as_str()));
                return invalid(message, help.unwrap_or_else(|| format!("remove {name}=")));
            }
            (Some(false), true) => asked.push(if is_none { "none" } else { "ca" }),
            (Some(_) | None, _) => {}
        }
    }
    // Each option turns off its own check, as in redis-py.
    let level = ["none", "ca"].into_iter().find(|level| asked.contains(level));
    parts.options.extend(level.map(|level| ("tls_verify".to_owned(), level.to_owned())));
    Ok(scheme)
}

/// Returns the scheme's TLS variant, which is itself if it already uses TLS.
fn with_tls(scheme: Scheme) -> Option<Scheme> {
    let pairs = [
        (Scheme::Redis, Scheme::Rediss),
        (Scheme::Valkey, Scheme::Valkeys),
        (Scheme::Tair, Scheme::Tairs),
        (Scheme::RedisSentinel, Scheme::RedissSentinel),
        (Scheme::RedisCluster, Scheme::RedissCluster),
        (Scheme::RedlockRedis, Scheme::RedlockRediss),
    ];
    pairs.into_iter().find(|(plain, tls)| scheme == *plain || scheme == *tls).map(|(_, tls)| tls)
}

/// Moves the database number, and Sentinel's master name, to the path. A socket keeps `db=`.
fn database(scheme: Scheme, parts: &mut Parts) -> Result<(), UrlError> {
    let number = parts.take(&["db", "database"])?;
    if number.as_ref().is_some_and(|number| number.parse::<u16>().is_err()) {
        return invalid("invalid database: expected a number", "for example db=1");
    }
    if scheme == Scheme::RedisUnix {
        parts.options.extend(number.map(|number| ("db".to_owned(), number)));
        return Ok(());
    }
    if !matches!(scheme, Scheme::RedisSentinel | Scheme::RedissSentinel) {
        return merge(&mut parts.path, number, "database");
    }
    let named = parts.take(&["sentinelMasterId", "master_name", "service_name"])?;
    if named.is_none() && number.is_none() {
        return Ok(());
    }
    let (master, database) = match parts.path.split_once('/') {
        Some(both) => both,
        None if named.is_some() && parts.path.parse::<u16>().is_ok() => ("", parts.path.as_str()),
        None => (parts.path.as_str(), ""),
    };
    let mut master = master.to_owned();
    let mut database = database.to_owned();
    merge(&mut master, named, "master name")?;
    merge(&mut database, number, "database")?;
    parts.path = if database.is_empty() { master } else { format!("{master}/{database}") };
    Ok(())
}

/// Turns another client's request timeout into `timeout=`, within that option's range. Redlock ignores it,
/// because a slow node must not use up a lease.
fn timeout(scheme: Scheme, parts: &mut Parts) -> Result<(), UrlError> {
    for (name, unit_millis) in [("socket_timeout", 1000.0), ("commandTimeout", 1.0), ("socketTimeout", 1.0)] {
        let Some(value) = parts.take(&[name])? else { continue };
        let number = unescape(&value).parse::<f64>().ok().filter(|number| *number >= 0.0);
        let Some(number) = number else {
            return invalid(format!("invalid value for {name}="), "write a number, or use timeout=2s");
        };
        if number > 0.0 && scheme.options().contains(&"timeout") && parts.get("timeout").is_none() {
            let millis = (number * unit_millis).clamp(10.0, 60_000.0);
            parts.options.push(("timeout".to_owned(), format!("{millis:.0}ms")));
        }
    }
    Ok(())
}
