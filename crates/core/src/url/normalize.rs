//! Rewrites the connection strings of other clients into Leasehold's own URL syntax. A URL that is already in
//! that syntax keeps its meaning. Errors here never quote a value.

mod aliases;
mod dotnet;
mod ignored;
mod keywords;
mod parts;
mod redis;
mod separators;
mod sql;

use parts::Parts;
pub(super) use separators::hides_option;

use super::{Scheme, UrlError, invalid};

/// Returns the scheme, and the text after its colon in Leasehold's syntax.
pub(super) fn normalize(text: &str) -> Result<(Scheme, String), UrlError> {
    let text = unquote(text);
    if keywords::is_keyword_form(text) {
        let mut parts = keywords::parse(text)?;
        sql::rewrite(Scheme::Postgres, &mut parts)?;
        ignored::remove(Scheme::Postgres, &mut parts);
        return Ok((Scheme::Postgres, parts.join()));
    }
    dotnet::refuse_redis_string(text)?;
    let jdbc = text.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("jdbc"));
    let Some((name, rest)) = jdbc.map_or(text, |(_, url)| url).split_once(':') else {
        return invalid("invalid store URL: it has no scheme", aliases::known());
    };
    let name = name.to_ascii_lowercase();
    let scheme = aliases::resolve(&name).filter(|scheme| jdbc.is_none() || scheme.is_sql());
    let Some(mut scheme) = scheme else { return Err(aliases::unknown(&name, rest, jdbc.is_some())) };
    separators::check_url(scheme, rest)?;
    if !scheme.is_redis() && !scheme.is_sql() && !scheme.is_mongodb() {
        return Ok((scheme, rest.to_owned()));
    }
    let (rest, master) = if name.ends_with("-sentinel") { redis::split_fragment(rest) } else { (rest, None) };
    let parts =
        if scheme == Scheme::RedisUnix { Some(Parts::of_socket(rest)?) } else { Parts::of_hosts(rest) };
    let Some(mut parts) = parts else { return Ok((scheme, rest.to_owned())) };
    if scheme.is_redis() {
        parts.options.extend(master.map(|master| ("sentinelMasterId".to_owned(), master.to_owned())));
        let is_lettuce = name.ends_with("-sentinel") || name == "redis-socket";
        scheme = redis::rewrite(scheme, &mut parts, is_lettuce)?;
    } else if scheme.is_sql() {
        // These two JDBC drivers decode the query as a form. MariaDB's does not.
        if jdbc.is_some() && scheme != Scheme::Mariadb {
            parts.options.iter_mut().for_each(|(_, value)| *value = value.replace('+', "%20"));
        }
        sql::rewrite(scheme, &mut parts)?;
    }
    ignored::remove(scheme, &mut parts);
    Ok((scheme, parts.join()))
}

/// Removes the blanks and quotes that config files, crontabs and `.env` files add. In a path, these would name
/// a different store.
fn unquote(text: &str) -> &str {
    let text = text.trim();
    let inside = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).map_or(text, str::trim)
}

#[cfg(test)]
mod tests;
