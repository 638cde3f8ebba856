//! Compares the store of a crontab line with the store that the current user has for the same lock.

use leasehold::config::Config;
use leasehold::{Scheme, StoreUrl};

use super::{Invocation, Parser, Problem, parse, problem};
use crate::context::crontab::shell_words::Word;

/// The stores' default ports, which a URL may leave out.
const DEFAULT_PORTS: [u16; 6] = [6379, 26379, 2379, 2181, 5432, 3306];

/// Returns a problem if the line selects another store. `variable` is the line's `LEASEHOLD_STORE`.
pub(super) fn check(
    words: &[Word],
    variable: Option<&str>,
    config: &Config,
    parser: Parser,
) -> Option<Problem> {
    let Invocation { global, name, .. } = parse(words, parser).ok()??;
    let text = global.store.as_deref().or(variable).filter(|text| !text.contains(['$', '`']))?;
    let named = || config.named_stores().into_iter().find(|store| store.name.as_deref() == Some(text));
    let theirs: StoreUrl = if text.contains(':') { text.parse().ok()? } else { named()?.url };
    let ours = config.store(Some(&name.to_string_lossy())).ok()?.url;
    (!may_share_locks(&theirs, &ours)).then(|| {
        problem(
            format!("the job uses {theirs}, but you use {ours}, so your commands do not see its lock"),
            "use the same store in both places, or check the job's store with leasehold doctor URL",
        )
    })
}

/// Returns whether two URLs may name the same locks. Logins, TLS and timeouts make no difference.
fn may_share_locks(a: &StoreUrl, b: &StoreUrl) -> bool {
    // A bare `sqlite:` is the default file of the job's user.
    if a.scheme == Scheme::Sqlite && a.path.is_empty() {
        return b.scheme == Scheme::Sqlite;
    }
    let servers = |url: &StoreUrl| -> Vec<_> {
        let port = |port: Option<u16>| port.filter(|port| !DEFAULT_PORTS.contains(port));
        url.hosts.iter().map(|server| (server.host.to_ascii_lowercase(), port(server.port))).collect()
    };
    let place = |url: &StoreUrl| {
        let path = Some(url.path.clone()).filter(|path| !path.is_empty() && path != "0");
        let is_redisson = url.options.get("layout").is_some_and(|layout| layout.starts_with("redisson"));
        (path, url.options.get("prefix").cloned(), url.options.get("schema").cloned(), is_redisson)
    };
    let of_a = servers(a);
    let of_b = servers(b);
    (of_a == of_b || of_a.iter().any(|server| of_b.contains(server))) && place(a) == place(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_location_counts() {
        let same = |a: &str, b: &str| may_share_locks(&a.parse().unwrap(), &b.parse().unwrap());
        assert!(same("redis://h", "rediss://me:pw@H:6379/0?timeout=1s"));
        assert!(same("etcd://a,b", "etcd://b,c"));
        for other in ["redis://g", "redis://h:6380", "redis://h/1", "redis://h?prefix=x", "sqlite:"] {
            assert!(!same(other, "redis://h"), "{other}");
        }
    }
}
