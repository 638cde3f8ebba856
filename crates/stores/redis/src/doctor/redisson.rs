//! Counts Redisson's locks. In its layout other keys are application data, which is not reported.

use leasehold_core::{Check, Clock, Op};

use super::foreign_keys::{NAME, SCAN_TIMEOUT};
use crate::error::Result;
use crate::ops::Context;

impl Context {
    pub(super) async fn check_redisson_locks(&self) -> Check {
        match self.count_redisson_locks().await {
            Ok((redissons, all, is_complete)) => {
                let caveat = if is_complete { "" } else { " (partial scan)" };
                let prefix = self.prefix();
                Check::ok(NAME, format!("{redissons} of {all} locks under {prefix}* are Redisson's{caveat}"))
            }
            Err(failure) => Check::inconclusive(NAME, &self.error_for(Op::Check, None)(failure)),
        }
    }

    /// Returns the number of Redisson's locks, that of all locks, and whether the scan finished in time.
    async fn count_redisson_locks(&self) -> Result<(usize, usize, bool)> {
        let clock = Clock::system();
        let until = clock.now().after(SCAN_TIMEOUT);
        let mut redissons = 0;
        let mut all = 0;
        for node in self.router.all().await? {
            let mut cursor = Some("0".to_owned());
            while let Some(from) = cursor {
                if clock.now() >= until {
                    return Ok((redissons, all, false));
                }
                let (next, locks) = self.scan_hash_locks(&node, &from, "").await?;
                redissons += locks.iter().filter(|lock| lock.is_redissons).count();
                all += locks.len();
                cursor = (next != "0").then_some(next);
            }
        }
        Ok((redissons, all, true))
    }
}
