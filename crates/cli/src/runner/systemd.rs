//! systemd notifications from `lead`: readiness, the current leader and watchdog pings.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use leasehold::{Leasehold, Snapshot};
use leasehold_query::format::sanitize;

use crate::runner::plan::Plan;
use crate::sys::os;

/// The sd_notify variables. They are removed from the command's environment, because this process is the
/// service.
pub(crate) const VARIABLES: [&str; 3] = [SOCKET, WATCHDOG, WATCHDOG_PID];
const SOCKET: &str = "NOTIFY_SOCKET";
const WATCHDOG: &str = "WATCHDOG_USEC";
const WATCHDOG_PID: &str = "WATCHDOG_PID";

/// How often to poll the current leader.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The service manager's notification socket.
pub(crate) struct Notifier {
    socket: UnixDatagram,
    address: SocketAddr,
    /// The watchdog timeout, after which the service manager considers this process dead.
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Reads the socket from the environment. Returns `None` on any error, because leading does not depend on
    /// it.
    pub(crate) fn from_env() -> Option<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let address = address(&variable(SOCKET)?).ok()?;
        let socket = UnixDatagram::unbound().ok()?;
        // Never block on a service manager that is not reading.
        socket.set_nonblocking(true).ok()?;
        let for_us = variable(WATCHDOG_PID).is_none_or(|pid| pid == std::process::id().to_string());
        let watchdog = variable(WATCHDOG).filter(|_| for_us).and_then(|micros| micros.parse().ok());
        Some(Self { socket, address, watchdog: watchdog.map(Duration::from_micros) })
    }

    fn send(&self, text: &str) {
        let _ = self.socket.send_to_addr(text.as_bytes(), &self.address);
    }

    /// Reports the election's status until dropped. Pings the watchdog only while the store responds, because
    /// a partitioned host can never lead.
    pub(crate) async fn follow(&self, client: &Leasehold, plan: &Plan) {
        self.send("READY=1");
        // systemd recommends two pings per timeout. The third allows for a slow store response.
        let interval = self.watchdog.map_or(POLL_INTERVAL, |watchdog| POLL_INTERVAL.min(watchdog / 3));
        let mut last_status = String::new();
        loop {
            let seen = client.inspect(&plan.name).await;
            let status = match &seen {
                Ok(snapshot) => status(client, snapshot),
                Err(error) => format!("leader unknown: {error}"),
            };
            let mut text = String::new();
            if last_status != status {
                text.push_str(&format!("STATUS={}\n", sanitize(&status)));
                last_status = status;
            }
            if seen.is_ok() && self.watchdog.is_some() {
                text.push_str("WATCHDOG=1\n");
            }
            if !text.is_empty() {
                self.send(&text);
            }
            tokio::time::sleep(interval).await;
        }
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.send("STOPPING=1");
    }
}

/// Formats the status line from this host's point of view.
fn status(client: &Leasehold, snapshot: &Snapshot) -> String {
    let own_id = client.owner().id();
    match snapshot.holders.iter().find(|holder| holder.owner.id() == own_id) {
        Some(ours) => {
            ours.token.map_or_else(|| "leading".to_owned(), |token| format!("leading, token {token}"))
        }
        None if snapshot.holders.is_empty() => "standby, no leader".to_owned(),
        None => {
            let hosts: Vec<_> = snapshot.holders.iter().map(|holder| holder.owner.host.as_str()).collect();
            format!("standby, leader is {}", hosts.join(", "))
        }
    }
}

/// Parses a socket path, or an abstract socket name after `@`.
fn address(text: &str) -> io::Result<SocketAddr> {
    match text.strip_prefix('@') {
        None => SocketAddr::from_pathname(text),
        Some(name) => os::abstract_address(name),
    }
}
