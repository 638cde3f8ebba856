//! Posts to a webhook when a job fails, misses a firing, becomes overdue or recovers, and when the store is down or
//! loses its data.
//!
//! The servers of a store elect one sender. It compares each sample of the jobs with what the store says has been
//! reported, and writes to the store only after the webhook has accepted. A sender that dies in between is followed by
//! one that posts the same notification with the same id.

mod availability;
mod body;
mod loss;
mod message;
mod pace;
mod reported;
mod webhook;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::jobs::alerts::{AlertSettings, Availability, Notice, Sample};
use leasehold::jobs::list::JobStatus;
use leasehold::{Backoff, BootTime, ConfigError, Leasehold, LockName, Result};
use reqwest::StatusCode;

use self::message::Message;
use self::reported::Reports;
use self::webhook::Webhook;
use crate::monitor::Monitor;
use crate::options::{Log, NotifyUrl, Options};
use crate::stats::Stats;

/// The lock that the sender holds.
const ELECTION: &str = "lh:notify";
const ELECTION_TTL: Duration = Duration::from_secs(15);
const STORE_RETRY_DELAY: Duration = Duration::from_secs(2);
/// A sender that reaches this delay steps down, in case another server can reach the webhook.
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The delays after failed posts.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), MAX_DELAY);
/// How long one notification is retried.
const GIVE_UP_AFTER: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug)]
pub(crate) struct Notifier {
    client: Leasehold,
    webhook: Webhook,
    settings: AlertSettings,
    availability: Mutex<Availability>,
    log: Arc<dyn Log>,
}

/// The posts that have failed.
#[derive(Debug, Default)]
struct Failures {
    /// How many have failed since the last success.
    in_a_row: u32,
    /// The status with which the last of them was refused.
    status: Option<StatusCode>,
    /// When a job's notification failed for the first and the last time.
    jobs: BTreeMap<LockName, (BootTime, BootTime)>,
}

impl Notifier {
    pub(crate) fn new(
        client: Leasehold,
        url: &NotifyUrl,
        options: &Options,
        stats: Arc<Stats>,
        log: Arc<dyn Log>,
    ) -> Result<Self, ConfigError> {
        let webhook = Webhook::new(url, options.notify_format, client.clock().clone(), stats)?;
        Ok(Self {
            client,
            webhook,
            settings: AlertSettings { repeat: options.notify_repeat },
            availability: Mutex::default(),
            log,
        })
    }

    pub(crate) async fn run(&self, monitor: &Monitor) -> Infallible {
        tokio::join!(
            self.campaign(monitor),
            self.report_losses(monitor),
            Box::pin(self.report_outages(monitor))
        )
        .0
    }

    /// Campaigns forever, and sends while this server is elected.
    async fn campaign(&self, monitor: &Monitor) -> Infallible {
        let mut failures = Failures::default();
        let mut last_warning = None;
        loop {
            let term = Box::pin(self.lead(monitor, &mut failures)).await;
            let delay = if term.is_ok() { MAX_DELAY } else { STORE_RETRY_DELAY };
            let warning = term.err().map(|error| (error.code(), error));
            if let Some((_, error)) = warning.as_ref().filter(|(code, _)| Some(*code) != last_warning) {
                self.log.warn(&format!("not sending notifications: {error}"));
            }
            last_warning = warning.map(|(code, _)| code);
            tokio::time::sleep(delay).await;
        }
    }

    /// Waits for a term, and returns when this server steps down.
    async fn lead(&self, monitor: &Monitor, failures: &mut Failures) -> Result<()> {
        let election = self.client.lock(ELECTION).ttl(ELECTION_TTL).note("sends notifications");
        let lease = election.acquire().await?;
        let result = tokio::select! {
            lost = lease.lost() => Err(lost.into()),
            result = self.send_changes(monitor, failures) => result,
        };
        result.and(lease.release().await)
    }

