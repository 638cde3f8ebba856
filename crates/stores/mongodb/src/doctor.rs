//! Health checks: the user's permissions, the members of the replica set, and TLS.

mod sharded;

use leasehold_adapter::Result;
use leasehold_core::{Check, Code};
use mongodb::bson::{Bson, Document, doc};

use crate::conn::Server;
use crate::error::grant_help;

const REQUIRED: [&str; 4] = ["find", "insert", "update", "remove"];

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

/// Checks the actions on the collection, unless the server does not list the user's privileges.
async fn rights(server: &Server) -> Option<Check> {
    let command = doc! {"connectionStatus": 1, "showPrivileges": true};
    let status = server.client.database("admin").run_command(command).await.ok()?;
    let privileges = status.get_document("authInfo").ok()?.get_array("authenticatedUserPrivileges").ok()?;
    let namespace = server.collection.namespace();
    let covers = |resource: &Document| {
        let has = |field, name: &str| resource.get_str(field).is_ok_and(|it| it.is_empty() || it == name);
        resource.contains_key("anyResource") || has("db", &namespace.db) && has("collection", &namespace.coll)
    };
    let granted: Vec<_> = (privileges.iter().filter_map(Bson::as_document))
        .filter(|privilege| privilege.get_document("resource").is_ok_and(covers))
        .flat_map(|privilege| privilege.get_array("actions").into_iter().flatten().filter_map(Bson::as_str))
        .collect();
    // A server without access control lists none, and allows everything.
    if granted.is_empty() {
        return None;
    }
    let lacks = |action: &str| !granted.contains(&action) && !granted.contains(&"anyAction");
    let missing = REQUIRED.into_iter().filter(|it| lacks(it)).collect::<Vec<_>>();
    let fix = grant_help(&namespace.db);
    let effects = [
        (lacks("changeStream") && server.is_replicated(), "without changeStream, waiters poll"),
        (lacks("createIndex"), "without createIndex, a listing also reads the idle locks"),
    ];
    let effects: Vec<_> = effects.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();
    Some(if !missing.is_empty() {
        Check::failed("rights", Code::RIGHTS, format!("missing on {namespace}: {}", missing.join(", ")), fix)
    } else if !effects.is_empty() {
        Check::warning("rights", Code::RIGHTS, effects.join("; "), fix)
    } else {
        Check::ok("rights", format!("all that is needed on {namespace}"))
    })
}

fn members(server: &Server) -> Check {
    const NAME: &str = "members";
    let count = |field| server.hello.get_array(field).map_or(0, Vec::len);
    let members = count("hosts") + count("passives");
    let arbiters = count("arbiters");
    match members {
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
    }
}

pub(crate) async fn checkup(server: &Server) -> Vec<Check> {
    let topology =
        async { if server.is_sharded() { sharded::checkup(server).await } else { vec![members(server)] } };
    let (rights, topology) = tokio::join!(rights(server), topology);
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
    rights.into_iter().chain(topology).chain([tls]).collect()
}
