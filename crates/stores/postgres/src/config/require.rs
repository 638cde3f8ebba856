//! libpq's variables that restrict the login. The driver cannot check them itself.

use leasehold_core::UrlError;
use leasehold_sql::invalid_option;
use tokio_postgres::config::ChannelBinding;

use super::Environment;

const SCRAM: &str = "scram-sha-256";
/// The methods that the driver uses if a server asks for them.
const SUPPORTED: [&str; 4] = ["none", "password", "md5", SCRAM];
const UNSUPPORTED: [&str; 3] = ["gss", "sspi", "oauth"];

/// Applies `PGREQUIREAUTH`. Required channel binding is the driver's only way to refuse a method, and leaves only SCRAM.
pub(super) fn channel_binding(
    asked: ChannelBinding,
    env: Environment<'_>,
) -> Result<ChannelBinding, UrlError> {
    const NAME: &str = "PGREQUIREAUTH";
    let Some(value) = env(NAME) else { return Ok(asked) };
    let is_negated = value.starts_with('!');
    let listed = value.split(',').map(|entry| {
        let method = if is_negated { entry.strip_prefix('!')? } else { entry };
        (SUPPORTED.contains(&method) || UNSUPPORTED.contains(&method)).then_some(method)
    });
    let listed: Vec<_> = listed.collect::<Option<_>>().ok_or_else(|| {
        invalid_option(
            NAME,
            &value,
            "list methods such as scram-sha-256, either all or none with a leading !",
        )
    })?;
    let allows = |method| listed.contains(&method) != is_negated;
    if SUPPORTED.into_iter().all(allows) {
        return Ok(asked);
    }
    if allows(SCRAM) && asked != ChannelBinding::Disable {
        return Ok(ChannelBinding::Require);
    }
    let help =
        "only scram-sha-256 can be required, with TLS and channel binding: allow that, or unset the variable";
    Err(UrlError::new(format!("cannot enforce {NAME}={value}"), help))
}

/// Refuses `PGREQUIREPEER`, which concerns only a Unix socket.
pub(super) fn check_peer(is_socket: bool, env: Environment<'_>) -> Result<(), UrlError> {
    if is_socket && env("PGREQUIREPEER").is_some() {
        let help = "keep the socket in a directory that only the server can write to, and unset the variable";
        return Err(UrlError::new("cannot enforce PGREQUIREPEER", help));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forbidden_method_is_never_used() {
        for (value, expected) in [
            ("scram-sha-256", Some(ChannelBinding::Require)),
            ("md5,scram-sha-256", Some(ChannelBinding::Require)),
            ("!password,!none", Some(ChannelBinding::Require)),
            ("!gss", Some(ChannelBinding::Prefer)),
            ("md5", None),
            ("!scram-sha-256", None),
            ("!md5,password", None),
            ("scram", None),
        ] {
            let found = channel_binding(ChannelBinding::Prefer, &|_| Some(value.to_owned()));
            assert_eq!(found.ok(), expected, "{value}");
        }
    }
}