    async fn send_changes(&self, monitor: &Monitor, failures: &mut Failures) -> Result<()> {
        let began = self.client.clock().wall_micros();
        let mut reports = Reports::read(&self.client, self.settings.clone()).await?;
        let mut samples = monitor.watch_jobs();
        if failures.in_a_row == 0 {
            self.log.notice("this server sends the notifications");
        }
        // A sample from before this term may be older than what the last sender has reported.
        drop(samples.wait_for(|latest| latest.list.as_ref().is_some_and(|list| list.at >= began)).await);
        loop {
            let list = samples.borrow_and_update().list.clone();
            if let Some(list) = list {
                let store = self.availability.lock().ignore_poison().state();
                self.send_all(
                    Sample { at: list.at, jobs: &list.jobs, retired: &[], store },
                    &mut reports,
                    failures,
                )
                .await?;
            }
            let retries = failures.in_a_row.checked_sub(1).filter(|_| !failures.jobs.is_empty());
            match retries.map(|retries| BACKOFF.delay(retries)) {
                Some(MAX_DELAY) => return Ok(()),
                Some(delay) => tokio::time::sleep(delay).await,
                None => drop(samples.changed().await),
            }
        }
    }

    /// Sends what is due, until a post fails.
    async fn send_all(
        &self,
        sample: Sample<'_>,
        reports: &mut Reports,
        failures: &mut Failures,
    ) -> Result<()> {
        let mut due = reports.alerts.changes(sample);
        failures.jobs.retain(|name, _| due.iter().any(|change| change.job == *name));
        // A notification that the webhook always refuses must not hold up the others.
        due.sort_by_key(|change| failures.jobs.get(&change.job).map(|(_, last)| *last));
        for change in due {
            if let Some(notice) = change.notice
                && let Some(job) = sample.jobs.iter().find(|job| job.name == change.job)
                && !self.post(job, notice, reports, failures).await
            {
                return Ok(());
            }
            reports.write(&change.job, change.reported).await?;
        }
        Ok(())
    }

    /// Returns whether the notification needs no further attempt.
    async fn post(
        &self,
        job: &JobStatus,
        notice: Notice,
        reports: &Reports,
        failures: &mut Failures,
    ) -> bool {
        let message = Message::of_job(&self.client, reports.id(&job.name, notice.event), notice, job);
        let Err(error) = self.webhook.post(&message).await else {
            if std::mem::take(&mut failures.in_a_row) > 0 {
                self.log.notice("the webhook accepts notifications again");
            }
            failures.jobs.remove(&job.name);
            return true;
        };
        let has_changed = std::mem::replace(&mut failures.status, error.status) != error.status;
        if failures.in_a_row == 0 || has_changed {
            self.log.warn(&format!("cannot notify that {}: {error}; retrying", message.text));
        }
        failures.in_a_row = failures.in_a_row.saturating_add(1);
        let now = self.client.clock().now();
        let (first, last) = failures.jobs.entry(job.name.clone()).or_insert((now, now));
        *last = now;
        let gives_up = now.since(*first) >= GIVE_UP_AFTER;
        if gives_up {
            self.log.warn(&format!("gave up notifying that {}: {error}", message.text));
            failures.jobs.remove(&job.name);
        }
        gives_up
    }

    /// Posts a message that the store does not keep, until the webhook accepts it. `news` names it in the log.
    async fn deliver(&self, message: &Message, news: &str) {
        let mut waited = Duration::ZERO;
        let mut failures = 0;
        while let Err(error) = self.webhook.post(message).await {
            if waited >= GIVE_UP_AFTER {
                self.log.warn(&format!("gave up notifying that {news}: {error}"));
                return;
            }
            if failures == 0 {
                self.log.warn(&format!("cannot notify that {news}: {error}; retrying"));
            }
            let delay = BACKOFF.delay(failures);
            tokio::time::sleep(delay).await;
            waited += delay;
            failures += 1;
        }
    }
}
