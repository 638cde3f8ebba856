//! Health checks: the cluster's members, leader, versions, alarms, space, minimum TTL and encryption.

mod space;

use std::time::Duration;

use leasehold_core::{Check, Code, LockName, Op, Result, ServerTime, StoreErrorKind, WAITER_TTL};

use crate::conn::proto::{StatusResponse, TxnRequest};
use crate::conn::txn::{none_created_after, put, single_key};
use crate::conn::version::{Version, known_bugs};
use crate::error::{self, Failure};
use crate::state::Context;

/// The TTL of a benchmark key, so that it expires if it is not deleted.
const BASELINE_TTL: Duration = Duration::from_secs(10);

/// Describes the servers in one line.
pub(crate) async fn describe(cx: &Context) -> Result<String> {
    let to_error = cx.error_for(Op::Check, None);
    let settings = &cx.settings;
    // This finds a member that responds, as a lock's request does. `checkup` reports on the others.
    let members = cx.conn.members().await.map_err(&to_error)?.len();
    let status = cx.conn.current_status().await.map_err(&to_error)?;
    let size = if members == 1 { "one member".to_owned() } else { format!("{members} members") };
    let tls = if settings.tls.is_some() { "TLS on" } else { "TLS off" };
    let user = match &settings.login {
        Some((user, _)) => format!("as user {user:?}"),
        None => "no login".to_owned(),
    };
    Ok(format!("etcd {}, {size}, {tls}, {user}", status.version))
}

/// Makes one round trip.
pub(crate) async fn ping(cx: &Context) -> Result<Option<ServerTime>> {
    // etcd does not expose its time.
    let response = cx.conn.range(single_key(cx.settings.prefix.as_bytes())).await;
    response.map(|_| None).map_err(cx.error_for(Op::Check, None))
}

/// Runs all health checks.
pub(crate) async fn checkup(cx: &Context) -> Vec<Check> {
    let mut statuses = Vec::new();
    for (member, address) in cx.conn.addresses().enumerate() {
        statuses.push((address.to_owned(), cx.conn.status(member).await));
    }
    let mut checks =
        vec![check_members(cx, &statuses).await, check_leader(&statuses), check_versions(&statuses)];
    checks.push(check_alarms(&statuses));
    checks.push(space::check_compaction(cx).await);
    checks.push(space::check_quota(cx, &statuses).await);
    checks.push(check_ttl(cx).await);
    checks.push(check_cleartext(cx));
    checks
}

/// Acquires and releases a lock with the fewest possible requests, as a benchmark baseline.
pub(crate) async fn baseline(cx: &Context, name: &LockName) -> Result<Option<&'static str>> {
    let keys = cx.keys(name);
    let to_error = cx.error_for(Op::Check, Some(name));
    let conn = &cx.conn;
    let acquired = async {
        let lease = conn.grant(0, BASELINE_TTL).await?.id;
        let key = [&keys.queue[..], format!("{lease:x}").as_bytes()].concat();
        let compare = vec![none_created_after(&keys.queue, &keys.end, 0)];
        let txn = TxnRequest { compare, success: vec![put(&key, Vec::new(), lease)], failure: vec![] };
        let result = conn.txn(txn).await;
        conn.revoke(lease).await?;
        Ok::<_, Failure>(result?.succeeded)
    };
    if acquired.await.map_err(&to_error)? {
        return Ok(Some("lease grant, put and revoke"));
    }
    let failure = Failure::new(StoreErrorKind::Unavailable, "the lock is in use")
        .help("choose an unused lock name, or wait");
    Err(to_error(failure))
}

type Statuses = [(String, error::Result<StatusResponse>)];

