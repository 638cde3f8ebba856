//! Finds the foreground step that a script leaves running when its shell is killed.
//!
//! The kernel gives the children of a dead process to another parent, and records no foreground. So the script's newest job is
//! noted while it lives, and a step that began after the last look is searched among the orphans. `DESIGN.md` has the rules.

use std::fs;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use rustix::time::{ClockId, clock_gettime};

use crate::sys::processes::{self, Process};
use crate::sys::procfs::{self, namespace};
use crate::sys::signals::KEYBOARD;
use crate::sys::timer::POLL_INTERVAL;

/// The unit of start times (`USER_HZ`).
const TICKS_PER_SECOND: u64 = 100;
/// A process gets its start time shortly before it appears among the children of its parent.
const FORK_TICKS: u64 = 2;
/// The entries of a process's directory that a step usually has in common with its script.
const INHERITED: [&str; 3] = ["fd/1", "fd/2", "cwd"];

/// The foreground steps of one script.
#[derive(Debug)]
pub(crate) struct Steps {
    pid: i32,
    started: u64,
    is_shell: bool,
    /// The script's command line, which its subshells have too.
    arguments: String,
    /// The lease's holder, which is in the environment of a step if the script has exported the variables.
    holder: String,
    last_look: Option<Look>,
}

/// The script as it was last seen alive.
#[derive(Debug)]
struct Look {
    /// In the unit of start times.
    at: u64,
    script: Process,
    /// Whether the script itself ignores the keyboard's signals, so that all its children do.
    ignores_keyboard: bool,
    /// Whether each job has its own process group, and a background job ignores no signal.
    has_job_control: bool,
    /// The targets of [`INHERITED`].
    links: [Option<PathBuf>; 3],
    foreground: Vec<Step>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Step {
    pid: i32,
    started: u64,
    evidence: Evidence,
}

/// Why a process may be a foreground step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// The script was waiting for it.
    Awaited,
    /// A step was waiting for it.
    Nested,
    /// It was part of the script's newest job.
    Newest,
    /// It was an older child of the script. An EXIT trap may have started its own command before any look saw the step.
    Older,
    /// It began after the last look, and is an orphan now.
    Orphan,
}

/// How the script has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exit {
    Normal,
    Killed,
    /// Before Linux 6.15, only the parent can tell once it has reaped the script.
    Unknown,
}

impl Steps {
    pub(crate) fn new(pid: i32, started: u64, is_shell: bool, holder: &str) -> Self {
        let arguments = read(pid, "cmdline");
        Self { pid, started, is_shell, arguments, holder: holder.to_owned(), last_look: None }
    }

    /// Notes the script's current step. Returns whether the script is alive.
    pub(crate) fn look(&mut self) -> bool {
        let at = now();
        let has_job_control = ignores(self.pid, libc::SIGTTOU);
        let ignores_keyboard = KEYBOARD.into_iter().all(|signal| ignores(self.pid, signal));
        let mut foreground = self.foreground(ignores_keyboard);
        // The commands of a trap are newer than the step. Only these signals tell such a step from a background job.
        if self.is_shell && !has_job_control && !ignores_keyboard {
            foreground.extend(self.older_children(&foreground));
        }
        let links = INHERITED.map(|entry| link(self.pid, entry));
        // Checked last, because a script that has died meanwhile has shown no children.
        let Some(script) = processes::find(self.pid) else { return false };
        if script.started != self.started || script.state == processes::State::Zombie {
            return false;
        }
        // A step that was once awaited counts for as long as it runs. After SIGTERM, bash stops waiting for the step, and
        // waits for the commands of its EXIT trap instead.
        for step in self.last_look.iter().flat_map(|earlier| &earlier.foreground) {
            let was_awaited = matches!(step.evidence, Evidence::Awaited | Evidence::Nested);
            if was_awaited && !foreground.contains(step) && is_running(*step) {
                foreground.push(*step);
            }
        }
        // A process that is exiting has closed its files, and still has its children.
        let links = match self.last_look.take() {
            Some(earlier) if links.iter().all(Option::is_none) => earlier.links,
            Some(_) | None => links,
        };
        self.last_look = Some(Look { at, script, ignores_keyboard, has_job_control, links, foreground });
        true
    }

    /// Returns the script's newest job, and whatever the members of that job are waiting for.
    fn foreground(&self, ignores_keyboard: bool) -> Vec<Step> {
        let mut steps = newest_job(self.pid);
        let mut next = 0;
        // A signal to the whole group may kill a step, while its own child takes time to clean up.
        while let Some(step) = steps.get(next).copied() {
            next += 1;
            let mut children = newest_job(step.pid);
            children.retain(|child| child.evidence == Evidence::Awaited);
            if !children.is_empty() && (ignores_keyboard || !self.is_background_job(step)) {
                steps.extend(children.into_iter().map(|child| Step { evidence: Evidence::Nested, ..child }));
            }
        }
        steps
    }

