//! The third-party lock clients, and how to start each.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::deployment::Deployment;
use crate::servers::find;
use crate::{BoxError, programs};

/// The timeout for starting, and for exiting after the run.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Where `cargo xtask test` installs them, relative to the target directory.
const INSTALLED: &str = "servers/clients";
/// A copy of the file from which the installation was made.
const STAMP: &str = "installed";

/// The language of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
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
pub struct ThirdParty {
    /// The name that the driver reports.
    pub name: &'static str,
    language: Language,
    script: &'static str,
    /// The deployments that it supports.
    pub deployments: &'static [Deployment],
    /// An environment variable that selects the driver's variant.
    variant: Option<(&'static str, &'static str)>,
}

impl ThirdParty {
    const fn new(name: &'static str, language: Language, script: &'static str) -> Self {
        Self { name, language, script, deployments: &[Deployment::Redis], variant: None }
    }

    const fn with(self, variable: &'static str, value: &'static str) -> Self {
        Self { variant: Some((variable, value)), ..self }
    }

    const fn on(self, deployments: &'static [Deployment]) -> Self {
        Self { deployments, ..self }
    }
}

const REDIS_AND_QUORUMS: &[Deployment] = &[Deployment::Redis, Deployment::Quorum];
const ZOOKEEPER: &[Deployment] = &[Deployment::ZooKeeper];
const ETCD: &[Deployment] = &[Deployment::Etcd];

/// All clients that share locks with Leasehold.
pub const THIRD_PARTY_CLIENTS: &[ThirdParty] = &[
    ThirdParty::new("redis-py", Language::Python, "redis_py.py"),
    ThirdParty::new("redis-py-asyncio", Language::Python, "redis_py_asyncio.py"),
    ThirdParty::new("python-redis-lock", Language::Python, "python_redis_lock.py"),
    ThirdParty::new("redlock-4", Language::Node, "redlock.js").with("REDLOCK", "4").on(REDIS_AND_QUORUMS),
    ThirdParty::new("redlock-5", Language::Node, "redlock.js").with("REDLOCK", "5").on(REDIS_AND_QUORUMS),
    ThirdParty::new("rslock", Language::Rust, "with-rslock").on(REDIS_AND_QUORUMS),
    ThirdParty::new("five-lines", Language::Python, "five_lines.py"),
    ThirdParty::new("kazoo", Language::Python, "with_kazoo.py").on(ZOOKEEPER),
    ThirdParty::new("curator", Language::Java, "WithCurator").on(ZOOKEEPER),
    ThirdParty::new("zookeeper-client", Language::Rust, "with-zookeeper-client").on(ZOOKEEPER),
    ThirdParty::new("etcdctl-lock", Language::Python, "etcdctl_lock.py").on(ETCD),
];

/// A broken client whose lock expires during its work. The checker must detect it.
pub const EXPIRES: ThirdParty =
    ThirdParty::new("five-lines-expires", Language::Python, "broken_lines.py").with("BREAK", "expires");
/// A broken client that deletes the key without checking the owner. The checker must detect it.
pub const DELETES: ThirdParty =
    ThirdParty::new("five-lines-deletes", Language::Python, "broken_lines.py").with("BREAK", "deletes");

