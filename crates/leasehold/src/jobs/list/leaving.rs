//! Keeps a job from becoming overdue between the clean stop of its line's last scheduler and its retirement.
//!
//! Only an unnamed line can count on that retirement. A named line with an overdue limit may stay, and its alert must not wait.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::Result;

use super::status::JobStatus;
use crate::client::Leasehold;
use crate::history::micros;
use crate::jobs::decide::scheduler::keeper::versions::{self, LeavingLoads};
use crate::jobs::decide::scheduler::waits::RETIRED_WITHIN;
use crate::jobs::facts::crontabs::StoredCrontab;
use crate::namespace::strip_namespace;

/// Postpones the deadlines that have passed since such a stop. A crontab is read only if one of its jobs has just become
/// overdue, and a failed read postpones nothing.
pub(super) async fn postpone_deadlines(client: &Leasehold, jobs: &mut [JobStatus]) {
    let mut crontabs = BTreeMap::<_, Vec<_>>::new();
    for job in jobs {
        if let Some(crontab) = job.crontab.clone()
            && has_become_overdue_within(job, RETIRED_WITHIN)
            && !job.has_failed()
        {
            let namespace = job.namespace.as_deref().unwrap_or(client.namespace()).to_owned();
            crontabs.entry((namespace, crontab)).or_default().push(job);
        }
    }
    for ((namespace, crontab), jobs) in crontabs {
        let leaving = read_leaving(client, &namespace, &crontab).await.unwrap_or_else(|error| {
            tracing::debug!(target: "leasehold::job", %error, crontab, "cannot read the versions");
            BTreeMap::new()
        });
        for job in jobs {
            let mut name = job.name.as_str();
            if namespace != client.namespace() {
                name = strip_namespace(name, &namespace).unwrap_or(name);
            }
            if let Some(&stopped_ago) = leaving.get(name)
                && has_become_overdue_within(job, stopped_ago)
            {
                job.overdue_at = Some(job.time_of(stopped_ago).saturating_add(micros(RETIRED_WITHIN)));
            }
        }
    }
}

fn has_become_overdue_within(job: &JobStatus, time: Duration) -> bool {
    job.is_overdue() && job.overdue_at >= Some(job.time_of(time))
}

/// Returns the jobs that are about to retire, each with the time since its last scheduler has stopped.
async fn read_leaving(
    client: &Leasehold,
    namespace: &str,
    crontab: &str,
) -> Result<BTreeMap<String, Duration>> {
    let stored = StoredCrontab::in_namespace(client, crontab, namespace)?;
    let LeavingLoads { stopped, staying } = versions::leaving(&stored.read().await?);
    let mut jobs = BTreeMap::new();
    for (load, ago) in stopped {
        for line in stored.lines_of(&[load]).await? {
            if line.is_generated {
                let newest = jobs.entry(line.job).or_insert(ago);
                *newest = ago.min(*newest);
            }
        }
    }
    if !jobs.is_empty() {
        for line in stored.lines_of(&staying).await? {
            jobs.remove(&line.job);
        }
    }
    Ok(jobs)
}
