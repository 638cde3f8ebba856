//! Recognizes StackExchange.Redis's connection string, which Azure shows for its caches:
//! `cache.redis.cache.windows.net:6380,password=KEY,ssl=True,abortConnect=False`.

use crate::url::{UrlError, invalid};

/// Options that mark a text as such a string, in lower case.
const OPTIONS: [&str; 6] = ["password", "ssl", "abortconnect", "user", "defaultdatabase", "allowadmin"];

/// Fails with the URL to write, if `text` is such a string.
pub(super) fn refuse_redis_string(text: &str) -> Result<(), UrlError> {
    let Some((address, rest)) = text.split_once(',') else { return Ok(()) };
    let options: Vec<(String, &str)> = rest
        .split(',')
        .filter_map(|option| option.split_once('='))
        .map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim()))
        .collect();
    let address = address.trim();
    if !is_address(address) || !options.iter().any(|(name, _)| OPTIONS.contains(&name.as_str())) {
        return Ok(());
    }
    let value = |wanted: &str| options.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value);
    let has_tls = value("ssl").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let scheme = if has_tls { "rediss" } else { "redis" };
    // That client uses another default port with TLS.
    let port = if has_tls && !address.contains(':') { ":6380" } else { "" };
    let user = if value("user").is_some() { "USER@" } else { "" };
    let database = value("defaultdatabase").and_then(|number| number.parse::<u32>().ok());
    let database = database.map_or_else(String::new, |number| format!("/{number}"));
    let url = format!("{scheme}://{user}{address}{port}{database}");
    let help = if value("password").is_some() {
        format!("write {url}?password_file=/path, and put the password or access key in that file")
    } else {
        format!("write {url}")
    };
    invalid("this is a connection string of StackExchange.Redis, not a URL", help)
}

/// Returns whether `text` is a host with an optional port. Anything else may contain a password.
fn is_address(text: &str) -> bool {
    let (host, port) = text.split_once(':').unwrap_or((text, "6379"));
    let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    // `sqlite:1,user=a` names a file.
    is_host && port.parse::<u16>().is_ok() && !host.eq_ignore_ascii_case("sqlite")
}

#[cfg(test)]
mod tests {
    use crate::StoreUrl;

    #[test]
    fn the_error_names_the_url_to_write_and_never_the_password() {
        for (text, url) in [
            (
                "locks.redis.cache.windows.net:6380,password=s3cret+/=,ssl=True,abortConnect=False",
                "rediss://locks.redis.cache.windows.net:6380?password_file=/path,",
            ),
            (
                "cache, SSL=true, user=app, password=s3cret, defaultDatabase=2",
                "rediss://USER@cache:6380/2?password_file",
            ),
            ("10.0.0.7:6379,abortConnect=false", "redis://10.0.0.7:6379"),
        ] {
            let error = text.parse::<StoreUrl>().unwrap_err();
            assert!(error.help().starts_with(&format!("write {url}")), "{}", error.help());
            assert!(!format!("{error} {}", error.help()).contains("s3cret"));
        }
    }
}
