//! A fault at each request of `run --once --wait`: the exit code, the time taken, the messages and the store agree.

use std::time::Duration;

use leasehold_testbed::faults::proxy::{Fault, Mode};
use leasehold_testbed::wait;

use crate::backend::{Backend, Store};
use crate::fixture::Finished;
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox, stopwatch};

sweep!(32 at once, also on redlock: Redlock);

const TTL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(3);
/// `--wait` if the store never recovers. Otherwise the wait is long enough not to end.
const WAIT: Duration = Duration::from_secs(6);
/// Allowed beyond a deadline, for a busy machine.
const SLACK: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy)]
struct Plan {
    fault: Fault,
    /// Whether the fault ends only after the process has. Otherwise it ends within half a second.
    lasting: bool,
    /// Whether the lock is held at the start, so that the run has to queue.
    held: bool,
    /// How many of the store's servers fail.
    servers: usize,
}

impl Plan {
    /// Whether the store stays unusable, in which case the run may fail.
    fn is_fatal(self, sandbox: &Sandbox) -> bool {
        self.lasting && self.servers * 2 > sandbox.proxies.len()
    }
}

fn cases(backend: &Backend) -> Vec<Case> {
    if backend.store == Store::Sqlite {
        return sqlite_cases();
    }
    // The first run creates the tables and loads the scripts.
    count_requests(&Sandbox::new(backend, "setup"), false);
    let faults =
        [(Fault::Outage, true), (Fault::Freeze, true), (Fault::Outage, false), (Fault::LostReply, false)];
    let mut cases = Vec::new();
    for held in [false, true] {
        let requests = count_requests(&Sandbox::new(backend, &format!("count-{held}")), held);
        for (fault, lasting) in faults {
            for servers in 1..=backend.addresses().len() {
                for request in 0..requests {
                    let plan = Plan { fault, lasting, held, servers };
                    let label = format!(
                        "{} {fault:?} of {servers} at request {request}, {} lock",
                        if lasting { "lasting" } else { "brief" },
                        if held { "held" } else { "free" },
                    );
                    cases.push(Case::new(label, move |sandbox| inject(sandbox, plan, request)));
                }
            }
        }
    }
    cases
}

fn start_run(sandbox: &Sandbox, wait: Duration) -> Running<'_> {
    let [wait, ttl, timeout] = [wait, TTL, TIMEOUT].map(|duration| duration.as_secs());
    sandbox
        .spawn(&format!("run NAME --once key --wait {wait}s --ttl {ttl}s --timeout {timeout}s -- sh job run"))
}

/// Returns whether the run has found the lock busy. Redlock has no queue, so this counts its retries instead.
fn is_waiting(sandbox: &Sandbox) -> bool {
    match sandbox.store {
        Store::Redlock => sandbox.proxies[0].counts().requests >= 8,
        _ => !sandbox.inspect().waiters.is_empty(),
    }
}

/// How many requests a server gets from a run without faults.
fn count_requests(sandbox: &Sandbox, held: bool) -> u64 {
    sandbox.stop("all");
    let holder = held.then(|| sandbox.hold());
    let run = start_run(sandbox, Duration::from_secs(50));
    if let Some(holder) = holder {
        wait::until("the run waits", || is_waiting(sandbox));
        holder.release().unwrap();
    }
    run.exits(0);
    sandbox.proxies[0].counts().requests
}

fn inject(sandbox: &Sandbox, plan: Plan, request: u64) {
    sandbox.stop("all");
    let mut holder = plan.held.then(|| sandbox.hold());
    let mut pending: Vec<_> = sandbox.proxies[..plan.servers].iter().map(|proxy| (proxy, None)).collect();
    pending.iter().for_each(|(proxy, _)| proxy.fail_at_request(request, plan.fault));
    let fatal = plan.is_fatal(sandbox);
    let mut run = start_run(sandbox, if fatal { WAIT } else { Duration::from_secs(40) });
    let elapsed = stopwatch();
    let mut fault_at = None;
    let mut released = Duration::ZERO;
    wait::until("the run ends", || {
        for (proxy, since) in pending.iter_mut().filter(|(proxy, _)| !proxy.has_pending_fault()) {
            let since = *since.get_or_insert_with(&elapsed);
            fault_at = fault_at.max(Some(since));
            if !plan.lasting && elapsed() > since + Duration::from_millis(500) {
                proxy.set(Mode::Pass);
            }
        }
        if let Some(holder) = holder.take_if(|_| fault_at.is_some() || is_waiting(sandbox)) {
            holder.release().unwrap();
            released = elapsed();
        }
        !run.process.is_running()
    });
    let took = elapsed();
    let finished = run.wait();
    drop(holder);
    // What a frozen link held back arrives now.
    sandbox.set_links(Mode::Pass);

    if let Some(fault_at) = fault_at.filter(|_| fatal) {
        // After the job, only the marker is retried for longer than the timeout. Before it, the wait is the limit.
        let ran = sandbox.logged("start") > 0;
        let deadline = if ran { fault_at + TTL + TIMEOUT } else { WAIT.max(fault_at) + TIMEOUT };
        assert!(took < deadline + SLACK, "the fault began after {fault_at:?}, and the run took {took:?}");
    }
    if fatal && finished.code == Some(75) {
        // A waiter on a silent link cannot know of the release until a request has timed out.
        let silence = WAIT.saturating_sub(fault_at.unwrap_or(released));
        assert!(silence < TIMEOUT + Duration::from_secs(1), "busy, after {silence:?} without an answer");
        assert_eq!(sandbox.logged("start"), 0);
        check_leftovers(sandbox, &finished, fatal);
        return;
    }
    check(sandbox, &finished, fatal);
}

