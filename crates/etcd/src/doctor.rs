//! The `Doctor` implementation: checks the cluster's members, leader, versions, alarms, minimum TTL and
//! encryption.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Check, Code, Doctor, LockName, Op, Result, ServerTime, StoreErrorKind, WAITER_TTL};

use crate::client::{none_since, only, puts};
use crate::fail::{self, Fail};
use crate::link::Link;
use crate::proto::cluster_client::ClusterClient;
use crate::proto::maintenance_client::MaintenanceClient;
use crate::proto::{Member, MemberListRequest, StatusRequest, StatusResponse, TxnRequest};
use crate::store::EtcdStore;
use crate::version::{Version, faults};

/// The TTL of a benchmark key, so that it expires if it is not deleted.
const BARE_TTL: Duration = Duration::from_secs(10);

impl Link {
    /// Returns the status of one of the members in the URL.
    pub(crate) async fn status(&self, member: usize) -> fail::Result<StatusResponse> {
        let asked = self.ask(member, StatusRequest {}, |channel, request| {
            Box::pin(async move { MaintenanceClient::new(channel).status(request).await })
        });
        asked.await
    }

    async fn members(&self) -> fail::Result<Vec<Member>> {
        let asked = self.call(MemberListRequest {}, |channel, request| {
            Box::pin(async move { ClusterClient::new(channel).member_list(request).await })
        });
        Ok(asked.await?.members)
    }
}

#[async_trait]
impl Doctor for EtcdStore {
    async fn greet(&self) -> Result<String> {
        let fails = self.failed(Op::Check, None);
        let settings = &self.0.settings;
        // Use the first member that responds. `checkup` reports on the others.
        let mut last = None;
        for member in 0..settings.places.len() {
            match self.0.link.status(member).await {
                Ok(status) => {
                    let members = self.0.link.members().await.map_err(&fails)?.len();
                    let size =
                        if members == 1 { "one member".to_owned() } else { format!("{members} members") };
                    let tls = if settings.tls.is_some() { "TLS on" } else { "TLS off" };
                    let user = match &settings.login {
                        Some((user, _)) => format!("as user {user:?}"),
                        None => "no login".to_owned(),
                    };
                    return Ok(format!("etcd {}, {size}, {tls}, {user}", status.version));
                }
                Err(fail) => last = Some(fail),
            }
        }
        Err(fails(last.unwrap_or_else(|| Fail::garbled("the URL has no member"))))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        // etcd does not expose its time.
        let asked = self.0.link.range(only(self.0.settings.prefix.as_bytes())).await;
        asked.map(|_| None).map_err(self.failed(Op::Check, None))
    }

    async fn checkup(&self) -> Vec<Check> {
        let mut told = Vec::new();
        for (member, place) in self.0.link.places().enumerate() {
            told.push((place.to_owned(), self.0.link.status(member).await));
        }
        let mut checks = vec![self.check_members(&told).await, check_leader(&told), check_versions(&told)];
        checks.push(check_alarms(&told));
        checks.push(self.check_ttl().await);
        checks.push(self.check_cleartext());
        checks
    }

    async fn bare(&self, name: &LockName) -> Result<Option<&'static str>> {
        let keys = self.keys(name);
        let fails = self.failed(Op::Check, Some(name));
        let link = &self.0.link;
        let taken = async {
            let lease = link.grant(0, BARE_TTL).await?.id;
            let key = [&keys.line[..], format!("{lease:x}").as_bytes()].concat();
            let compare = vec![none_since(&keys.line, &keys.end, 0)];
            let txn = TxnRequest { compare, success: vec![puts(&key, Vec::new(), lease)], failure: vec![] };
            let done = link.txn(txn).await;
            link.revoke(lease).await?;
            Ok::<_, Fail>(done?.succeeded)
        };
        if taken.await.map_err(&fails)? {
            return Ok(Some("lease grant, put and revoke"));
        }
        let fail = Fail::new(StoreErrorKind::Unavailable, "the lock is in use")
            .help("choose an unused lock name, or wait");
        Err(fails(fail))
    }
}

type Told = [(String, fail::Result<StatusResponse>)];

