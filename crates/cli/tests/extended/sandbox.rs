//! The environment of one case: its own lock name, directory and proxies, and a job that detects overlaps.

use std::cell::{OnceCell, RefCell};
use std::ffi::OsStr;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use leasehold::blocking::{Lease, Leasehold};
use leasehold::{Clock, Snapshot};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::wait;
use serde_json::Value;

use crate::backend::{Backend, Store};
use crate::fixture::{Finished, Fixture, Process, binary};

pub(crate) struct Sandbox {
    pub(crate) store: Store,
    /// The lock. `NAME` in a command line stands for it.
    pub(crate) name: String,
    /// One for each server.
    pub(crate) proxies: Vec<Proxy>,
    /// The store's URL through the proxies. Commands use it by default.
    pub(crate) url: String,
    /// The same without the proxies.
    pub(crate) direct_url: String,
    client: OnceCell<Leasehold>,
    /// Each command that was started, and its exit code once it is known.
    commands: RefCell<Vec<String>>,
    home: Fixture,
}

/// A process in the background. Its output goes to files, which can be read while it runs.
pub(crate) struct Running<'a> {
    pub(crate) process: Process,
    sandbox: &'a Sandbox,
    index: usize,
}

impl Running<'_> {
    pub(crate) fn stdout(&self) -> String {
        self.sandbox.read(&format!("{}.out", self.index))
    }

    pub(crate) fn stderr(&self) -> String {
        self.sandbox.read(&format!("{}.err", self.index))
    }

    pub(crate) fn wait(self) -> Finished {
        let Self { process, sandbox, index } = self;
        let code = process.wait().code;
        sandbox.commands.borrow_mut()[index] += &format!("  => {code:?}");
        let [stdout, stderr] = ["out", "err"].map(|stream| sandbox.read(&format!("{index}.{stream}")));
        Finished { code, stdout, stderr }
    }

    #[track_caller]
    pub(crate) fn exits(self, code: i32) -> Finished {
        let index = self.index;
        let finished = self.wait();
        assert_eq!(finished.code, Some(code), "the exit code of command {index}");
        finished
    }
}

impl Sandbox {
    pub(crate) fn new(backend: &Backend, name: &str) -> Self {
        let home = Fixture::sqlite();
        std::fs::write(home.path("job"), include_str!("job.sh")).unwrap();
        let servers = backend.addresses();
        let proxies: Vec<_> = servers.iter().map(|server| Proxy::start(*server, 1).unwrap()).collect();
        let proxied: Vec<_> = proxies.iter().map(Proxy::address).collect();
        let [url, direct_url] = [proxied, servers].map(|at| backend.url(&at).unwrap_or_else(|| home.url()));
        Self {
            store: backend.store,
            name: name.to_owned(),
            proxies,
            url,
            direct_url,
            client: OnceCell::new(),
            commands: RefCell::default(),
            home,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        self.home.read(name)
    }

    /// Any program, with a clean environment that selects the store. `$LH` is the binary under test.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.home.command(program);
        command.env("LEASEHOLD_STORE", &self.url);
        command
    }

    /// A `leasehold` binary with these arguments, which are separated by spaces.
    pub(crate) fn command_line(&self, program: impl AsRef<OsStr>, line: &str) -> Command {
        let mut command = self.command(program);
        command.args(line.replace("NAME", &self.name).split_whitespace());
        command
    }

    pub(crate) fn start(&self, command: &mut Command) -> Running<'_> {
        let index = self.commands.borrow().len();
        let args = [command.get_program()].into_iter().chain(command.get_args());
        self.commands.borrow_mut().push(args.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" "));
        let file = |stream| File::create(self.path(&format!("{index}.{stream}"))).unwrap();
        let process = Process::spawn(command.stdout(file("out")).stderr(file("err")));
        Running { process, sandbox: self, index }
    }

    /// Starts the binary under test.
    pub(crate) fn spawn(&self, line: &str) -> Running<'_> {
        self.start(&mut self.command_line(binary(), line))
    }

    /// The objects that a command prints under `--json`. It bypasses the proxies.
    pub(crate) fn json(&self, line: &str) -> Vec<Value> {
        let mut command = self.command_line(binary(), line);
        command.env("LEASEHOLD_JSON", "1").env("LEASEHOLD_STORE", &self.direct_url);
        let printed = self.start(&mut command).wait().stdout;
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// A library client that bypasses the proxies.
    fn client(&self) -> &Leasehold {
        self.client.get_or_init(|| Leasehold::connect(&self.direct_url).unwrap())
    }

    /// Holds the lock in the test process.
    pub(crate) fn hold(&self) -> Lease {
        self.client().lock(&self.name).acquire_within(Duration::from_secs(60)).unwrap()
    }

    /// The lock's holders and waiters. It pauses first, so that polling leaves the CPU to other cases.
    pub(crate) fn inspect(&self) -> Snapshot {
        std::thread::sleep(Duration::from_millis(50));
        self.client().inspect(&self.name).unwrap()
    }

    pub(crate) fn set_links(&self, mode: Mode) {
        self.proxies.iter().for_each(|proxy| proxy.set(mode));
    }

    /// Makes the store unavailable while `during` runs. For SQLite, another process keeps the write lock.
    pub(crate) fn outage<T>(&self, during: impl FnOnce() -> T) -> T {
        let _writer = (self.store == Store::Sqlite).then(|| {
            let writer = rusqlite::Connection::open(self.path("locks.db")).unwrap();
            writer.execute_batch("BEGIN IMMEDIATE").unwrap();
            writer
        });
        self.set_links(Mode::Refuse);
        let result = during();
        self.set_links(Mode::Pass);
        result
    }

    /// How many lines of the jobs' log start with this text.
    pub(crate) fn logged(&self, prefix: &str) -> usize {
        self.read("log").lines().filter(|line| line.starts_with(prefix)).count()
    }

    pub(crate) fn wait_for_start(&self, tag: &str) {
        wait::until(&format!("job {tag} starts"), || self.logged(&format!("start {tag} ")) > 0);
    }

    /// Lets the job with this tag end, or every job for `all`.
    pub(crate) fn stop(&self, tag: &str) {
        File::create(self.path(&format!("{tag}.stop"))).unwrap();
    }

    /// The commands with their diagnostics, and the jobs' log.
    pub(crate) fn transcript(&self) -> String {
        let indent = |text: String| text.lines().map(|line| format!("      {line}\n")).collect::<String>();
        let mut text = String::new();
        for (index, command) in self.commands.borrow().iter().enumerate() {
            text += &format!("  {index}: {command}\n{}", indent(self.read(&format!("{index}.err"))));
        }
        text + "  log:\n" + &indent(self.read("log"))
    }
}

/// Returns a function that reports the time elapsed since this call.
pub(crate) fn stopwatch() -> impl Fn() -> Duration {
    let clock = Clock::system();
    let start = clock.now();
    move || clock.now().since(start)
}
