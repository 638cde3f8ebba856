//! The third-party lock clients, and how to start each.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::deployment::Ground;
use crate::servers::find;
use crate::{Trouble, programs};

/// The timeout for starting, and for exiting after the run.
const PATIENCE: Duration = Duration::from_secs(60);
/// Where `cargo xtask test` installs them, relative to the target directory.
const INSTALLED: &str = "servers/clients";
/// A copy of the file from which the installation was made.
const STAMP: &str = "installed";

/// The language of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tongue {
    /// Java.
    Java,
    /// Node.js.
    Node,
    /// Python.
    Python,
    /// A subcommand of `leasehold-harness`.
    Rust,
}

/// A third-party client and its driver program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Foreign {
    /// The name that the driver reports.
    pub name: &'static str,
    tongue: Tongue,
    script: &'static str,
    /// The deployments that it supports.
    pub grounds: &'static [Ground],
    /// An environment variable that selects the driver's variant.
    choice: Option<(&'static str, &'static str)>,
}

impl Foreign {
    const fn new(name: &'static str, tongue: Tongue, script: &'static str) -> Self {
        Self { name, tongue, script, grounds: &[Ground::Redis], choice: None }
    }

    const fn with(self, variable: &'static str, value: &'static str) -> Self {
        Self { choice: Some((variable, value)), ..self }
    }

    const fn on(self, grounds: &'static [Ground]) -> Self {
        Self { grounds, ..self }
    }
}

const REDIS_AND_QUORUMS: &[Ground] = &[Ground::Redis, Ground::Quorum];
const ZOOKEEPER: &[Ground] = &[Ground::ZooKeeper];
const ETCD: &[Ground] = &[Ground::Etcd];

/// All clients that share locks with Leasehold.
pub const FOREIGN: &[Foreign] = &[
    Foreign::new("redis-py", Tongue::Python, "redis_py.py"),
    Foreign::new("redis-py-asyncio", Tongue::Python, "redis_py_asyncio.py"),
    Foreign::new("python-redis-lock", Tongue::Python, "python_redis_lock.py"),
    Foreign::new("redlock-4", Tongue::Node, "redlock.js").with("REDLOCK", "4").on(REDIS_AND_QUORUMS),
    Foreign::new("redlock-5", Tongue::Node, "redlock.js").with("REDLOCK", "5").on(REDIS_AND_QUORUMS),
    Foreign::new("rslock", Tongue::Rust, "with-rslock").on(REDIS_AND_QUORUMS),
    Foreign::new("five-lines", Tongue::Python, "five_lines.py"),
    Foreign::new("kazoo", Tongue::Python, "with_kazoo.py").on(ZOOKEEPER),
    Foreign::new("curator", Tongue::Java, "WithCurator").on(ZOOKEEPER),
    Foreign::new("zookeeper-client", Tongue::Rust, "with-zookeeper-client").on(ZOOKEEPER),
    Foreign::new("etcdctl-lock", Tongue::Python, "etcdctl_lock.py").on(ETCD),
];

/// A broken client whose lock expires during its work. The checker must detect it.
pub const EXPIRES: Foreign =
    Foreign::new("five-lines-expires", Tongue::Python, "broken_lines.py").with("BREAK", "expires");
/// A broken client that deletes the key without checking the owner. The checker must detect it.
pub const DELETES: Foreign =
    Foreign::new("five-lines-deletes", Tongue::Python, "broken_lines.py").with("BREAK", "deletes");