/// SQLite has no requests to lose. Its outage is another process that keeps the write lock.
fn sqlite_cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for lasting in [false, true] {
        for stage in ["start", "wait", "end"] {
            let label = format!("{} write lock at the {stage}", if lasting { "lasting" } else { "brief" });
            cases.push(Case::new(label, move |sandbox| block_sqlite(sandbox, stage, lasting)));
        }
    }
    cases
}

fn block_sqlite(sandbox: &Sandbox, stage: &str, lasting: bool) {
    let mut holder = Some(sandbox.hold());
    holder.take_if(|_| stage != "wait").into_iter().for_each(|holder| holder.release().unwrap());
    let start = || start_run(sandbox, if lasting { WAIT } else { Duration::from_secs(40) });
    let early = (stage != "start").then(start);
    match stage {
        "wait" => wait::until("the run waits", || is_waiting(sandbox)),
        "end" => sandbox.wait_for_start("run"),
        _ => {}
    }
    let run = sandbox.outage(|| {
        let mut run = early.unwrap_or_else(start);
        let elapsed = stopwatch();
        sandbox.stop("all");
        wait::until("the outage ends", || {
            !run.process.is_running() || (!lasting && elapsed() > Duration::from_secs(1))
        });
        assert!(elapsed() < TTL + TIMEOUT + SLACK, "the run took {:?}", elapsed());
        run
    });
    holder.into_iter().for_each(|holder| holder.release().unwrap());
    let finished = run.wait();
    if lasting && stage == "wait" && finished.code == Some(75) {
        // Reads still work, and they showed the holder until the end.
        assert_eq!(sandbox.logged("start"), 0);
        return;
    }
    check(sandbox, &finished, lasting);
}

fn check(sandbox: &Sandbox, finished: &Finished, fatal: bool) {
    let starts = sandbox.logged("start");
    let ends = sandbox.logged("end");
    match finished.code {
        Some(0) => assert_eq!((starts, ends), (1, 1), "exit 0 needs one complete run"),
        Some(69) if fatal => assert_eq!(starts, 0, "exit 69 says that the command was not run"),
        Some(79) if fatal => assert!(starts <= 1),
        code => panic!("exit code {code:?}"),
    }
    assert!(
        starts == 0 || !finished.stderr.contains("was not run"),
        "stderr wrongly says that the command was not run"
    );
    check_leftovers(sandbox, finished, fatal);
    let done = sandbox.json("run NAME --once key --dry-run -- true").remove(0)["done"] == true;
    let warned = finished.stderr.contains("may run again");
    assert!(!done || ends == 1, "a job that did not finish is marked as done");
    assert!(done || finished.code != Some(0) || warned, "no marker and no warning");
    if !fatal {
        assert!(done && !warned, "the marker was not retried");
        let runs = sandbox.json("history NAME");
        assert_eq!(runs.iter().filter(|run| run["outcome"] == "ok").count(), 1, "history: {runs:?}");
    }
}

/// The lock is free within 3 s, unless the store stayed down and stderr says that the lock may remain.
fn check_leftovers(sandbox: &Sandbox, finished: &Finished, fatal: bool) {
    if finished.stderr.contains("may remain") {
        assert!(fatal, "the release was not retried");
        return;
    }
    if fatal {
        // A request that was held back needs a moment to take effect.
        std::thread::sleep(Duration::from_millis(300));
    }
    let is_clean = wait::within(Duration::from_secs(3), || {
        let left = sandbox.inspect();
        left.holders.is_empty() && left.waiters.is_empty()
    });
    assert!(is_clean, "left without a warning: {:?}", sandbox.inspect());
}
