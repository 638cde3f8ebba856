//! The library as a front end: it begins a run under its own leases, and describes a skip.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Busy, Error, LockName, Lost, Reach, Result};
use tokio_util::sync::CancellationToken;

use super::begin::Begun;
use super::busy::Coverage;
use super::claimant::{Claimant, Conditions, Grant, Halt, Terms};
use super::job_run::JobRun;
use super::leases::{self, EndingLeases};
use super::requested::Requested;
use super::running::{Running, warn, write_record};
use super::skip_review::SkipReview;
use super::skipped::{Cause, Skipped};
use super::spec::{RunSpec, Runner};
use super::writes::marker_error;
use crate::client::Leasehold;
use crate::history::{Outcome, RecordText, SeenRun, SkipReason, millis};
use crate::jobs::facts::pauses;
use crate::jobs::facts::retry::may_pass;
use crate::jobs::outcome::{GiveUp, Refusal, Remembered, Skip, Warning};
use crate::lease::acquire::revalidate;
use crate::lease::{Lease, check_all, outer};
use crate::markers;
use crate::primitives::mutex::Lock;

/// Begins a run under `lock`. `borrowed` is the lease of an enclosing run, and `stop` limits the writes of the ending.
pub(crate) async fn begin(
    client: &Leasehold,
    mut run: Requested,
    lock: &Lock,
    borrowed: Option<Lease>,
    stop: CancellationToken,
) -> Result<ControlFlow<Skip, JobRun>> {
    let since = client.clock().now();
    let spec = run.spec().clone();
    if spec.settings.standby().is_some() && !spec.is_scheduled() {
        warn_of_own_file(client, spec.name());
    }
    let mut conditions = Conditions::new(since, lock.options(true)?.ttl);
    let claimant = LockClaimant { client, spec: &spec, lock, borrowed: borrowed.as_ref() };
    let mut review = SkipReview::new(conditions.ttl, since);
    let begun = loop {
        let (mut skipped, mut cause) = match Box::pin(run.begin(client, &claimant, conditions)).await {
            Begun::Skipped(skipped, cause) => (skipped, cause),
            started @ Begun::Started(..) => break started,
        };
        if !Box::pin(review.begins_again(client, &mut skipped.standby, &mut cause)).await? {
            break Begun::Skipped(skipped, cause);
        }
        conditions.waited = client.clock().now().since(since);
        run = skipped.again();
    };
    let waited = client.clock().now().since(since);
    // A client that closes when it is idle stays open for the record of a skip too.
    let open = client.client.runs.clone();
    match begun {
        Begun::Started(started, leases) => {
            let running = Running::new(client, Arc::from(started), waited, stop, open);
            Ok(ControlFlow::Continue(JobRun::new(running, borrowed.into_iter().chain(leases).collect())))
        }
        Begun::Skipped(skipped, cause) => {
            Box::pin(skip(client, skipped, cause, waited)).await.map(ControlFlow::Break)
        }
    }
}

/// Warns if a job that is meant for several hosts uses this host's own file, because no store is configured.
pub(crate) fn warn_of_own_file(client: &Leasehold, job: &LockName) {
    if client.capabilities().reach == Reach::Host
        && let Some(config) = &client.config
        && let Ok(store) = config.store(Some(job.as_str()))
        && let Some(warning) = config.own_file_warning(&store)
    {
        tracing::warn!(target: "leasehold::job", "{job}: {warning}");
    }
}

/// The library stops a run only by dropping it.
enum Never {}

/// Claims the locks of a job. Its leases have that of `lock` first.
struct LockClaimant<'a> {
    client: &'a Leasehold,
    spec: &'a RunSpec,
    lock: &'a Lock,
    borrowed: Option<&'a Lease>,
}

impl LockClaimant<'_> {
    /// Returns all the leases that the work needs. The one with its token comes first.
    fn all<'a>(&'a self, leases: &'a [Lease]) -> Vec<&'a Lease> {
        self.borrowed.into_iter().chain(leases).collect()
    }
}