/// The reason a client could not run.
#[derive(Debug, thiserror::Error)]
pub enum NoClient {
    /// It is not installed. Tests that need it report themselves as skipped.
    #[error("missing {0}: `cargo xtask test` downloads it and reports its requirements")]
    Missing(&'static str),
    /// It is installed but failed.
    #[error("{0}: {1}")]
    Broken(&'static str, Trouble),
}

/// What the client should do.
#[derive(Debug, Clone, Copy)]
pub enum Order<'a> {
    /// Contend for a duration, with this journal and hold time.
    Contend(Duration, &'a Path, Duration),
    /// Hold the lock until signalled.
    Hold,
}

/// The driver's ready message.
#[derive(Debug, Deserialize)]
struct Ready {
    client: String,
    version: String,
}

/// The driver's final message.
#[derive(Debug, Deserialize)]
struct Ended {
    acquired: u64,
}

/// A client that awaits its start signal. Dropping it kills the process.
#[derive(Debug)]
pub struct Running {
    name: &'static str,
    /// The version that it reported.
    pub version: String,
    child: Child,
    stdin: ChildStdin,
    stdout: Lines<BufReader<ChildStdout>>,
}

impl Foreign {
    /// Starts the client and waits until it is ready. With `Order::Hold`, it then holds the lock.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or not ready in time.
    pub async fn start(&self, url: &str, key: &str, order: Order<'_>) -> Result<Running, NoClient> {
        let mut command = self.command()?;
        match order {
            Order::Contend(lasting, journal, hold) => command
                .args(["contend", url, key, &lasting.as_secs_f64().to_string()])
                .arg(journal)
                .arg(hold.as_millis().to_string()),
            Order::Hold => command.args(["hold", url, key]),
        };
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        self.spawn(command).await.map_err(|trouble| NoClient::Broken(self.name, trouble))
    }

    async fn spawn(&self, mut command: Command) -> Result<Running, Trouble> {
        let mut child = command.spawn()?;
        let stdin = child.stdin.take().ok_or("no standard input")?;
        let mut stdout = BufReader::new(child.stdout.take().ok_or("no standard output")?).lines();
        let Ready { client, version } = hear(&mut stdout, PATIENCE).await?;
        if client != self.name {
            return Err(format!("the client identifies itself as {client}").into());
        }
        Ok(Running { name: self.name, version, child, stdin, stdout })
    }

    /// Returns the driver's command with its environment.
    fn command(&self) -> Result<Command, NoClient> {
        let missing = || NoClient::Missing(self.name);
        let mut command = match self.tongue {
            Tongue::Rust => {
                Command::new(programs::harness().map_err(|error| NoClient::Broken(self.name, error.into()))?)
            }
            tongue => interpreter(tongue).ok_or_else(missing)?.into(),
        };
        match self.tongue {
            Tongue::Java | Tongue::Rust => drop(command.arg(self.script)),
            Tongue::Python => drop(command.arg(scripts().join("python").join(self.script))),
            Tongue::Node => drop(command.arg(scripts().join("node").join(self.script))),
        }
        if self.grounds == ETCD {
            command.env("ETCDCTL", find("etcdctl").ok_or_else(missing)?);
        }
        if let Some((variable, value)) = self.choice {
            command.env(variable, value);
        }
        Ok(command)
    }
}

impl Running {
    /// Sends the start signal, waits for the client to exit and returns its acquisition count.
    ///
    /// # Errors
    ///
    /// Fails if it times out or exits unsuccessfully.
    pub async fn go(self, lasting: Duration) -> Result<u64, Trouble> {
        let Self { name, version: _, mut child, mut stdin, mut stdout } = self;
        stdin.write_all(b"go\n").await?;
        let Ended { acquired } =
            hear(&mut stdout, lasting + PATIENCE).await.map_err(|trouble| format!("{name}: {trouble}"))?;
        let status = tokio::time::timeout(PATIENCE, child.wait()).await??;
        if status.success() { Ok(acquired) } else { Err(format!("{name} ended with {status}").into()) }
    }
}

async fn hear<T: DeserializeOwned>(
    lines: &mut Lines<BufReader<ChildStdout>>,
    most: Duration,
) -> Result<T, Trouble> {
    let line =
        tokio::time::timeout(most, lines.next_line()).await.map_err(|_| "the client did not respond in time")??;
    let line = line.ok_or("the client exited without a response: see its output above")?;
    Ok(serde_json::from_str(&line).map_err(|error| format!("{error}: {line}"))?)
}

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("foreign")
}

/// Returns the interpreter command, set up with the clients that `cargo xtask test` installs.
#[must_use]
pub fn interpreter(tongue: Tongue) -> Option<std::process::Command> {
    let run = |tool| find(tool).map(std::process::Command::new);
    match tongue {
        Tongue::Java => {
            let mut command = run("curator-java")?;
            let compiled = installed("java", &scripts().join("java/WithCurator.java"))?;
            command.env("CLASSPATH", compiled).arg("-Xmx64m");
            Some(command)
        }
        Tongue::Python => {
            let mut command = run("python3")?;
            command.env("PYTHONPATH", installed("python", &scripts().join("python/requirements.txt"))?);
            // Keep bytecode caches out of the source tree.
            command.env("PYTHONDONTWRITEBYTECODE", "1");
            Some(command)
        }
        Tongue::Node => {
            let mut command = run("node")?;
            let packages = installed("node", &scripts().join("node/package-lock.json"))?;
            command.env("NODE_PATH", packages.join("node_modules"));
            Some(command)
        }
        Tongue::Rust => None,
    }
}

/// Returns the package directory, if it was installed from the current contents of `asked`.
fn installed(tongue: &str, asked: &Path) -> Option<PathBuf> {
    let exe = std::env::current_exe().ok()?;
    let folder =
        exe.ancestors().map(|folder| folder.join(INSTALLED).join(tongue)).find(|folder| folder.is_dir())?;
    let (asked, got) = (std::fs::read(asked).ok()?, std::fs::read(folder.join(STAMP)).ok()?);
    (asked == got).then_some(folder)
}
