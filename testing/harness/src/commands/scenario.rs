//! The Rust driver of the scenario table. `testing/scenarios/front_ends.py` has the protocol.

use std::time::{Duration, UNIX_EPOCH};

use leasehold::bindings::leases::reason_name;
use leasehold::bindings::log;
use leasehold::{Error, Held, Job, JobOutcome, JobRun, Lease, Leasehold, Lock, Result, Skip, StopHandle};
use tokio::signal::unix::{SignalKind, signal};

/// The lowest level that is logged.
const WARNING: u8 = 30;
/// The reason that a job gives when it fails.
const FAILURE: &str = "no rows";

/// Makes one call with the library, and prints its outcome.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    kind: Kind,
    name: String,
    /// Each is OPTION=VALUE, with times in milliseconds.
    options: Vec<String>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum Kind {
    Lock,
    Try,
    Job,
    FailOpen,
    Reentrant,
    Schedule,
}

impl Arguments {
    fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
    }

    fn duration(&self, name: &str) -> Option<Duration> {
        self.option(name)?.parse().ok().map(Duration::from_millis)
    }

    async fn connect(&self) -> Result<Leasehold> {
        let Some(url) = self.option("url") else { return Leasehold::from_env().await };
        let timeout = self.duration("timeout").into_iter();
        timeout.fold(Leasehold::builder(), |builder, timeout| builder.timeout(timeout)).connect(url).await
    }

    fn lock(&self, client: &Leasehold) -> Lock {
        let lock = match self.option("slots").and_then(|slots| slots.parse().ok()) {
            Some(slots) => client.semaphore(&self.name, slots),
            None if self.option("shared").is_some() => client.rwlock(&self.name).read(),
            None => client.lock(&self.name),
        };
        let lock = self.duration("ttl").into_iter().fold(lock, Lock::ttl);
        let lock = self.duration("at_least").into_iter().fold(lock, Lock::at_least);
        self.option("note").into_iter().fold(lock, Lock::note)
    }

    fn job(&self, client: &Leasehold) -> Job {
        let job = self.option("period").into_iter().fold(client.job(&self.name), Job::period);
        let job = self.duration("ttl").into_iter().fold(job, Job::ttl);
        let job = self.duration("at_least").into_iter().fold(job, Job::at_least);
        let job = self.duration("at_most").into_iter().fold(job, Job::at_most);
        let job = self.duration("overdue").into_iter().fold(job, Job::overdue);
        let job = self.option("key").into_iter().fold(job, Job::key);
        let job = self.duration("standby").into_iter().fold(job, Job::standby);
        let retries = self.option("retries").and_then(|count| count.parse().ok());
        let job = retries.into_iter().fold(job, Job::retries);
        let job = self.duration("retry_delay").into_iter().fold(job, Job::retry_delay);
        self.duration("catch_up").into_iter().fold(job, Job::catch_up)
    }
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(arguments: Arguments) -> Result<()> {
    log::forward(WARNING, |_, text| eprintln!("{text}"));
    let client = arguments.connect().await?;
    if arguments.option("connected").is_some() {
        client.inspect(&arguments.name).await?;
    }
    prompt("ready");
    match &Box::pin(call(&client, &arguments)).await {
        Ok(outcome) => println!("{outcome}"),
        Err(error @ Error::Busy(busy)) if busy.closed.is_some() => println!("{} cooldown", error.code()),
        Err(error @ Error::Lost(lost)) => println!("{} {}", error.code(), reason_name(lost.reason)),
        Err(error) => {
            eprintln!("{error}\n{}", error.help().unwrap_or_default());
            println!("{}", error.code());
        }
    }
    Ok(())
}

/// Prints an event, and returns the next line of input.
fn prompt(event: &str) -> String {
    println!("{event}");
    std::io::stdin().lines().next().and_then(Result::ok).unwrap_or_default()
}

async fn call(client: &Leasehold, arguments: &Arguments) -> Result<&'static str> {
    let lock = arguments.lock(client);
    let lease = match arguments.kind {
        Kind::Lock => acquire(&lock, arguments).await?,
        Kind::Reentrant => {
            let lock = lock.within(&client.scope("scenario"));
            let outer = acquire(&lock, arguments).await?;
            hold(acquire(&lock, arguments).await?).await?;
            outer
        }
        Kind::Try => match lock.try_acquire().await? {
            Some(lease) => lease,
            None => return Ok("busy"),
        },
        Kind::FailOpen => {
            let lock = lock.fail_open();
            let held = match arguments.duration("wait") {
                None => lock.acquire().await?,
                Some(Duration::ZERO) => lock.attempt().await?,
                Some(wait) => lock.acquire_within(wait).await?,
            };
            let Held::Lease(lease) = held else {
                prompt("unprotected");
                return Ok("released");
            };
            lease
        }
        Kind::Job => return Box::pin(job(client, arguments)).await,
        Kind::Schedule => return Box::pin(schedule(client, arguments)).await,
    };
    hold(lease).await
}

async fn acquire(lock: &Lock, arguments: &Arguments) -> Result<Lease> {
    match arguments.duration("wait") {
        None => lock.acquire().await,
        Some(Duration::ZERO) => lock.attempt().await,
        Some(wait) => lock.acquire_within(wait).await,
    }
}

async fn hold(lease: Lease) -> Result<&'static str> {
    if prompt("held") == "await_loss" {
        return Err(lease.lost().await.into());
    }
    lease.release().await.map(|()| "released")
}

async fn job_code(run: &JobRun) -> Result<(), &'static str> {
    run.set_failure_reason(FAILURE);
    let mut ending = prompt("held");
    if ending == "describe" {
        let start = run.period_start().and_then(|start| start.duration_since(UNIX_EPOCH).ok());
        ending = prompt(&format!("{} {}", run.attempt(), start.unwrap_or_default().as_secs()));
    }
    match ending.as_str() {
        "await_loss" => std::future::pending().await,
        "fail" => Err(FAILURE),
        _ => Ok(()),
    }
}

async fn schedule(client: &Leasehold, arguments: &Arguments) -> Result<&'static str> {
    let stop = StopHandle::new();
    let job = arguments.job(client).stopped_by(&stop);
    let terminate = signal(SignalKind::terminate());
    tokio::spawn(async move { terminate.ok()?.recv().await.map(|()| stop.stop()) });
    job.schedule(job_code).await.map(|()| "exited")
}

async fn job(client: &Leasehold, arguments: &Arguments) -> Result<&'static str> {
    Ok(match arguments.job(client).run_retrying(job_code).await? {
        JobOutcome::Skipped(Skip::Paused { .. }) => "paused",
        JobOutcome::Skipped(Skip::Done { .. }) => "done",
        JobOutcome::Skipped(Skip::GaveUp { .. }) => "gave_up",
        JobOutcome::Skipped(_) => "skipped",
        _ => "released",
    })
}
