//! The host-wide clock, the boot id and the machine id.

use std::io::ErrorKind;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, Code, Moment, ServerTime};

use crate::error::{Failure, Result};
use crate::sys;

/// The boot clock with the time namespace offset removed, so that all processes on this kernel agree.
#[derive(Debug, Clone)]
pub(crate) struct HostTime {
    clock: Clock,
    /// How far this time namespace's clock is ahead of the kernel's, in nanoseconds.
    offset: i64,
}

impl HostTime {
    pub(crate) fn new(clock: Clock) -> Result<Self> {
        let offset =
            sys::clock_offset().map_err(|error| Failure::io("cannot read the boot clock's offset", error))?;
        let offset = offset.ok_or_else(|| {
            Failure::protocol(Code::FOREIGN, "this process is between two time namespaces")
                .help("open the store after the fork that follows unshare(CLONE_NEWTIME)")
        })?;
        Ok(Self { clock, offset })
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

/// Returns the id of the current boot.
pub(crate) fn boot_id() -> Result<String> {
    let id =
        sys::boot_id().and_then(|id| if id.is_empty() { Err(ErrorKind::NotFound.into()) } else { Ok(id) });
    id.map_err(|error| Failure::io(format_args!("cannot read {}", sys::BOOT_ID_SOURCE), error))
}

/// Returns the machine id, or an empty string if there is none.
pub(crate) fn machine_id() -> String {
    // Without a readable machine id, only the boot id identifies the machine.
    sys::machine_id().unwrap_or_default()
}
