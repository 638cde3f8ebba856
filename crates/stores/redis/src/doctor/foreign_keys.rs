//! Finds third-party keys under the lock prefix, including leaked locks without a TTL.

use std::time::Duration;

use leasehold_core::store_support::shell::quoted;
use leasehold_core::{Check, Clock, Code, Op};
use redis::Value;

use crate::conn::commands::scan;
use crate::error::Result;
use crate::ops::Context;
use crate::schema::keys::{escape_glob, is_own_value};
use crate::schema::reply::Reply;
use crate::schema::script::PROBE_KEYS;

pub(super) const NAME: &str = "foreign_keys";
/// The maximum number of keys named in the report.
const MAX_SHOWN: usize = 3;
/// The `COUNT` hint for `SCAN`.
const SCAN_COUNT: usize = 200;
/// The time limit for the scan, because a server can have millions of keys.
pub(super) const SCAN_TIMEOUT: Duration = Duration::from_secs(3);

/// A third-party key.
#[derive(Debug)]
struct ForeignKey {
    key: String,
    kind: String,
    left: Option<Duration>,
}

#[derive(Debug, Default)]
struct Report {
    foreign: u64,
    without_ttl: u64,
    /// The keys to name in the report, those without a TTL first.
    shown: Vec<ForeignKey>,
    seen: u64,
    complete: bool,
}

impl Context {
    /// Reports third-party keys under the prefix, and warns if any has no TTL.
    pub(crate) async fn check_foreign_keys(&self) -> Check {
        let report = match self.scan_foreign_keys().await {
            Ok(report) => report,
            Err(failure) => return Check::inconclusive(NAME, &self.error_for(Op::Check, None)(failure)),
        };
        let prefix = self.prefix();
        let Report { foreign, without_ttl, shown, seen, complete } = &report;
        let caveat = if *complete { "" } else { " (partial scan)" };
        if *foreign == 0 {
            return Check::ok(NAME, format!("no third-party locks among {seen} under {prefix}*{caveat}"));
        }
        let list: Vec<_> = shown.iter().map(ForeignKey::describe).collect();
        let more = if usize::try_from(*foreign).is_ok_and(|all| all > list.len()) { ", .." } else { "" };
        let list = format!("{}{more}", list.join(", "));
        if *without_ttl == 0 {
            return Check::ok(
                NAME,
                format!("{foreign} of {seen} locks under {prefix}* belong to other clients{caveat}: {list}"),
            );
        }
        let first = shown.first().map_or("", |shown| shown.key.as_str());
        Check::warning(
            NAME,
            Code::LEAKED,
            format!(
                "{foreign} of {seen} locks under {prefix}* belong to other clients{caveat}, {without_ttl} without a TTL: {list}"
            ),
            format!("if its holder is gone: redis-cli DEL {}", quoted(first)),
        )
    }

    async fn scan_foreign_keys(&self) -> Result<Report> {
        let clock = Clock::system();
        let until = clock.now().after(SCAN_TIMEOUT);
        let pattern = format!("{}*", escape_glob(self.prefix()));
        let mut report = Report { complete: true, ..Report::default() };
        for node in self.router.all().await? {
            let mut cursor = "0".to_owned();
            loop {
                let (next, names) = scan(&node, &cursor, &pattern, SCAN_COUNT).await?;
                cursor = next;
                let is_internal = |key: &String| key.starts_with("lh:{") || key.starts_with("leasehold:");
                let names: Vec<_> = names.into_iter().filter(|key| !is_internal(key)).collect();
                for names in self.router.safe_key_rule().await?.split(names, String::clone) {
                    report.add(&names, self.router.run(&PROBE_KEYS, &names, &[]).await?)?;
                }
                if cursor == "0" {
                    break;
                }
                if clock.now() >= until {
                    report.complete = false;
                    return Ok(report);
                }
            }
        }
        Ok(report)
    }
}

impl Report {
    fn add(&mut self, names: &[String], probes: Value) -> Result<()> {
        for (key, probe) in names.iter().zip(Reply::new(probes)?.rest()) {
            let mut probe = Reply::new(probe)?;
            let start = probe.text()?;
            let kind = probe.text()?;
            let left = probe.number()?;
            // The key expired after the scan found it.
            if kind == "none" {
                continue;
            }
            self.seen += 1;
            if is_own_value(&start) {
                continue;
            }
            let left = u64::try_from(left).ok().map(Duration::from_millis);
            self.foreign += 1;
            self.without_ttl += u64::from(left.is_none());
            self.shown.push(ForeignKey { key: key.clone(), kind, left });
            self.shown.sort_by_key(|shown| shown.left.is_some());
            self.shown.truncate(MAX_SHOWN);
        }
        Ok(())
    }
}

impl ForeignKey {
    fn describe(&self) -> String {
        let Self { key, kind, left } = self;
        let key: String = key.chars().map(|c| if c.is_control() { '?' } else { c }).take(80).collect();
        let left = left.map_or_else(|| "no TTL".to_owned(), |left| format!("{}s left", left.as_secs()));
        format!("{key} ({kind}, {left})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_keys_without_a_ttl_first() {
        let mut report = Report::default();
        let probe = |kind: &str, left| {
            let text = |text: &str| Value::BulkString(text.into());
            Value::Array(vec![text("x"), text(kind), Value::Int(left)])
        };
        let names: Vec<String> = (0..9).map(|at| format!("lock:{at}")).collect();
        let probes = (0..9).map(|at| probe("string", if at == 7 { -1 } else { 5000 })).collect();
        report.add(&names, Value::Array(probes)).unwrap();
        assert_eq!((report.foreign, report.without_ttl, report.shown.len()), (9, 1, MAX_SHOWN));
        assert_eq!(report.shown[0].describe(), "lock:7 (string, no TTL)");
        assert_eq!(["a=1", "{a,b}"].map(quoted), ["a=1", "'{a,b}'"]);
        assert_eq!(quoted("a'b"), r"'a'\''b'");
    }
}
