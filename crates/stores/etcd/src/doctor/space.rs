//! Health checks of the database's growth. Every lock adds revisions, which only a compaction removes.

use leasehold_core::{Check, Code, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Statuses;
use crate::conn::proto::RangeRequest;
use crate::conn::txn::single_key;
use crate::error::{Category, Failure};
use crate::state::Context;

/// The default of `--quota-backend-bytes`.
const DEFAULT_QUOTA: u64 = 2 << 30;
/// The part of the quota, in percent, from which the check warns.
const NEARLY_FULL: u64 = 80;
/// Fewer revisions than this take a small part of the default quota.
const MANY_REVISIONS: i64 = 2_000_000;
/// The maximum size of a member's metrics.
const MAX_METRICS_BYTES: u64 = 4 << 20;

/// etcd does not report its flags, so this tries to read an old revision.
pub(super) async fn check_compaction(cx: &Context) -> Check {
    const NAME: &str = "compaction";
    let read =
        |revision| cx.conn.range(RangeRequest { revision, ..single_key(cx.settings.prefix.as_bytes()) });
    let kept = async {
        let now = read(0).await?.header.map_or(0, |header| header.revision);
        let old = (now - MANY_REVISIONS).max(1);
        read(old).await?;
        Ok::<_, Failure>(old)
    };
    let finding = match kept.await {
        Ok(1) => "the history has never been compacted".to_owned(),
        Ok(_) => format!("more than {MANY_REVISIONS} revisions are not compacted"),
        Err(failure) if failure.category() == Category::Compacted => {
            return Check::ok(NAME, "old revisions have been compacted");
        }
        Err(failure) => return Check::inconclusive(NAME, &cx.error_for(Op::Check, None)(failure)),
    };
    Check::warning(
        NAME,
        Code::FULL,
        format!("{finding}: each lock adds about 300 bytes, until the quota is full and locks fail"),
        "start every member with --auto-compaction-retention=5m; if they have it, check again after that time",
    )
}

/// Reports the member that is closest to its quota.
pub(super) async fn check_quota(cx: &Context, statuses: &Statuses) -> Check {
    let mut sizes = Vec::new();
    for (address, status) in statuses {
        let Ok(status) = status else { continue };
        // The status has the quota from version 3.6.
        let mut quota = u64::try_from(status.db_size_quota).ok().filter(|quota| *quota > 0);
        if quota.is_none() && cx.settings.tls.is_none() {
            quota = tokio::time::timeout(cx.conn.timeout(), quota_in_metrics(address)).await.ok().flatten();
        }
        sizes.push((address.as_str(), status.db_size.unsigned_abs(), quota));
    }
    fullest(&sizes)
}

/// Takes each member's address, size and quota.
fn fullest(sizes: &[(&str, u64, Option<u64>)]) -> Check {
    const NAME: &str = "quota";
    let percent = |size: u64, quota: Option<u64>| size.saturating_mul(100) / quota.unwrap_or(DEFAULT_QUOTA);
    let Some(&(address, size, quota)) = sizes.iter().max_by_key(|(_, size, quota)| percent(*size, *quota))
    else {
        return Check::unknown(
            NAME,
            "cannot check: no member responds",
            "run: etcdctl endpoint status --cluster",
        );
    };
    let of = match quota {
        Some(quota) => format!("its quota of {} MiB", quota >> 20),
        None => "the default quota of 2048 MiB; it does not report its own".to_owned(),
    };
    let message = format!("{address} uses {}% of {of}", percent(size, quota));
    if percent(size, quota) < NEARLY_FULL {
        return Check::ok(NAME, message);
    }
    Check::warning(
        NAME,
        Code::FULL,
        message,
        "compact, then run `etcdctl defrag`; or raise --quota-backend-bytes",
    )
}

async fn quota_in_metrics(address: &str) -> Option<u64> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let mut metrics = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.ok()?;
    stream.take(MAX_METRICS_BYTES).read_to_string(&mut metrics).await.ok()?;
    let quota = metrics.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "))?;
    Some(quota.parse::<f64>().ok()? as u64).filter(|quota| *quota > 0)
}

#[cfg(test)]
mod tests {
    use leasehold_core::Health;

    use super::*;

    #[test]
    fn member_closest_to_its_quota_decides() {
        let roomy = ("a", 3 << 30, Some(8 << 30));
        let tight = ("b", 1700 << 20, None);
        assert_eq!(fullest(&[roomy]).health, Health::Ok);
        let check = fullest(&[roomy, tight]);
        assert_eq!(check.health, Health::Warning);
        assert!(check.says.starts_with("b uses 83% of the default quota"), "{check:?}");
    }
}
