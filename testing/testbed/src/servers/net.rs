//! A private test network whose links can be cut.
//!
//! Each host is an anonymous network namespace that lives as long as its keeper process, so nothing leaks.
//! Place a server on a host through its configuration, such as [`Redis::host`](super::redis::Redis::host),
//! run a program there with [`Host::command`], or move a thread there with [`Host::enter`]. A hub routes
//! between the hosts and silently drops packets on cut links. From outside, a host is reachable only through
//! Unix sockets.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;

use super::{StartError, find};

/// Keeps a namespace until its standard input ends.
const KEEP: &str = "echo ready; exec cat > /dev/null";
/// Keeps the hub's namespace and reads the hosts' namespaces, one per line. When the parent exits or is
/// killed, it kills every process left in them.
const KEEP_HUB: &str = r#"
echo ready
all=
while read -r space; do all="$all $space"; done
for process in /proc/[0-9]*; do
    its=$(readlink "$process/ns/net") || continue
    for space in $all; do
        if [ "$its" = "$space" ]; then kill -9 "${process#/proc/}"; fi
    done
done 2> /dev/null
"#;
/// The priority of blackhole rules, which precede the hub's routing table.
const CUT: &str = "pref 100";

/// Hosts connected by a hub. Dropping it kills everything that runs on them.
#[derive(Debug)]
pub struct Net {
    /// Each host.
    pub hosts: Vec<Host>,
    /// The number of blackhole rules.
    cuts: Mutex<usize>,
    keepers: Vec<Keeper>,
    hub: Keeper,
    at_hub: Host,
    ip: PathBuf,
}

/// A host of a [`Net`], valid while the network exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    /// The host's IP address.
    pub address: Ipv4Addr,
    nsenter: PathBuf,
    namespace: PathBuf,
}

/// A process that keeps a namespace.
#[derive(Debug)]
struct Keeper(Child);