impl Claimant for LockClaimant<'_> {
    type Lease = Vec<Lease>;
    type Stop = Never;

    async fn take_lease(&self, terms: &Terms<'_>) -> Result<Vec<Lease>, Halt<Never>> {
        let lock = terms.apply_to(self.lock.clone());
        match leases::acquire(self.client, self.spec, &lock, terms.wait).await {
            // The wait that follows a probe outlasts a short outage.
            Err(error @ Error::Store(_)) if self.spec.lookup_options().is_probe && may_pass(&error) => {
                Err(Error::Busy(Box::new(Busy::unknown(lock.full_name()?.clone(), None))).into())
            }
            leases => Ok(leases?),
        }
    }

    async fn claim_at_once(&self, terms: &Terms<'_>) -> Result<Option<Vec<Lease>>, Halt<Never>> {
        let lock = terms.apply_to(self.lock.clone());
        if lock.marker_check.is_none() {
            return Ok(None);
        }
        match lock.try_acquire().await {
            Err(Error::TimedOut { .. }) => Ok(None),
            lease => Ok(lease?.map(|lease| vec![lease])),
        }
    }

    fn grant(&self, leases: &Vec<Lease>) -> Grant {
        let lease = self.borrowed.unwrap_or(&leases[0]);
        Grant { runner: Runner::of(self.client, lease.token(), lease.ttl()), held_for: None }
    }

    fn check(&self, leases: &Vec<Lease>) -> Result<(), Lost> {
        check_all(self.all(leases))
    }

    async fn hand_over(&self, leases: &mut Vec<Lease>) -> Result<()> {
        Ok(revalidate(&self.all(leases)).await?)
    }

    async fn give_back(&self, leases: Vec<Lease>, error: Option<&Error>) {
        let mut leases: Vec<_> = leases.into_iter().map(Lease::unused).collect();
        if error.is_some() {
            // The store may be down, so the caller gets its error first.
            return;
        }
        while let Some(lease) = leases.pop() {
            let name = lease.name().clone();
            let token = lease.token();
            if let Err(error @ Error::Store(_)) = lease.release().await {
                tracing::warn!(target: "leasehold::job", %name, %token, %error, "an unused lease could not be released");
            }
        }
    }

    fn abandon(&self, leases: Vec<Lease>) -> Box<dyn Send> {
        Box::new(EndingLeases::new(self.client, leases.into_iter().map(Lease::unused).collect()))
    }

    fn warn(&self, warning: Warning) {
        warn(self.spec.name(), Some(warning));
    }

    fn explain_unmarked_start(&self, leases: &Vec<Lease>, error: Error) -> Error {
        marker_error(self.client, self.spec, error, self.check(leases).err())
    }
}

/// Records a skip, and describes it.
async fn skip(client: &Leasehold, skipped: Skipped, cause: Cause<Never>, waited: Duration) -> Result<Skip> {
    let (skip, text) = match cause {
        Cause::Stopped(never) => match never {},
        Cause::Failed(_, error) => return Err(error),
        Cause::Busy(busy) => blocked(client, &skipped, busy, RecordText::skipped(SkipReason::Busy)).await?,
        Cause::TimedOut { waited: _, busy } => {
            blocked(client, &skipped, busy, RecordText::ended(Outcome::TimedOut)).await?
        }
        Cause::Refused(refusal) => {
            let text = RecordText::skipped(refusal.reason());
            (refused(client, &skipped, refusal), text)
        }
    };
    let text = RecordText { waited_ms: Some(millis(waited)), ..text };
    let name = skipped.spec().name().clone();
    write_record(&name, skipped.record(client, client.owner(), text)).await;
    Ok(skip)
}

/// Describes a skip for a busy lock, and warns if it leaves the work undone.
async fn blocked(
    client: &Leasehold,
    skipped: &Skipped,
    mut busy: Box<Busy>,
    mut text: RecordText,
) -> Result<(Skip, RecordText)> {
    let spec = skipped.spec();
    if let Some(holder) = &busy.holder {
        if outer::has_started_this(holder, client) {
            return Err(outer::unreachable_run_error(&busy.name, holder));
        }
        if spec.names().count() == 1 {
            text.held_by = Some(SeenRun::of(holder, client.clock().wall_micros()));
        }
    }
    if !spec.lookup_options().is_probe {
        match Box::pin(skipped.coverage(client, &busy)).await {
            Coverage::Covered => busy.is_covered = true,
            Coverage::Undone(Some(warning)) => {
                tracing::warn!(target: "leasehold::job", "skipped, {busy}: {warning}");
            }
            Coverage::Undone(None) => {}
        }
    }
    let is_cooldown = busy.holder.is_none() && busy.closed.is_some();
    Ok((if is_cooldown { Skip::Cooldown(busy) } else { Skip::Held(busy) }, text))
}

/// Describes a refusal, and warns if it leaves the work undone or was probably not intended.
fn refused(client: &Leasehold, skipped: &Skipped, refusal: Refusal) -> Skip {
    let spec = skipped.spec();
    let why = match refusal {
        Refusal::Paused { name: _, pause, is_done } => {
            let by = pauses::paused_by(&pause);
            return Skip::Paused { by, note: pauses::note(&pause), left: pause.lasting, is_done };
        }
        Refusal::Done(marker) => {
            if let Some((warning, remedy)) = spec.skip_warning(client, &marker) {
                tracing::warn!(target: "leasehold::job", name = %spec.name(), "{warning}; {remedy}");
            }
            let remembered = markers::remembered(&marker).map(Remembered);
            return Skip::Done { by: marker.by, age: marker.age, remembered };
        }
        Refusal::GaveUp(why) => why,
        Refusal::Postponed => GiveUp::OutOfTime,
    };
    if skipped.warns_of(why) {
        let slot = spec.undone_work(why);
        tracing::warn!(target: "leasehold::job", "skipped, {} is not done for {slot}: {why}", spec.name());
    }
    Skip::GaveUp { why: why.to_string() }
}
