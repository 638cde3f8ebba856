//! The `Doctor` implementation: checks the servers' roles, versions, session timeout limits and encryption.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    Check, ClaimId, Code, Doctor, LockMode, LockName, Op, Result, ServerTime, StoreErrorKind,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zookeeper_client::CreateMode;

use crate::fail::{self, Fail};
use crate::node::stem;
use crate::store::ZooKeeperStore;

/// `LONG` and `SHORT` are the session timeouts requested to discover the servers' limits.
const LONG: Duration = Duration::from_secs(24 * 60 * 60);
const SHORT: Duration = Duration::from_millis(100);
/// The maximum size of the response to a four-letter command.
const MOST_BYTES: u64 = 64 * 1024;

/// Fields from the response to `srvr`, a command that servers allow by default.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Told {
    mode: String,
    version: String,
}

impl Told {
    fn parse(said: &str) -> Option<Self> {
        let fields: BTreeMap<&str, &str> = said.lines().filter_map(|line| line.split_once(": ")).collect();
        let mode = (*fields.get("Mode")?).to_owned();
        let version = fields.get("Zookeeper version")?.split(['-', ',']).next()?.to_owned();
        Some(Self { mode, version })
    }
}

#[async_trait]
impl Doctor for ZooKeeperStore {
    async fn greet(&self) -> Result<String> {
        // Locks need only a session, so a missing `srvr` response is not an error.
        self.0.sessions.any().await.map_err(self.failed(Op::Check, None))?;
        let told = self.all_said().await;
        let version = told
            .iter()
            .find_map(|(_, told)| told.as_ref())
            .map_or_else(|| "of unknown version".to_owned(), |told| told.version.clone());
        let user = if self.0.sessions.has_login() { "with a login" } else { "no login" };
        let named = match told.len() {
            1 => "one server in the URL".to_owned(),
            named => format!("{named} servers in the URL"),
        };
        Ok(format!("ZooKeeper {version}, {named}, TLS off, {user}"))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        let fails = self.failed(Op::Check, None);
        let session = self.0.sessions.any().await.map_err(&fails)?;
        // `sync` goes through the leader, as the writes of a lock do.
        session.ask(session.client().sync("/")).await.map_err(&fails)?;
        Ok(None)
    }

    async fn checkup(&self) -> Vec<Check> {
        let told = self.all_said().await;
        vec![check_servers(&told), check_versions(&told), self.check_sessions().await, self.check_cleartext()]
    }

    async fn bare(&self, name: &LockName) -> Result<Option<&'static str>> {
        let fails = self.failed(Op::Check, Some(name));
        let session = self.0.sessions.any().await.map_err(&fails)?;
        let line = self.0.paths.line(name);
        let id = ClaimId::random()?;
        let taken = async {
            let container = CreateMode::Container.with_acls(session.acls());
            session.ask(session.client().mkdir(&line, &container)).await?;
            let mode = CreateMode::EphemeralSequential.with_acls(session.acls());
            let path = format!("{line}/{}", stem(id, LockMode::EXCLUSIVE));
            let (_, number) = session.ask(session.client().create(&path, b"", &mode)).await?;
            let alone = self.look(&session, name).await?.place_of(id) == Some(0);
            self.take_away(&session, &format!("{path}{number}")).await?;
            Ok::<_, Fail>(alone)
        };
        if taken.await.map_err(&fails)? {
            return Ok(Some("create, list children and delete"));
        }
        let fail = Fail::new(StoreErrorKind::Unavailable, "the lock is in use")
            .help("choose an unused lock name, or wait");
        Err(fails(fail))
    }
}

impl ZooKeeperStore {
    /// Sends `srvr` to each server in the URL and returns the responses.
    async fn all_said(&self) -> Vec<(String, Option<Told>)> {
        let asked = self.0.sessions.places().map(|place| async move {
            let said = self.0.clock.within(self.0.sessions.timeout(), said(place)).await;
            (place.to_owned(), said.and_then(std::result::Result::ok).and_then(|said| Told::parse(&said)))
        });
        futures_util::future::join_all(asked).await
    }

    /// Reports the minimum and maximum session timeout.
    async fn check_sessions(&self) -> Check {
        const NAME: &str = "sessions";
        let limits = async {
            let long = self.0.sessions.granted(LONG).await?;
            // The client gives the handshake only as long as the session it asks for, which a busy server can miss.
            let end = self.0.clock.now().after(self.0.sessions.timeout());
            let short = loop {
                match self.0.sessions.granted(SHORT).await {
                    Err(_) if self.0.clock.now() < end => tokio::time::sleep(SHORT).await,
                    granted => break granted?,
                }
            };
            Ok::<_, fail::Fail>((short, long))
        };
        match limits.await {
            Ok((short, long)) => Check::ok(
                NAME,
                format!(
                    "a lease lasts {short:.1?} to {long:.1?} regardless of the requested TTL (the server's \
                     minSessionTimeout and maxSessionTimeout, probed with {SHORT:.1?} and {LONG:.0?})"
                ),
            ),
            Err(fail) => Check::untold(NAME, &self.failed(Op::Check, None)(fail)),
        }
    }