impl Net {
    /// Creates a network of `count` hosts.
    ///
    /// # Errors
    ///
    /// [`StartError::Missing`] if permissions, tools or kernel support are missing.
    pub fn start(count: usize) -> Result<Self, StartError> {
        let [ip, nsenter, unshare] =
            ["ip", "nsenter", "unshare"].map(|tool| find(tool).ok_or(StartError::Missing(tool)));
        let ip = ip?;
        let nsenter = nsenter?;
        let unshare = unshare?;
        let hub = Keeper::start(&unshare, KEEP_HUB)?;
        let at_hub = hub.host(&nsenter, Ipv4Addr::LOCALHOST);
        let mut net = Self { hosts: Vec::new(), cuts: Mutex::new(0), keepers: Vec::new(), hub, at_hub, ip };
        let at_hub = net.at_hub.clone();
        let ip = net.ip.clone();
        run(at_hub.command("sh").args(["-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]), "")?;
        for number in 1..=u8::try_from(count).map_err(io::Error::other)? {
            let keeper = Keeper::start(&unshare, KEEP)?;
            let gateway = Ipv4Addr::new(10, 213, number, 1);
            let address = Ipv4Addr::new(10, 213, number, 2);
            let host = keeper.host(&nsenter, address);
            let pid = keeper.0.id();
            net.hub.send_line(&std::fs::read_link(&host.namespace)?.display().to_string())?;
            let end = format!("lh-{}-{number}", std::process::id());
            let link = format!("link add {end} type veth peer name eth0 netns {pid}");
            batch(&at_hub, &ip, &link).map_err(|_| StartError::Missing("virtual network in this kernel"))?;
            batch(&at_hub, &ip, &format!("addr add {gateway}/24 dev {end}\nlink set {end} up"))?;
            let own = format!("addr add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up");
            batch(&host, &ip, &format!("{own}\nroute add default via {gateway}"))?;
            net.keepers.push(keeper);
            net.hosts.push(host);
        }
        Ok(net)
    }

    /// Partitions two groups of hosts in both directions, until [`heal`](Self::heal).
    ///
    /// # Errors
    ///
    /// Fails if the rules cannot be added.
    pub fn cut(&self, some: &[usize], others: &[usize]) -> io::Result<()> {
        self.cut_from(some, others)?;
        self.cut_from(others, some)
    }

    /// Drops packets from `some` to `others`, but not in the opposite direction.
    ///
    /// # Errors
    ///
    /// Fails if the rules cannot be added.
    pub fn cut_from(&self, some: &[usize], others: &[usize]) -> io::Result<()> {
        let pairs = some.iter().flat_map(|from| others.iter().map(move |to| (from, to)));
        let lines: Vec<String> = pairs
            .map(|(from, to)| {
                let from = self.hosts[*from].address;
                let to = self.hosts[*to].address;
                format!("rule add {CUT} from {from} to {to} blackhole")
            })
            .collect();
        let mut cuts = self.cuts.lock().ignore_poison();
        *cuts += lines.len();
        batch(&self.at_hub, &self.ip, &lines.join("\n"))
    }

    /// Removes all partitions.
    ///
    /// # Errors
    ///
    /// Fails if the rules cannot be deleted.
    pub fn heal(&self) -> io::Result<()> {
        let mut cuts = self.cuts.lock().ignore_poison();
        let lines = vec![format!("rule del {CUT}"); std::mem::take(&mut *cuts)];
        batch(&self.at_hub, &self.ip, &lines.join("\n"))
    }

    /// All hosts but these.
    #[must_use]
    pub fn all_except(&self, some: &[usize]) -> Vec<usize> {
        (0..self.hosts.len()).filter(|host| !some.contains(host)).collect()
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        // End the hub first: it identifies the hosts by the namespaces that their keepers hold.
        self.hub.end();
        self.keepers.iter_mut().for_each(Keeper::end);
    }
}

impl Host {
    /// Returns a command that runs on this host.
    #[must_use]
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(&self.nsenter);
        // `nsenter` execs the program, so the PID is the program's.
        command.arg(format!("--net={}", self.namespace.display())).arg(program);
        command
    }

    /// Returns a command that runs on `host`, or locally for `None`.
    pub(crate) fn command_on(host: Option<&Self>, program: &Path) -> Command {
        host.map_or_else(|| Command::new(program), |host| host.command(program))
    }

    /// Returns the address of `host`, or loopback for `None`.
    pub(crate) fn ip(host: Option<&Self>) -> Ipv4Addr {
        host.map_or(Ipv4Addr::LOCALHOST, |host| host.address)
    }

    /// Moves the calling thread, and threads it spawns later, to this host permanently.
    ///
    /// # Errors
    ///
    /// Fails if the host no longer exists.
    pub fn enter(&self) -> io::Result<()> {
        let namespace = std::fs::File::open(&self.namespace)?;
        enter(&namespace)
    }

    /// Runs `work` on `host`, or locally for `None`.
    pub(crate) fn run_inside<T: Send>(
        host: Option<&Self>,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let Some(host) = host else { return work() };
        // Use a temporary thread, since entering is permanent.
        let gone = std::thread::scope(|scope| scope.spawn(|| host.enter().and_then(|()| work())).join());
        gone.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

#[cfg(target_os = "linux")]
fn enter(namespace: &std::fs::File) -> io::Result<()> {
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
    Ok(move_into_link_name_space(std::os::fd::AsFd::as_fd(namespace), Some(LinkNameSpaceType::Network))?)
}

#[cfg(not(target_os = "linux"))]
fn enter(_space: &std::fs::File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

impl Keeper {
    fn start(unshare: &Path, script: &str) -> Result<Self, StartError> {
        let mut command = Command::new(unshare);
        command.args(["--net", "--", "sh", "-c", script]);
        // Its own process group shields it from Ctrl-C, so it can clean up.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut keeper = Self(command.spawn()?);
        let mut line = String::new();
        if let Some(stdout) = keeper.0.stdout.take() {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        if line == "ready\n" {
            Ok(keeper)
        } else {
            keeper.end();
            Err(StartError::Missing("permission to create a network namespace"))
        }
    }

    fn host(&self, nsenter: &Path, address: Ipv4Addr) -> Host {
        let namespace = PathBuf::from(format!("/proc/{}/ns/net", self.0.id()));
        Host { address, nsenter: nsenter.to_owned(), namespace }
    }

    fn send_line(&mut self, line: &str) -> io::Result<()> {
        self.0.stdin.as_mut().map_or(Ok(()), |input| writeln!(input, "{line}"))
    }

    /// Closes its stdin and waits for it to clean up and exit.
    fn end(&mut self) {
        drop(self.0.stdin.take());
        drop(self.0.wait());
    }
}

/// Runs a batch of `ip` commands on a host.
fn batch(host: &Host, ip: &Path, lines: &str) -> io::Result<()> {
    run(host.command(ip).args(["-batch", "-"]), lines)
}

fn run(command: &mut Command, input: &str) -> io::Result<()> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // If the child exits early, its exit status reports any failure.
        drop(writeln!(stdin, "{input}"));
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}
