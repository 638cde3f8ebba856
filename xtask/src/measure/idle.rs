//! The second half of `measure overhead`: memory and wake-ups of `run` while its command is idle.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::overhead::Bench;
use crate::job::{Job, machine};
use crate::{Result, sys};

/// Maximum Pss of an idle run, including its guard, in KiB.
const MAX_PSS_KIB: u64 = 8 * 1024;
/// Time for an idle run to reach a steady state.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long wake-ups are counted.
const WINDOW: Duration = Duration::from_secs(60);
/// A TTL whose renewal interval is much longer than `WINDOW`.
const LONG_TTL: &str = "1h";
/// Maximum wake-ups per renewal across all threads: the engine, the store thread, `run` and the guard,
/// including their waits for each other.
const MAX_WAKEUPS_PER_RENEWAL: u64 = 10;

/// A run whose command sleeps.
struct IdleRun {
    child: Child,
    /// `run`, and its guard.
    pids: Vec<u32>,
}

impl IdleRun {
    fn start(bench: &Bench, name: &str, flags: &[&str]) -> Result<Self> {
        let mut idle = bench.run_command(name, flags, &["sleep", "600"]);
        let child = idle.stderr(Stdio::null()).spawn()?;
        std::thread::sleep(SETTLE_TIME);
        let pids = processes_of(&child, &bench.program);
        let mut idle = Self { child, pids: pids.unwrap_or_default() };
        if idle.pids.is_empty() {
            idle.stop()?;
            return Err("the idle run ended before it could be measured".into());
        }
        Ok(idle)
    }

    fn pss(&self) -> Result<u64> {
        self.pids.iter().copied().map(pss).sum()
    }

    fn switches(&self) -> Result<Switches> {
        self.pids.iter().try_fold(Switches::default(), |sum, pid| Ok(sum + switches(*pid)?))
    }

    fn stop(&mut self) -> Result<()> {
        if self.child.try_wait()?.is_none() {
            sys::terminate(self.child.id())?;
        }
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for IdleRun {
    fn drop(&mut self) {
        // Best effort: the command eventually exits by itself.
        let _ = self.stop();
    }
}

pub(super) fn run(job: &mut Job, bench: &Bench) -> Result<bool> {
    if !Path::new("/proc/self/smaps_rollup").exists() {
        job.log("idle       not measured: /proc/PID/smaps_rollup is not available")?;
        return Ok(true);
    }
    let default_ttl = IdleRun::start(bench, "idle", &[])?;
    // Measure before starting a second run, because Pss divides shared pages between processes.
    let kib = default_ttl.pss()?;
    job.log(&format!(
        "memory     {kib} KiB of Pss while idle ({} processes; limit {MAX_PSS_KIB} KiB)",
        default_ttl.pids.len()
    ))?;
    let long_ttl = IdleRun::start(&bench.with_sqlite_file("long.db"), "idle", &["--ttl", LONG_TTL])?;
    let renewed = renewals(bench)?;
    let before = (default_ttl.switches()?, long_ttl.switches()?);
    std::thread::sleep(WINDOW);
    let after = (default_ttl.switches()?, long_ttl.switches()?);
    let renewed = renewals(bench)? - renewed;
    let limit = renewed * MAX_WAKEUPS_PER_RENEWAL;
    let wakeups = after.0.voluntary - before.0.voluntary;
    let long_ttl_wakeups = after.1.voluntary - before.1.voluntary;
    let involuntary = after.0.involuntary - before.0.involuntary;
    job.log(&format!(
        "wake-ups   {wakeups} in {} s across all threads, with the default TTL and {renewed} renewals \
         (limit {limit}); {involuntary} involuntary context switches",
        WINDOW.as_secs()
    ))?;
    job.log(&format!("           {long_ttl_wakeups} with a TTL of {LONG_TTL} and no renewal (limit 0)"))?;
    Ok(kib <= MAX_PSS_KIB && (1..=limit).contains(&wakeups) && long_ttl_wakeups == 0)
}

/// Returns the lease's renewal count.
fn renewals(bench: &Bench) -> Result<u64> {
    let output = bench.command(&["status", "idle", "--json"]).stdout(Stdio::piped()).output()?;
    let status: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    status["holders"][0]["renewals"].as_u64().ok_or_else(|| format!("not held: {status}").into())
}

/// Returns the process and its descendants that run the same program, such as its guard.
fn processes_of(child: &Child, program: &Path) -> Result<Vec<u32>> {
    let program = fs::canonicalize(program)?;
    let mut parents = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        // It may have ended since it was listed.
        let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else { continue };
        if let Ok(parent) = machine::field(&status, "PPid").parse::<u32>() {
            parents.push((pid, parent));
        }
    }
    let mut tree = vec![child.id()];
    let mut next = 0;
    while let Some(parent) = tree.get(next).copied() {
        tree.extend(parents.iter().filter(|(_, ppid)| *ppid == parent).map(|(pid, _)| *pid));
        next += 1;
    }
    let is_ours = |pid: &u32| fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe == program);
    Ok(tree.into_iter().filter(is_ours).collect())
}

/// Returns a process's proportional set size (Pss), in KiB.
fn pss(pid: u32) -> Result<u64> {
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let kib = machine::field(&rollup, "Pss").split_whitespace().next().unwrap_or_default();
    Ok(kib.parse()?)
}

/// Context switch counts.
#[derive(Debug, Clone, Copy, Default)]
struct Switches {
    /// Voluntary switches: one per wake-up.
    voluntary: u64,
    /// Involuntary switches, which depend on system load.
    involuntary: u64,
}

impl std::ops::Add for Switches {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            voluntary: self.voluntary + other.voluntary,
            involuntary: self.involuntary + other.involuntary,
        }
    }
}

fn switches(pid: u32) -> Result<Switches> {
    let mut sum = Switches::default();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let status = fs::read_to_string(thread?.path().join("status"))?;
        let read = |name| machine::field(&status, name).parse::<u64>();
        let voluntary = read("voluntary_ctxt_switches")?;
        let involuntary = read("nonvoluntary_ctxt_switches")?;
        sum = sum + Switches { voluntary, involuntary };
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn reads_process_tree_memory_and_context_switches() {
        let child = Command::new("sleep").arg("60").spawn().unwrap();
        let exe = format!("/proc/{}/exe", child.id());
        // Wait until the child has executed `sleep`.
        let program = loop {
            let program = fs::read_link(&exe).unwrap();
            if program != std::env::current_exe().unwrap() {
                break program;
            }
        };
        assert_eq!(processes_of(&child, &program).unwrap(), [child.id()]);
        let mut idle = IdleRun { pids: vec![child.id()], child };
        assert!(idle.pss().unwrap() > 0);
        let Switches { voluntary, involuntary } = idle.switches().unwrap();
        assert!(voluntary + involuntary > 0);
        idle.stop().unwrap();
    }
}
