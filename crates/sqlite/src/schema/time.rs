//! The host-wide clock, the boot id and the machine id.

use std::time::Duration;

use leasehold_core::{BootTime, Clock, Code, Moment, ServerTime};
use rustix::io::Errno;

use crate::error::{Failure, Result};

/// The boot clock with the time namespace offset removed, so that all processes on this kernel agree.
#[derive(Debug, Clone)]
pub(crate) struct HostTime {
    clock: Clock,
    /// How far this time namespace's clock is ahead of the kernel's, in nanoseconds.
    offset: i64,
}

impl HostTime {
    pub(crate) fn new(clock: Clock) -> Result<Self> {
        Ok(Self { clock, offset: namespace_offset()? })
    }

    pub(crate) fn now(&self) -> BootTime {
        let nanos = self.clock.now().as_nanos();
        BootTime::from_nanos(nanos.saturating_add_signed(self.offset.saturating_neg()))
    }

    /// Returns the boot time, used for expiry, and the wall time, used for tokens and responses.
    pub(crate) fn moment(&self) -> Moment {
        Moment { boot: self.now(), wall: ServerTime::from_micros(self.wall_micros()) }
    }

    pub(crate) fn wall_micros(&self) -> u64 {
        self.clock.wall_micros()
    }

    /// Sleeps until the host-wide time `until`.
    pub(crate) async fn sleep_until(&self, until: BootTime) {
        let local = until.as_nanos().saturating_add_signed(self.offset);
        self.clock.sleep_until(BootTime::from_nanos(local)).await;
    }
}

/// Converts to SQLite's signed integer, saturating. That covers 292 years of nanoseconds.
pub(crate) fn to_sql(nanos: u64) -> i64 {
    i64::try_from(nanos).unwrap_or(i64::MAX)
}

/// Decodes a stored timestamp.
pub(crate) fn from_sql(nanos: i64) -> BootTime {
    BootTime::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

/// Encodes a duration for storage.
pub(crate) fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// Decodes a stored duration.
pub(crate) fn duration(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

/// Reads and trims a small system file. Returns `None` if it does not exist.
fn read(path: &str) -> Result<Option<String>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
            Err(Failure::io(format_args!("cannot read {path}"), errno))
        }
    }
}

/// Returns the boot-clock offset of this time namespace. Two containers that share a database may have boot
/// clocks hours apart.
#[cfg(target_os = "linux")]
fn namespace_offset() -> Result<i64> {
    // The kernel reports the offsets that a child would get. They are also this process's offsets, except
    // between `unshare` and the following `fork` or `exec`.
    let link = |name: &str| std::fs::read_link(format!("/proc/self/ns/{name}")).ok();
    if link("time") != link("time_for_children") {
        return Err(Failure::protocol(Code::FOREIGN, "this process is between two time namespaces")
            .help("open the store after the fork that follows unshare(CLONE_NEWTIME)"));
    }
    let text = read("/proc/self/timens_offsets")?.unwrap_or_default();
    Ok(parse_offset(&text).unwrap_or(0))
}

#[cfg(not(target_os = "linux"))]
fn namespace_offset() -> Result<i64> {
    Ok(0)
}

#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has time namespaces"))]
fn parse_offset(text: &str) -> Option<i64> {
    let line = text.lines().find_map(|line| line.strip_prefix("boottime"))?;
    let mut numbers = line.split_whitespace();
    let seconds: i64 = numbers.next()?.parse().ok()?;
    let nanos: i64 = numbers.next()?.parse().ok()?;
    seconds.checked_mul(1_000_000_000)?.checked_add(nanos)
}

/// Returns the id of the current boot.
#[cfg(target_os = "linux")]
pub(crate) fn boot_id() -> Result<String> {
    let path = "/proc/sys/kernel/random/boot_id";
    read(path)?.filter(|id| !id.is_empty()).ok_or_else(|| Failure::io(path, Errno::NOENT))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn boot_id() -> Result<String> {
    let output = std::process::Command::new("/usr/sbin/sysctl").args(["-n", "kern.bootsessionuuid"]).output();
    let id = output.ok().and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    let id = id.trim();
    if id.is_empty() {
        return Err(Failure::io("cannot read the boot id", Errno::NOENT));
    }
    Ok(id.to_owned())
}

/// Returns the machine id, or an empty string if there is none.
pub(crate) fn machine_id() -> String {
    // Without a readable machine id, only the boot id identifies the machine.
    read("/etc/machine-id").ok().flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_namespace_offset_is_parsed_with_its_sign() {
        let text = "monotonic           0         0\nboottime       86400  250000000\n";
        assert_eq!(parse_offset(text), Some(86_400_250_000_000));
        assert_eq!(parse_offset("boottime -2 500000000"), Some(-1_500_000_000));
        assert_eq!(parse_offset(""), None);
    }
}