async fn check_members(cx: &Context, statuses: &Statuses) -> Check {
    const NAME: &str = "members";
    let members = match cx.conn.members().await {
        Ok(members) => members,
        Err(failure) => return Check::inconclusive(NAME, &cx.error_for(Op::Check, None)(failure)),
    };
    let unresponsive: Vec<_> =
        statuses.iter().filter(|(_, status)| status.is_err()).map(|(address, _)| address).collect();
    let all = members.len();
    let in_url = statuses.len();
    let voters = members.iter().filter(|member| !member.is_learner).count();
    let warn = |message: String, fix: &str| Check::warning(NAME, Code::FAILOVER, message, fix);
    if !unresponsive.is_empty() {
        let list: Vec<_> = unresponsive.into_iter().map(String::as_str).collect();
        let message =
            format!("no response from {} of {in_url} members in the URL: {}", list.len(), list.join(", "));
        return warn(
            message,
            "restart them, or list other members; check with: etcdctl endpoint health --cluster",
        );
    }
    match voters {
        1 => Check::ok(NAME, "one member: locks are unavailable if it fails"),
        2 => warn(
            "two members: locks are unavailable if either fails".to_owned(),
            "add a third: etcdctl member add",
        ),
        _ if in_url == 1 => warn(
            format!("{all} members, but only one in the URL: this client cannot use locks if it fails"),
            "list all members in the URL: etcd://host1,host2,host3",
        ),
        _ => Check::ok(NAME, format!("{all} members, {in_url} in the URL; {} may fail", (voters - 1) / 2)),
    }
}

async fn check_ttl(cx: &Context) -> Check {
    const NAME: &str = "leases";
    let requested = Duration::from_secs(1);
    let granted = async {
        let etcd_lease = cx.conn.grant(0, requested).await?;
        cx.conn.revoke(etcd_lease.id).await?;
        Ok::<_, Failure>(etcd_lease.ttl)
    };
    match granted.await {
        Ok(granted) if granted > WAITER_TTL => Check::warning(
            NAME,
            Code::SHORT_TTL,
            format!(
                "requested {requested:?}, granted {granted:?}: a dead waiter delays the queue for that long"
            ),
            "lower etcd's --election-timeout: the minimum TTL is 1.5 times that timeout",
        ),
        Ok(granted) => {
            Check::ok(NAME, format!("whole seconds; requested {requested:?}, granted {granted:?}"))
        }
        Err(failure) => Check::failed_by(NAME, &cx.error_for(Op::Check, None)(failure)),
    }
}

fn check_cleartext(cx: &Context) -> Check {
    const NAME: &str = "cleartext";
    let settings = &cx.settings;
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

fn check_leader(statuses: &Statuses) -> Check {
    const NAME: &str = "leader";
    let responses: Vec<_> = statuses.iter().filter_map(|(_, status)| status.as_ref().ok()).collect();
    let Some(first) = responses.first() else {
        return Check::unknown(
            NAME,
            "cannot check: no member responds",
            "run: etcdctl endpoint status --cluster",
        );
    };
    if responses.iter().any(|status| status.leader == 0) {
        let fix = "a majority of members must be up and connected: etcdctl endpoint status --cluster";
        return Check::failed(NAME, Code::UNREACHABLE, "a member has no leader and cannot grant locks", fix);
    }
    if responses.iter().any(|status| status.leader != first.leader) {
        let fix = "run leasehold doctor again; if this persists: etcdctl endpoint status --cluster";
        return Check::warning(NAME, Code::FAILOVER, "members report different leaders", fix);
    }
    Check::ok(NAME, format!("one leader, in term {}", first.raft_term))
}

fn check_versions(statuses: &Statuses) -> Check {
    const NAME: &str = "version";
    let responses = statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
    let mut versions: Vec<Version> = responses.filter_map(|status| Version::parse(&status.version)).collect();
    versions.sort_unstable();
    versions.dedup();
    let Some(oldest) = versions.first() else {
        return Check::unknown(
            NAME,
            "no member reports its version",
            "run: etcdctl endpoint status --cluster",
        );
    };
    let listed: Vec<_> = versions.iter().map(Version::to_string).collect();
    let listed = listed.join(", ");
    let bugs = known_bugs(*oldest);
    if bugs.is_empty() {
        return Check::ok(NAME, listed);
    }
    let message = format!("{listed}: {}", bugs.join("; "));
    let fix = "upgrade to at least 3.4.42, 3.5.28 or 3.6.9; until then, check tokens at the resource";
    Check::warning(NAME, Code::FAILOVER, message, fix)
}

fn check_alarms(statuses: &Statuses) -> Check {
    const NAME: &str = "alarms";
    let responses = statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
    let mut errors: Vec<&str> = responses.flat_map(|status| &status.errors).map(String::as_str).collect();
    errors.sort_unstable();
    errors.dedup();
    if errors.is_empty() {
        return Check::ok(NAME, "none");
    }
    Check::failed(NAME, Code::FULL, errors.join("; "), "run: etcdctl alarm list")
}