    fn check_cleartext(&self) -> Check {
        const NAME: &str = "cleartext";
        if self.0.sessions.has_login() {
            return Check::warning(
                NAME,
                Code::CLEARTEXT,
                "the credentials in auth_file= are sent unencrypted",
                "connect through a local TLS tunnel, such as stunnel",
            );
        }
        Check::ok(NAME, "no TLS, but no password is sent")
    }
}

fn check_servers(told: &[(String, Option<Told>)]) -> Check {
    const NAME: &str = "servers";
    let warn = |says: String, fix: &str| Check::warning(NAME, Code::FAILOVER, says, fix);
    let silent: Vec<&str> =
        told.iter().filter(|(_, told)| told.is_none()).map(|(place, _)| place.as_str()).collect();
    if silent.len() == told.len() {
        return warn(
            "no server reports its mode".to_owned(),
            "enable the srvr command in the server configuration: 4lw.commands.whitelist=srvr",
        );
    }
    if !silent.is_empty() {
        let says = format!(
            "{} of {} servers in the URL are not serving requests: {}",
            silent.len(),
            told.len(),
            silent.join(", ")
        );
        return warn(says, "restart them, or list other servers");
    }
    let modes = |mode: &str| told.iter().flat_map(|(_, told)| told).filter(|told| told.mode == mode).count();
    match (modes("standalone"), modes("leader"), told.len()) {
        (1, 0, 1) => Check::ok(NAME, "one server: locks are unavailable if it fails"),
        (0, _, 1) => warn(
            "only one member of the ensemble is in the URL: this client cannot use locks if it fails"
                .to_owned(),
            "list all members in the URL: zookeeper://host1,host2,host3",
        ),
        (0, 0, named) => warn(
            format!("none of the {named} servers in the URL is the leader"),
            "list all members in the URL, so that this check can find the leader",
        ),
        (0, 1, 2) => warn(
            "two servers in the URL: if there are no others, locks are unavailable if either fails"
                .to_owned(),
            "use three servers to tolerate one failure",
        ),
        (0, 1, named) => {
            Check::ok(NAME, format!("{named} servers in the URL, one leader; {} may fail", (named - 1) / 2))
        }
        _ => Check::failed(
            NAME,
            Code::FAILOVER,
            "the servers in the URL are not one ensemble: they could grant one lock to different clients",
            "list only the members of one ensemble",
        ),
    }
}

fn check_versions(told: &[(String, Option<Told>)]) -> Check {
    const NAME: &str = "version";
    let mut versions: Vec<&str> =
        told.iter().flat_map(|(_, told)| told).map(|told| told.version.as_str()).collect();
    versions.sort_unstable();
    versions.dedup();
    let old = |version: &&&str| {
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < (3, 5)
    };
    if let Some(old) = versions.iter().find(old) {
        let says = format!("{old} does not support container nodes, which locks require");
        return Check::failed(NAME, Code::UNSUPPORTED, says, "update to 3.5 or later");
    }
    match versions[..] {
        [] => Check::unknown(
            NAME,
            "no server reports its version",
            "enable the srvr command: 4lw.commands.whitelist=srvr",
        ),
        _ => Check::ok(NAME, versions.join(", ")),
    }
}

/// Sends `srvr` to one server and returns the response.
async fn said(place: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(place).await?;
    stream.write_all(b"srvr").await?;
    let mut said = Vec::new();
    stream.take(MOST_BYTES).read_to_end(&mut said).await?;
    Ok(String::from_utf8_lossy(&said).into_owned())
}

#[cfg(test)]
mod tests {
    use leasehold_core::Health;

    use super::*;

    fn told(mode: &str, version: &str) -> (String, Option<Told>) {
        let said = format!(
            "Zookeeper version: {version}-1--1, built on 2023\nLatency min/avg/max: 0/1\nMode: {mode}\n"
        );
        ("z:2181".to_owned(), Told::parse(&said))
    }

    #[test]
    fn what_servers_say_is_judged() {
        let silent =
            ("z9:2181".to_owned(), Told::parse("This ZooKeeper instance is not currently serving requests"));
        let servers = |told: &[_]| check_servers(told).health;
        let (leader, follower) = (told("leader", "3.8.0"), told("follower", "3.8.0"));
        let alone = told("standalone", "3.8.0");
        assert_eq!(servers(&[leader.clone(), follower.clone(), follower.clone()]), Health::Ok);
        assert_eq!(servers(std::slice::from_ref(&alone)), Health::Ok);
        for doubtful in [
            vec![follower.clone()],
            vec![follower.clone(), follower.clone(), follower.clone()],
            vec![leader.clone(), follower.clone()],
            vec![leader.clone(), follower.clone(), silent.clone()],
            vec![silent],
        ] {
            assert_eq!(servers(&doubtful), Health::Warning, "{doubtful:?}");
        }
        assert_eq!(servers(&[alone.clone(), alone.clone()]), Health::Failed);
        assert_eq!(servers(&[leader.clone(), leader, follower]), Health::Failed);
        assert_eq!(check_versions(&[alone]).health, Health::Ok);
        assert_eq!(check_versions(&[told("standalone", "3.4.14")]).health, Health::Failed);
    }
}