    /// Returns the script's children that are not in `known`, apart from those that it feeds, as after `exec > >(tee log)`.
    fn older_children(&self, known: &[Step]) -> Vec<Step> {
        let mut steps = Vec::new();
        for pid in children(self.pid) {
            if known.iter().any(|step| step.pid == pid) || reads_from_parent(pid, self.pid) {
                continue;
            }
            if let Some(started) = processes::start_time(pid) {
                steps.push(Step { pid, started, evidence: Evidence::Older });
            }
        }
        steps
    }

    /// Waits until the foreground step of the dead script has ended. `script` is its process descriptor.
    pub(crate) async fn ended(&self, script: Option<BorrowedFd<'_>>) {
        let exit = self.exit(script);
        let mut steps = self.left_running(exit);
        if steps.is_empty() {
            return;
        }
        // A background job or daemon that has only just been forked still looks like a step.
        tokio::time::sleep(POLL_INTERVAL).await;
        steps.retain(|step| self.is_foreground(*step, exit));
        while steps.iter().copied().any(is_running) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn exit(&self, script: Option<BorrowedFd<'_>>) -> Exit {
        let status = zombie_status(self.pid, self.started).or_else(|| reaped_status(script?));
        match status.map(ExitStatus::from_raw) {
            Some(status) if status.signal().is_some() => Exit::Killed,
            Some(_) => Exit::Normal,
            None => Exit::Unknown,
        }
    }

    fn left_running(&self, exit: Exit) -> Vec<Step> {
        let Some(look) = &self.last_look else { return Vec::new() };
        // A shell runs its traps, and exits, only between two steps.
        if exit == Exit::Normal {
            return Vec::new();
        }
        let orphans = procfs::all_pids().into_iter().filter_map(|pid| self.new_orphan(look, pid));
        let all = look.foreground.iter().copied().chain(orphans);
        if exit == Exit::Killed {
            return all.filter(|step| is_running(*step)).collect();
        }
        // The script has most likely ended normally, and a job that it has just started may be about to reset its signals.
        all.filter(|step| self.is_foreground(*step, exit)).collect()
    }

    /// Returns a process if the script has started it since the last look.
    fn new_orphan(&self, look: &Look, pid: i32) -> Option<Step> {
        let process = processes::find(pid)?;
        // This process is an orphan of the script too, so it has the same parent.
        let adopter = std::os::unix::process::parent_id().cast_signed();
        if process.started + FORK_TICKS < look.at || ![adopter, 1].contains(&process.parent) {
            return None;
        }
        // If the script's caller adopts orphans, its own children look the same. One may be waiting for this lock.
        let may_be_sibling = process.parent == look.script.parent;
        let is_inherited = |(entry, of_script): (&str, &Option<PathBuf>)| {
            of_script.is_some() && link(pid, entry) == *of_script
        };
        let resembles_script = !may_be_sibling && INHERITED.into_iter().zip(&look.links).any(is_inherited);
        if !resembles_script && !read(pid, "environ").contains(&self.holder) {
            return None;
        }
        Some(Step { pid, started: process.started, evidence: Evidence::Orphan })
    }

    fn is_foreground(&self, step: Step, exit: Exit) -> bool {
        let Some(look) = &self.last_look else { return false };
        let Some(process) = processes::find(step.pid) else { return false };
        if process.started != step.started || process.state == processes::State::Zombie {
            return false;
        }
        if !look.ignores_keyboard && self.is_background_job(step) {
            return false;
        }
        let is_in_group = process.group == look.script.group;
        match (step.evidence, exit) {
            (_, Exit::Normal) | (Evidence::Nested | Evidence::Older, Exit::Unknown) => false,
            (Evidence::Awaited, Exit::Killed | Exit::Unknown) => true,
            (Evidence::Newest, Exit::Killed) if look.has_job_control => is_in_group,
            // A daemon leaves the session. `timeout` leaves only the group.
            (Evidence::Nested | Evidence::Newest | Evidence::Orphan, Exit::Killed) => {
                process.session == look.script.session
            }
            (Evidence::Older, Exit::Killed) => {
                process.session == look.script.session && !may_have_reset_signals(step.pid)
            }
            // The script may have ended normally, so this must not be a job that it started with `&`.
            (Evidence::Newest | Evidence::Orphan, Exit::Unknown) => {
                self.is_shell && is_in_group && !look.ignores_keyboard && !may_have_reset_signals(step.pid)
            }
        }
    }

    /// Returns whether a process was started with `&`, for which a shell without job control ignores SIGINT and SIGQUIT.
    fn is_background_job(&self, step: Step) -> bool {
        let Step { pid, started: _, evidence } = step;
        // A background subshell of bash may handle SIGINT, and its children ignore neither signal.
        if read(pid, "cmdline") == self.arguments {
            return ignores(pid, libc::SIGQUIT);
        }
        // SIGQUIT alone says nothing: bash always ignores it, and Java always handles it.
        if !ignores(pid, libc::SIGINT) || (evidence == Evidence::Awaited && !ignores(pid, libc::SIGQUIT)) {
            return false;
        }
        // `time` and C's `system` ignore both, but not for their child.
        !newest_job(pid).into_iter().any(|child| {
            child.evidence == Evidence::Awaited && !ignores(child.pid, libc::SIGINT) && is_running(child)
        })
    }
}

/// Returns the newest child of a process, and the earlier members of its pipeline.
fn newest_job(parent: i32) -> Vec<Step> {
    let Some(directory) = namespace::directory(parent) else { return Vec::new() };
    let call = || fs::read_to_string(directory.join("wchan")).unwrap_or_default();
    let call_before = call();
    let mut children = children(parent);
    let Some(newest) = children.pop() else { return Vec::new() };
    // The output of `$(step)` is read to its end before the wait.
    let is_waiting =
        call_before == "do_wait" || (call_before.contains("pipe_read") && writes_to_own_pipe(newest, parent));
    let evidence = if is_waiting && call() == call_before { Evidence::Awaited } else { Evidence::Newest };
    let pipeline = children.into_iter().rev().take_while(|child| writes_to_own_pipe(*child, parent));
    let step = |pid| Some(Step { pid, started: processes::start_time(pid)?, evidence });
    std::iter::once(newest).chain(pipeline).filter_map(step).collect()
}

/// Returns the children of a process, oldest first. Only the main thread is read, because a step may have thousands.
fn children(parent: i32) -> Vec<i32> {
    let Some(directory) = namespace::directory(parent) else { return Vec::new() };
    let main_thread = directory.join("task").join(directory.file_name().unwrap_or_default());
    procfs::children_of_thread(&main_thread).unwrap_or_default()
}

/// Returns whether a child's input is a pipe that its parent keeps open, other than as its own input.
fn reads_from_parent(child: i32, parent: i32) -> bool {
    let Some(input) = link(child, "fd/0") else { return false };
    if !is_pipe(&input) || link(parent, "fd/0").as_ref() == Some(&input) {
        return false;
    }
    let Some(directory) = namespace::directory(parent) else { return false };
    let Ok(files) = fs::read_dir(directory.join("fd")) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|target| target == input))
}

