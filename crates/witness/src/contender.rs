//! A contender process: one of many that compete for a lock and record what happens.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold::{BootTime, Clock, Error, Event, Lease, Leasehold, Lock, LockMode, LockName, Observer, Token};
use leasehold_core::QueuePolicy;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_history::{EventKind, HistoryWriter, Record};

use crate::BoxError;
use crate::caller::{Delivery, call, receive};

/// The delay before retrying after a store error.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The command-line arguments of a contender.
#[derive(Debug, Clone, clap::Args)]
pub struct ContenderArgs {
    /// The lock name.
    #[arg(long)]
    pub name: String,
    /// The history file to write.
    #[arg(long)]
    pub history: PathBuf,
    /// This process's number in the history.
    #[arg(long)]
    pub process: u32,
    /// The TTL in milliseconds.
    #[arg(long)]
    pub ttl_ms: u64,
    /// When to stop, in nanoseconds of the boot clock.
    #[arg(long)]
    pub until_ns: u64,
    /// The maximum time of a normal hold, in microseconds.
    #[arg(long)]
    pub hold_us: u64,
    /// The maximum pause between leases, in microseconds.
    #[arg(long, default_value_t = 0)]
    pub rest_us: u64,
    /// Use strict FIFO order.
    #[arg(long)]
    pub fair: bool,
    /// Continue after store errors.
    #[arg(long)]
    pub continue_after_errors: bool,
    /// The random seed.
    #[arg(long)]
    pub seed: u64,
}

/// A contender's history recorder. It writes each record immediately, so a kill loses none.
#[derive(Debug)]
pub struct FileRecorder {
    writer: Mutex<HistoryWriter>,
    clock: Clock,
    process: u32,
    claim: AtomicU64,
    /// The current lease's token and deadline, from its grant record until its end record.
    held: Mutex<Option<(Token, BootTime)>>,
}

impl FileRecorder {
    fn held(&self) -> MutexGuard<'_, Option<(Token, BootTime)>> {
        self.held.lock().ignore_poison()
    }

    fn granted(&self, delivery: &Delivery) {
        let mut held = self.held();
        let now = self.clock.now();
        let (token, valid_until) = *held.insert((delivery.lease.token(), delivery.valid_until(now)));
        self.write_at(now, EventKind::Granted { token, valid_until });
    }

    fn write(&self, what: EventKind) {
        self.write_at(self.clock.now(), what);
    }

    fn write_at(&self, at: BootTime, what: EventKind) {
        let mut writer = self.writer.lock().ignore_poison();
        let claim = self.claim.load(Ordering::SeqCst);
        let record = Record { at, process: self.process, claim, what };
        if let Err(error) = writer.write(&record) {
            // The checker would treat a gap in the history as if nothing had happened.
            panic!("cannot write the history: {error}");
        }
    }
}

impl Observer for FileRecorder {
    fn on(&self, event: &Event) {
        match event {
            Event::Renewed { token, left, remaining, .. } => {
                let now = self.clock.now();
                let mut held = self.held();
                // In a starved process, the engine may renew a lease that its holder has begun to release. Do
                // not record that, or it would look like a revived lease.
                let Some((_, until)) = held.as_mut().filter(|(held, _)| held == token) else { return };
                // Likewise, backdate a renewal that succeeded in time but was reported late.
                let at = if left.is_zero() { self.clock.now() } else { self.clock.now().min(*until) };
                *until = now.after(*remaining);
                self.write_at(at, EventKind::Renewed { valid_until: *until });
            }
            Event::Waiting { .. } => self.write(EventKind::Queued),
            _ => {}
        }
    }
}

impl ContenderArgs {
    /// Converts back to command-line arguments.
    #[must_use]
    pub fn to_args(&self) -> Vec<OsString> {
        let Self {
            name,
            history,
            process,
            ttl_ms,
            until_ns,
            hold_us,
            rest_us,
            fair,
            continue_after_errors,
            seed,
        } = self;
        let mut words: Vec<OsString> = vec!["--name".into(), name.into(), "--history".into(), history.into()];
        let numbers = [
            ("--process", u64::from(*process)),
            ("--ttl-ms", *ttl_ms),
            ("--until-ns", *until_ns),
            ("--hold-us", *hold_us),
            ("--rest-us", *rest_us),
            ("--seed", *seed),
        ];
        words.extend(numbers.into_iter().flat_map(|(flag, number)| [flag.into(), number.to_string().into()]));
        words.extend(fair.then(|| "--fair".into()));
        words.extend(continue_after_errors.then(|| "--continue-after-errors".into()));
        words
    }