/// The reason a client could not run.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// It is not installed. Tests that need it report themselves as skipped.
    #[error("missing {0}: `cargo xtask test` downloads it and reports its requirements")]
    Missing(&'static str),
    /// It is installed but failed.
    #[error("{0}: {1}")]
    Broken(&'static str, BoxError),
}

/// What the client should do.
#[derive(Debug, Clone, Copy)]
pub enum Action<'a> {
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

impl ThirdParty {
    /// Starts the client and waits until it is ready. With `Action::Hold`, it then holds the lock.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or not ready in time.
    pub async fn start(&self, url: &str, key: &str, action: Action<'_>) -> Result<Running, ClientError> {
        let mut command = self.command()?;
        match action {
            Action::Contend(duration, journal, hold) => command
                .args(["contend", url, key, &duration.as_secs_f64().to_string()])
                .arg(journal)
                .arg(hold.as_millis().to_string()),
            Action::Hold => command.args(["hold", url, key]),
        };
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        self.spawn(command).await.map_err(|error| ClientError::Broken(self.name, error))
    }

    async fn spawn(&self, mut command: Command) -> Result<Running, BoxError> {
        let mut child = command.spawn()?;
        let stdin = child.stdin.take().ok_or("no standard input")?;
        let mut stdout = BufReader::new(child.stdout.take().ok_or("no standard output")?).lines();
        let Ready { client, version } = read_message(&mut stdout, WAIT_TIMEOUT).await?;
        if client != self.name {
            return Err(format!("the client identifies itself as {client}").into());
        }
        Ok(Running { name: self.name, version, child, stdin, stdout })
    }

    /// Returns the driver's command with its environment.
    fn command(&self) -> Result<Command, ClientError> {
        let missing = || ClientError::Missing(self.name);
        let mut command = match self.language {
            Language::Rust => Command::new(
                programs::harness().map_err(|error| ClientError::Broken(self.name, error.into()))?,
            ),
            language => interpreter(language).ok_or_else(missing)?.into(),
        };
        match self.language {
            Language::Java | Language::Rust => drop(command.arg(self.script)),
            Language::Python => drop(command.arg(scripts().join("python").join(self.script))),
            Language::Node => drop(command.arg(scripts().join("node").join(self.script))),
        }
        if self.deployments == ETCD {
            command.env("ETCDCTL", find("etcdctl").ok_or_else(missing)?);
        }
        if let Some((variable, value)) = self.variant {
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
    pub async fn go(self, duration: Duration) -> Result<u64, BoxError> {
        let Self { name, version: _, mut child, mut stdin, mut stdout } = self;
        stdin.write_all(b"go\n").await?;
        let Ended { acquired } = read_message(&mut stdout, duration + WAIT_TIMEOUT)
            .await
            .map_err(|error| format!("{name}: {error}"))?;
        let status = tokio::time::timeout(WAIT_TIMEOUT, child.wait()).await??;
        if status.success() { Ok(acquired) } else { Err(format!("{name} ended with {status}").into()) }
    }
}

async fn read_message<T: DeserializeOwned>(
    lines: &mut Lines<BufReader<ChildStdout>>,
    max: Duration,
) -> Result<T, BoxError> {
    let line = tokio::time::timeout(max, lines.next_line())
        .await
        .map_err(|_| "the client did not respond in time")??;
    let line = line.ok_or("the client exited without a response: see its output above")?;
    Ok(serde_json::from_str(&line).map_err(|error| format!("{error}: {line}"))?)
}

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("foreign")
}

/// Returns the interpreter command, set up with the clients that `cargo xtask test` installs.
#[must_use]
pub fn interpreter(language: Language) -> Option<std::process::Command> {
    let run = |tool| find(tool).map(std::process::Command::new);
    match language {
        Language::Java => {
            let mut command = run("curator-java")?;
            let compiled = installed("java", &scripts().join("java/WithCurator.java"))?;
            command.env("CLASSPATH", compiled).arg("-Xmx64m");
            Some(command)
        }
        Language::Python => {
            let mut command = run("python3")?;
            command.env("PYTHONPATH", installed("python", &scripts().join("python/requirements.txt"))?);
            // Keep bytecode caches out of the source tree.
            command.env("PYTHONDONTWRITEBYTECODE", "1");
            Some(command)
        }
        Language::Node => {
            let mut command = run("node")?;
            let packages = installed("node", &scripts().join("node/package-lock.json"))?;
            command.env("NODE_PATH", packages.join("node_modules"));
            Some(command)
        }
        Language::Rust => None,
    }
}

/// Returns the package directory, if it was installed from the current contents of `asked`.
fn installed(language: &str, asked: &Path) -> Option<PathBuf> {
    let exe = std::env::current_exe().ok()?;
    let folder =
        exe.ancestors().map(|folder| folder.join(INSTALLED).join(language)).find(|folder| folder.is_dir())?;
    let asked = std::fs::read(asked).ok()?;
    let got = std::fs::read(folder.join(STAMP)).ok()?;
    (asked == got).then_some(folder)
}