fn is_pipe(target: &Path) -> bool {
    target.as_os_str().as_encoded_bytes().starts_with(b"pipe:")
}

/// Returns whether a child writes to a pipe that it has not inherited. One whose files are hidden, as under `sudo`, may.
fn writes_to_own_pipe(child: i32, parent: i32) -> bool {
    ["fd/1", "fd/2"].into_iter().any(|entry| match link(child, entry) {
        Some(target) if is_pipe(&target) => {
            !["fd/1", "fd/2"].into_iter().any(|entry| link(parent, entry).as_ref() == Some(&target))
        }
        Some(_) => false,
        None => true,
    })
}

fn is_running(step: Step) -> bool {
    processes::is_still_alive(step.pid, step.started)
}

/// Returns whether a process could be a job that was started with `&`, and has then set its own handlers, as Node.js does.
fn may_have_reset_signals(pid: i32) -> bool {
    // Shells and Python handle only SIGINT, and only if it was not ignored.
    let has_handlers = procfs::catches(pid, libc::SIGINT) && procfs::catches(pid, libc::SIGTERM);
    has_handlers && link(pid, "fd/0").as_deref() == Some(Path::new("/dev/null"))
}

fn ignores(pid: i32, signal: i32) -> bool {
    procfs::has_signal(pid, "SigIgn", signal)
}

fn link(pid: i32, entry: &str) -> Option<PathBuf> {
    fs::read_link(namespace::directory(pid)?.join(entry)).ok()
}

/// Returns a file of a process's directory. It is empty if the process is gone or hidden.
fn read(pid: i32, entry: &str) -> String {
    let bytes = namespace::directory(pid).and_then(|directory| fs::read(directory.join(entry)).ok());
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

/// Returns the time in the unit of start times.
fn now() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let nanoseconds = u64::try_from(time.tv_nsec).unwrap_or_default();
    seconds * TICKS_PER_SECOND + nanoseconds * TICKS_PER_SECOND / 1_000_000_000
}

