//! Health checks: the members of the replica set, and TLS.

use leasehold_adapter::Result;
use leasehold_core::{Check, Code};
use mongodb::bson::doc;

use crate::conn::Server;

pub(crate) async fn describe(server: &Server) -> Result<String> {
    let build = server.client.database("admin").run_command(doc! {"buildInfo": 1}).await;
    let build = build.map_err(|error| server.failure(&error))?;
    let topology = match server.hello.get_str("setName") {
        Ok(name) => format!("replica set {name}"),
        Err(_) if server.is_sharded() => "sharded".to_owned(),
        Err(_) => "standalone".to_owned(),
    };
    let user = server.user.as_ref().map_or_else(|| "no login".to_owned(), |user| format!("as user {user:?}"));
    let tls = if server.tls.is_some() { "on" } else { "off" };
    Ok(format!("MongoDB {}, {topology}, TLS {tls}, {user}", build.get_str("version").unwrap_or("?")))
}

pub(crate) fn checkup(server: &Server) -> Vec<Check> {
    const NAME: &str = "members";
    let count = |field| server.hello.get_array(field).map_or(0, Vec::len);
    let (members, arbiters) = (count("hosts") + count("passives"), count("arbiters"));
    let members = match members {
        _ if server.is_sharded() => Check::ok(NAME, "a sharded cluster"),
        0 => Check::ok(NAME, "a standalone server: waiters poll, and locks are unavailable if it fails"),
        1 if arbiters == 0 => Check::ok(NAME, "one member: locks are unavailable if it fails"),
        1 | 2 => Check::warning(
            NAME,
            Code::FAILOVER,
            format!(
                "{members} members have data, and locks are unavailable if one fails; an arbiter does not acknowledge writes"
            ),
            "use three members with data: rs.add(\"HOST:PORT\")",
        ),
        _ => Check::ok(NAME, format!("{members} members with data; a majority acknowledges each write")),
    };
    let tls = match server.tls {
        Some(true) => Check::ok("cleartext", "TLS"),
        Some(false) => Check::warning(
            "cleartext",
            Code::WEAK_TLS,
            "the server's certificate is not verified",
            "replace tlsAllowInvalidCertificates with tlsCAFile=PATH",
        ),
        None => Check::ok("cleartext", "no TLS; a SCRAM login does not send the password"),
    };
    vec![members, tls]
}
