//! What a front end tells a table besides its lines.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_core::LockName;

use crate::config::Config;

/// What a crontab's file says about the jobs that it no longer schedules.
#[derive(Debug, Clone, Default)]
pub struct CrontabFile {
    /// The names of the lines that are commented out, without a namespace.
    pub commented_out: BTreeSet<LockName>,
    /// The configuration, whose rules may give a removed line an overdue limit.
    pub config: Option<Arc<Config>>,
}