    /// Contends for the lock until the deadline. `open` must connect a client that has the given recorder as
    /// its observer. Every third process is a blocking caller, which may do its I/O on this thread.
    ///
    /// # Errors
    ///
    /// Returns store errors, unless `continue_after_errors` is set, and an error if the history file cannot be opened.
    ///
    /// # Panics
    ///
    /// Panics if a write to the history file fails.
    pub async fn contend(
        &self,
        open: impl AsyncFn(Arc<FileRecorder>) -> Result<Leasehold, BoxError>,
    ) -> Result<(), BoxError> {
        fastrand::seed(self.seed);
        let clock = Clock::system();
        let until = BootTime::from_nanos(self.until_ns);
        let recorder = Arc::new(self.open_recorder(&clock)?);
        let client = loop {
            match open(recorder.clone()).await {
                Ok(client) => break client,
                Err(error) if !self.continue_after_errors => return Err(error),
                Err(_) if clock.now() >= until => return Ok(()),
                Err(_) => clock.sleep_until(clock.now().after(RETRY_DELAY)).await,
            }
        };
        let lock = client.lock(&self.name).ttl(Duration::from_millis(self.ttl_ms));
        let lock = if self.fair { lock.fair() } else { lock };
        while clock.now() < until {
            if self.rest_us > 0 {
                let rest = Duration::from_micros(fastrand::u64(0..=self.rest_us));
                clock.sleep_until(clock.now().after(rest)).await;
            }
            match self.hold_once(&lock, &recorder, &clock, until).await {
                Ok(()) => {}
                Err(Error::Store(_) | Error::Lost(_) | Error::Busy(_) | Error::TimedOut { .. })
                    if self.continue_after_errors =>
                {
                    clock.sleep_until(clock.now().after(RETRY_DELAY)).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        match client.close().await {
            Err(error) if !self.continue_after_errors => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn open_recorder(&self, clock: &Clock) -> io::Result<FileRecorder> {
        let writer = Mutex::new(HistoryWriter::open(&self.history)?);
        Ok(FileRecorder {
            writer,
            clock: clock.clone(),
            process: self.process,
            claim: AtomicU64::new(0),
            held: Mutex::default(),
        })
    }

    /// Acquires the lock once, holds it and releases it.
    async fn hold_once(
        &self,
        lock: &Lock,
        recorder: &FileRecorder,
        clock: &Clock,
        until: BootTime,
    ) -> Result<(), Error> {
        recorder.claim.fetch_add(1, Ordering::SeqCst);
        let name = LockName::parse(&self.name)?;
        let lock_mode = LockMode::EXCLUSIVE;
        let queue_policy = if self.fair { QueuePolicy::Fifo } else { QueuePolicy::Any };
        recorder.write(EventKind::Asked { name, attempt: 1, queue_policy, lock_mode });
        let blocking = self.process % 3 == 2;
        let acquired = tokio::select! {
            delivery = receive(clock, blocking, lock.acquire()) => delivery.map(Some),
            () = clock.sleep_until(until) => Ok(None),
        };
        let Ok(Some(delivery)) = acquired else {
            recorder.write(EventKind::GaveUp);
            return acquired.map(drop);
        };
        recorder.granted(&delivery);
        // Occasionally hold long enough to need a renewal, so that renewing holders are killed and frozen
        // too.
        let long = fastrand::u32(..200) == 0;
        let max_hold = if long { self.ttl_ms * 600 } else { self.hold_us };
        let hold = Duration::from_micros(if long { max_hold } else { fastrand::u64(0..=max_hold) });
        clock.sleep_until(clock.now().after(hold)).await;
        call(blocking, release(delivery.lease, recorder)).await
    }
}

async fn release(lease: Lease, recorder: &FileRecorder) -> Result<(), Error> {
    recorder.held().take();
    if lease.check().is_err() {
        recorder.write(EventKind::Lost);
        return Ok(());
    }
    recorder.write(EventKind::ReleaseCalled);
    match lease.release().await {
        Ok(()) => recorder.write(EventKind::Released),
        Err(Error::Lost(_)) => recorder.write(EventKind::Lost),
        Err(error) => return Err(error),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        part: ContenderArgs,
    }

    #[tokio::test]
    async fn renewals_are_recorded_only_before_the_release() {
        let path = std::env::temp_dir().join(format!("leasehold-diary-{}", fastrand::u64(..)));
        let writer = Mutex::new(HistoryWriter::open(&path).unwrap());
        let recorder = FileRecorder {
            writer,
            clock: Clock::system(),
            process: 1,
            claim: 1.into(),
            held: Mutex::default(),
        };
        let lease = Leasehold::memory().lock("x").acquire().await.unwrap();
        let name = lease.name().clone();
        let token = lease.token();
        let left = lease.remaining();
        let renewed = Event::Renewed { name, token, left, remaining: left };
        let delivery = Delivery { lease, was_lost: false };
        recorder.granted(&delivery);
        recorder.on(&renewed);
        release(delivery.lease, &recorder).await.unwrap();
        recorder.on(&renewed);
        let history = leasehold_history::read_history(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        let renewals = history.iter().map(|record| matches!(record.what, EventKind::Renewed { .. }));
        assert_eq!(renewals.collect::<Vec<_>>(), [false, true, false, false]);
    }

    #[test]
    fn arguments_round_trip() {
        let args = ContenderArgs {
            name: "a b".to_owned(),
            history: "/tmp/1.history".into(),
            process: 1,
            ttl_ms: 2000,
            until_ns: 3,
            hold_us: 4,
            rest_us: 5,
            fair: true,
            continue_after_errors: false,
            seed: u64::MAX,
        };
        let words = [vec!["contender".into()], args.to_args()].concat();
        assert_eq!(format!("{:?}", Cli::parse_from(words).part), format!("{args:?}"));
    }
}