/// Returns the wait status of a process that has exited and is not reaped yet.
fn zombie_status(pid: i32, started: u64) -> Option<i32> {
    let stat = Stat::from_file(namespace::directory(pid)?.join("stat")).ok()?;
    if stat.starttime == started { stat.exit_code } else { None }
}

/// Returns the wait status of a process that its parent has reaped. This needs Linux 6.15.
fn reaped_status(process: BorrowedFd<'_>) -> Option<i32> {
    let wanted = u64::from(libc::PIDFD_INFO_EXIT);
    // SAFETY: the structure has only integers, for which zero is valid.
    let mut info: libc::pidfd_info = unsafe { std::mem::zeroed() };
    info.mask = wanted;
    // SAFETY: the request's number includes the size of the structure, and the kernel writes no more than that.
    let result = unsafe { libc::ioctl(process.as_raw_fd(), libc::PIDFD_GET_INFO, &raw mut info) };
    if result == 0 && info.mask & wanted != 0 { Some(info.exit_code) } else { None }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};

    use leasehold_testbed::wait;
    use rustix::process::{Pid, Signal, kill_process_group};

    use super::*;

    const HOLDER: &str = "host/1/steps";

    /// A shell in a process group of its own, which is killed on drop.
    struct Script {
        shell: Child,
        steps: Steps,
    }

    impl Script {
        /// Takes one look, and then lets the shell run `line`.
        fn start(line: &str) -> Self {
            leasehold_testbed::signals::reset_for_children();
            let mut command = Command::new("sh");
            command.args(["-c", &format!("read go; {line}; :")]).env("LEASE_HOLDER", HOLDER);
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
            let mut shell = command.spawn().unwrap();
            let pid = shell.id().cast_signed();
            let mut steps = Steps::new(pid, processes::start_time(pid).unwrap(), true, HOLDER);
            assert!(steps.look());
            shell.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
            Self { shell, steps }
        }

        fn printed_pid(&mut self) -> i32 {
            let mut line = String::new();
            BufReader::new(self.shell.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
            let pid = line.trim().parse().unwrap();
            wait::until("it sleeps", || processes::name(pid).as_deref() == Some("sleep"));
            pid
        }

        /// Kills the shell. Returns whether a process counts as its step with this evidence, on a kernel that hides the exit.
        fn counts_after_unknown_exit(&mut self, pid: i32, evidence: Evidence) -> bool {
            self.shell.kill().unwrap();
            self.shell.wait().unwrap();
            assert!(!self.steps.look());
            let step = Step { pid, started: processes::start_time(pid).unwrap(), evidence };
            assert!(!self.steps.is_foreground(step, Exit::Normal));
            self.steps.is_foreground(step, Exit::Unknown)
        }
    }

    impl Drop for Script {
        fn drop(&mut self) {
            let _ = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
            drop(self.shell.wait());
        }
    }

    #[test]
    fn without_an_exit_status_a_new_process_counts_unless_it_may_be_a_background_job() {
        let step = "sh -c 'echo $$; exec sleep 600'";
        for (line, counts) in [
            (step.to_owned(), true),
            (format!("{step} & wait"), false),
            (format!("setsid {}", step.replace("600", "20")), false),
        ] {
            let mut script = Script::start(&line);
            let pid = script.printed_pid();
            assert_eq!(script.counts_after_unknown_exit(pid, Evidence::Orphan), counts, "{line}");
            let _ = rustix::process::kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
        }
    }

    #[test]
    fn a_look_finds_the_pipeline_that_the_script_waits_for_and_no_earlier_job() {
        let mut script = Script::start("sleep 600 & sleep 600 | sh -c 'echo $$; exec sleep 600'");
        let last = script.printed_pid();
        wait::until("the script waits for two processes", || {
            assert!(script.steps.look());
            let mut steps = script.steps.last_look.as_ref().unwrap().foreground.clone();
            steps.retain(|step| step.evidence != Evidence::Older);
            steps.len() == 2 && steps[0].pid == last && steps[0].evidence == Evidence::Awaited
        });
        assert!(script.counts_after_unknown_exit(last, Evidence::Awaited));
    }

    #[test]
    fn a_zombie_shows_whether_it_was_killed() {
        for (line, expected) in [("exit 143", Exit::Normal), ("kill -s KILL $$", Exit::Killed)] {
            let script = Script::start(line);
            wait::until("it has exited", || processes::is_zombie(script.steps.pid));
            assert_eq!(script.steps.exit(None), expected, "{line}");
        }
    }
}
