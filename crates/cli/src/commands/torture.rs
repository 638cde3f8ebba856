//! `leasehold torture`: processes contend for one lock while being killed and frozen, to test mutual
//! exclusion.

mod contender;
mod verdict;

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Code, Leasehold, Reach};
use leasehold_witness::Trouble;
use leasehold_witness::contender::Part;
use leasehold_witness::fight::{Fight, fight};
use tokio::process::Command;

use crate::args::Global;
use crate::care_args::TortureArgs;
use crate::failure::Failure;
use crate::talk::{Talk, print};
use crate::{exit, hold, human, settings, signals};
pub(crate) use contender::main;
use verdict::Verdict;

/// The first argument of a contender process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--contender";
/// Maximum hold time, except for the few holds that exercise renewal.
const HOLD: Duration = Duration::from_millis(5);
const NOTHING_TRIED: &str = "the test did not complete; any lease that it acquired expires within seconds";

/// Runs the test and prints the verdict. Exits with 0 if all guarantees held, or 1 if one failed or the test
/// was inconclusive.
pub(crate) async fn torture(args: TortureArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let config = settings::config(global)?;
    let (client, choice) = hold::connect(&config, None, NOTHING_TRIED, talk).await?;
    let can = client.capabilities();
    if can.reach == Reach::Process {
        return Err(Failure::usage(
            Code::SCOPE,
            "cannot test the in-memory store: other processes cannot see its locks",
        )
        .hint("leasehold torture --store sqlite:/tmp/locks.db"));
    }
    let ttl = args.ttl.clamp(*can.ttl.start(), *can.ttl.end());
    let plan = Fight {
        name: format!("leasehold-torture:{}", std::process::id()),
        processes: args.processes,
        lasting: args.lasting,
        ttl,
        hold: HOLD,
        rest: ttl / 20,
        fair: false,
        disturbed: true,
        patient: true,
        calm: ttl * 2,
        seed: args.seed.unwrap_or(std::process::id().into()),
    };
    // Catch signals before any worker starts, or a signal would leave the workers running.
    let interrupted = signals::interruption();
    talk.notice(
        "",
        format_args!(
            "for {}, {} processes contend for the lock {} in {} while being killed and frozen; you can \
             inject server faults meanwhile",
            exact(plan.lasting),
            plan.processes,
            plan.name,
            human::store(client.store()),
        ),
    );
    let code = tokio::select! {
        done = fought(&client, &plan, global) => {
            let verdict = done.map_err(|trouble| {
                Failure::new(Code::UNREACHABLE, exit::UNAVAILABLE, format!("the test ended early: {trouble}"))
                    .row("effect", NOTHING_TRIED)
            })?;
            if talk.level >= 0 {
                let store = client.store();
                print(&if talk.json { verdict.object(store, &plan) } else { verdict.text(store, &plan) });
            }
            if verdict.is_good() { exit::OK } else { exit::SICK }
        }
        // All contenders are killed, and there is no verdict.
        signal = interrupted => exit::signalled(signal),
    };
    hold::close(client, choice.timeout.value, talk).await;
    Ok(code)
}

/// Runs copies of this program as contenders and checks their records.
async fn fought(client: &Leasehold, plan: &Fight, global: &Global) -> Result<Verdict, Trouble> {
    let folder = tempfile::tempdir()?;
    let command = |part: &Part| {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("leasehold").arg(FLAG).args(part.words());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        // Use the environment, because the URL may contain a password and arguments are public.
        let Global { store, namespace, timeout, config, .. } = global;
        let told = [
            ("LEASEHOLD_STORE", store.clone().map(OsString::from)),
            ("LEASEHOLD_NAMESPACE", namespace.clone().map(OsString::from)),
            ("LEASEHOLD_TIMEOUT", timeout.map(|timeout| exact(timeout).into())),
            ("LEASEHOLD_CONFIG", config.clone().map(OsString::from)),
        ];
        command.envs(told.into_iter().filter_map(|(name, value)| Some((name, value?))));
        command
    };
    let fought = fight(plan, client, folder.path(), &command).await?;
    Ok(Verdict::of(&fought, plan))
}
