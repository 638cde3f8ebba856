//! `leasehold bench`: measures acquire and release throughput against the store's raw baseline.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Clock, Error, Leasehold, Result};
use tokio::task::JoinSet;

use crate::args::Global;
use crate::bench_rows::{Row, object, text};
use crate::care_args::BenchArgs;
use crate::failure::Failure;
use crate::talk::{Talk, print};
use crate::{exit, hold, human, settings, signals};

/// Minimum number of rounds. The measurements are interleaved so that a load spike does not skew just one.
const ROUNDS: u32 = 5;
/// Target length of one turn, short enough for Ctrl-C to take effect promptly.
const TURN: Duration = Duration::from_millis(250);
/// TTL of the benchmark locks. They are released at once, so it only matters if this process is killed.
const TTL: Duration = Duration::from_secs(10);
const NOTHING_MEASURED: &str = "any lease that the benchmark acquired is released or expires within seconds";

/// The signal that interrupted the benchmark, or 0.
type Stop = Arc<AtomicI32>;

/// Runs the benchmark and prints the results. After a signal, prints the partial results.
pub(crate) async fn bench(args: BenchArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let config = settings::config(global)?;
    let (client, choice) = hold::connect(&config, None, NOTHING_MEASURED, talk).await?;
    let interrupted = signals::interruption();
    let prefix = format!("leasehold-bench:{}:", std::process::id());
    talk.notice(
        "",
        format_args!(
            "for {}, up to {} clients acquire and release their own locks ({prefix}*) as fast as {} \
             responds; leftover data expires within seconds",
            exact(args.lasting),
            args.clients,
            human::store(client.store()),
        ),
    );
    let stop = Stop::default();
    let mut rows: Vec<Row> = if args.clients == 1 { vec![1] } else { vec![1, args.clients] }
        .into_iter()
        .map(|at_once| Row { at_once, ..Row::default() })
        .collect();
    let done = {
        let measuring = measure(&client, &prefix, args.lasting, &mut rows, &stop);
        tokio::pin!(measuring);
        tokio::select! {
            done = &mut measuring => done,
            // Let the current turn finish, so that its locks are released.
            number = interrupted => {
                stop.store(number, Ordering::Relaxed);
                measuring.await
            }
        }
    };
    let signal = stop.load(Ordering::Relaxed);
    if done.is_ok() && talk.level >= 0 {
        let shown = if talk.json { object } else { text };
        print(&shown(client.store(), args.lasting, &rows, signal != 0));
    }
    hold::close(client, choice.timeout.value, talk).await;
    done.map_err(|error| hold::failure(&error, NOTHING_MEASURED, false))?;
    Ok(if signal == 0 { exit::OK } else { exit::signalled(signal) })
}

async fn measure(
    client: &Leasehold,
    prefix: &str,
    lasting: Duration,
    rows: &mut [Row],
    stop: &Stop,
) -> Result<()> {
    let turns = u32::try_from(2 * rows.len()).unwrap_or(2);
    let rounds =
        u32::try_from(lasting.as_millis() / (TURN * turns).as_millis()).unwrap_or(u32::MAX).max(ROUNDS);
    let turn = lasting / (rounds * turns);
    for _ in 0..rounds {
        for row in &mut *rows {
            let clock = Clock::system();
            let started = clock.now();
            if let Some(bare) = client.bare(prefix, row.at_once, turn).await? {
                row.raw_spent += clock.now().since(started);
                row.raw_what = Some(bare.what);
                row.raw.extend(bare.took);
            }
            locks(client, prefix, row, turn, stop).await?;
            if stop.load(Ordering::Relaxed) != 0 {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Runs one turn in which `row.at_once` tasks each acquire and release their own lock.
async fn locks(client: &Leasehold, prefix: &str, row: &mut Row, turn: Duration, stop: &Stop) -> Result<()> {
    let clock = Clock::system();
    let started = clock.now();
    let until = started.after(turn);
    let mut tasks = JoinSet::new();
    for at in 0..row.at_once {
        let (lock, clock, stop) =
            (client.lock(format!("{prefix}{at}")).ttl(TTL), clock.clone(), stop.clone());
        tasks.spawn(async move {
            let mut took = Vec::new();
            while clock.now() < until && stop.load(Ordering::Relaxed) == 0 {
                let asked = clock.now();
                let Some(lease) = lock.try_acquire().await? else { continue };
                let held = clock.now();
                lease.release().await?;
                took.push((held.since(asked), clock.now().since(held)));
            }
            Ok::<_, Error>(took)
        });
    }
    while let Some(done) = tasks.join_next().await {
        // A panic has already been printed, and no task is cancelled.
        let Ok(took) = done else { continue };
        for (acquire, release) in took? {
            row.acquire.push(acquire);
            row.release.push(release);
        }
    }
    row.spent += clock.now().since(started);
    Ok(())
}