impl EtcdStore {
    async fn check_members(&self, told: &Told) -> Check {
        const NAME: &str = "members";
        let members = match self.0.link.members().await {
            Ok(members) => members,
            Err(fail) => return Check::untold(NAME, &self.failed(Op::Check, None)(fail)),
        };
        let silent: Vec<_> =
            told.iter().filter(|(_, status)| status.is_err()).map(|(place, _)| place).collect();
        let (all, named) = (members.len(), told.len());
        let votes = members.iter().filter(|member| !member.is_learner).count();
        let warn = |says: String, fix: &str| Check::warning(NAME, Code::FAILOVER, says, fix);
        if !silent.is_empty() {
            let list: Vec<_> = silent.into_iter().map(String::as_str).collect();
            let says =
                format!("no response from {} of {named} members in the URL: {}", list.len(), list.join(", "));
            return warn(
                says,
                "restart them, or list other members; check with: etcdctl endpoint health --cluster",
            );
        }
        match votes {
            1 => Check::ok(NAME, "one member: locks are unavailable if it fails"),
            2 => warn(
                "two members: locks are unavailable if either fails".to_owned(),
                "add a third: etcdctl member add",
            ),
            _ if named == 1 => warn(
                format!("{all} members, but only one in the URL: this client cannot use locks if it fails"),
                "list all members in the URL: etcd://host1,host2,host3",
            ),
            _ => Check::ok(NAME, format!("{all} members, {named} in the URL; {} may fail", (votes - 1) / 2)),
        }
    }

    async fn check_ttl(&self) -> Check {
        const NAME: &str = "leases";
        let asked = Duration::from_secs(1);
        let got = async {
            let leased = self.0.link.grant(0, asked).await?;
            self.0.link.revoke(leased.id).await?;
            Ok::<_, Fail>(leased.ttl)
        };
        match got.await {
            Ok(got) if got > WAITER_TTL => Check::warning(
                NAME,
                Code::SHORT_TTL,
                format!("requested {asked:?}, granted {got:?}: a dead waiter delays the queue for that long"),
                "lower etcd's --election-timeout: the minimum TTL is 1.5 times that timeout",
            ),
            Ok(got) => Check::ok(NAME, format!("whole seconds; requested {asked:?}, granted {got:?}")),
            Err(fail) => Check::failed_by(NAME, &self.failed(Op::Check, None)(fail)),
        }
    }

    fn check_cleartext(&self) -> Check {
        const NAME: &str = "cleartext";
        let settings = &self.0.settings;
        match (&settings.tls, &settings.login) {
            (None, Some(_)) => Check::warning(
                NAME,
                Code::CLEARTEXT,
                "the password is sent unencrypted",
                "enable TLS on the members, and use etcds:// in the URL",
            ),
            (None, None) => Check::ok(NAME, "no TLS, but no password is sent"),
            (Some(_), _) => Check::ok(NAME, "TLS"),
        }
    }
}

fn check_leader(told: &Told) -> Check {
    const NAME: &str = "leader";
    let answered: Vec<_> = told.iter().filter_map(|(_, status)| status.as_ref().ok()).collect();
    let Some(first) = answered.first() else {
        return Check::unknown(
            NAME,
            "cannot check: no member responds",
            "run: etcdctl endpoint status --cluster",
        );
    };
    if answered.iter().any(|status| status.leader == 0) {
        let fix = "a majority of members must be up and connected: etcdctl endpoint status --cluster";
        return Check::failed(NAME, Code::UNREACHABLE, "a member has no leader and cannot grant locks", fix);
    }
    if answered.iter().any(|status| status.leader != first.leader) {
        let fix = "run leasehold doctor again; if this persists: etcdctl endpoint status --cluster";
        return Check::warning(NAME, Code::FAILOVER, "members report different leaders", fix);
    }
    Check::ok(NAME, format!("one leader, in term {}", first.raft_term))
}

fn check_versions(told: &Told) -> Check {
    const NAME: &str = "version";
    let answered = told.iter().filter_map(|(_, status)| status.as_ref().ok());
    let mut versions: Vec<Version> = answered.filter_map(|status| Version::parse(&status.version)).collect();
    versions.sort_unstable();
    versions.dedup();
    let Some(oldest) = versions.first() else {
        return Check::unknown(
            NAME,
            "no member reports its version",
            "run: etcdctl endpoint status --cluster",
        );
    };
    let shown: Vec<_> = versions.iter().map(Version::to_string).collect();
    let shown = shown.join(", ");
    let faults = faults(*oldest);
    if faults.is_empty() {
        return Check::ok(NAME, shown);
    }
    let says = format!("{shown}: {}", faults.join("; "));
    let fix = "upgrade to at least 3.4.42, 3.5.28 or 3.6.9; until then, check tokens at the resource";
    Check::warning(NAME, Code::FAILOVER, says, fix)
}

fn check_alarms(told: &Told) -> Check {
    const NAME: &str = "alarms";
    let answered = told.iter().filter_map(|(_, status)| status.as_ref().ok());
    let mut errors: Vec<&str> = answered.flat_map(|status| &status.errors).map(String::as_str).collect();
    errors.sort_unstable();
    errors.dedup();
    if errors.is_empty() {
        return Check::ok(NAME, "none");
    }
    Check::failed(NAME, Code::FULL, errors.join("; "), "run: etcdctl alarm list")
}
