//! The messages between `run` and its guard, sent as small frames over a socket pair.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use leasehold::BootTime;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use super::daemons::DaemonSearch;
use super::frame::{self, HEADER_LEN};
use crate::process::terminal::Placement;
use crate::sys::{fd_passing, os};

/// When the command gets SIGTERM, and when it gets SIGKILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deadline {
    /// `None` once `run` has sent SIGTERM itself.
    #[serde(with = "frame::optional_time")]
    pub(crate) term: Option<BootTime>,
    #[serde(with = "frame::time")]
    pub(crate) kill: BootTime,
}

/// What the guard needs to resume a lease.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseTransfer {
    /// The `--store` flag. Together with `--config`, it selects the store.
    pub(crate) store: Option<String>,
    pub(crate) config: Option<String>,
    /// The run's effective namespace.
    pub(crate) namespace: String,
    /// The lock name as typed, because config rules can select the store by name.
    pub(crate) name: String,
    pub(crate) ticket: String,
}

impl std::fmt::Debug for LeaseTransfer {
    /// Omits the ticket and the store URL, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaseTransfer").field("name", &self.name).finish_non_exhaustive()
    }
}

/// What the guard does in the store if `run` is killed, once the process tree is dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OnDeath {
    Release(Release),
    /// The lease is a script's: report that its sharer has stopped. The ticket is that sharer's key.
    Withdraw {
        sharer: LeaseTransfer,
        timeout: Duration,
    },
}

/// How the guard records the run and releases the lease if `run` is killed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Release {
    pub(crate) lease: LeaseTransfer,
    /// The store's timeout.
    pub(crate) timeout: Duration,
    pub(crate) cooldown: Cooldown,
    /// An encoded [`KilledRun`](super::KilledRun).
    pub(crate) run: String,
}

/// The cooldown of `--at-least`. Without that flag it has ended already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cooldown {
    #[serde(with = "frame::time")]
    pub(crate) until: BootTime,
    pub(crate) note: String,
}

/// A message from `run` to its guard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GuardRequest {
    /// Start the command, unless `before` has passed. The attached descriptor is the liveness fd.
    Start {
        deadline: Option<Deadline>,
        #[serde(with = "frame::optional_time")]
        before: Option<BootTime>,
        placement: Placement,
        /// Environment variables to set, or to remove if `None`.
        variables: Vec<(String, Option<String>)>,
    },
    /// The response to [`GuardEvent::Ready`]: whether to exec the command.
    Exec(bool),
    /// Take over a command whose guard was killed.
    Attach { command: i32, deadline: Option<Deadline>, cgroup: Option<String> },
    /// The heartbeat: the lease was renewed, and this is the new deadline.
    Heartbeat(Deadline),
    /// If the command has exited, send this signal to its leftover processes.
    Signal(i32),
    /// These processes, given with their start times, belong to the command. Sent only without a subreaper.
    Track(Vec<(i32, u64)>),
    /// The command has exited: stop guarding the daemons that it has left so far.
    ExcludeDaemons,
    /// Kill the process tree.
    Kill,
    /// `run` is about to be stopped by Ctrl-Z: renew the lease meanwhile.
    TakeLease(LeaseTransfer),
    /// `run` has resumed: stop renewing the lease.
    ReturnLease,
    /// Stop guarding the process tree and exit.
    Detach,
    /// Hold the descriptor that comes with this request: one end of the kill switch.
    HoldSwitch,
    /// Give up the lease if `run` is killed; `None` cancels that.
    OnDeath(Option<OnDeath>),
}

/// A message from the guard to `run`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GuardEvent {
    /// Sent by the child itself, just before exec.
    Ready {
        command: i32,
    },
    Started,
    /// The start failed with this errno.
    Failed(i32),
    /// The command was stopped by this signal, for example by Ctrl-Z.
    Stopped(i32),
    /// The terminal sent this signal to the command's process group.
    TerminalSignal(i32),
    /// The path of the command's new cgroup. An empty path means that the cgroup was abandoned.
    CgroupChanged(String),
    Exited {
        /// The raw wait status, as from `waitpid`.
        status: i32,
        /// The guard terminated the command because of a missed heartbeat.
        by_guard: bool,
        /// The number of leftover processes. `names` lists some of them.
        left: u32,
        names: String,
    },
    /// The response to [`GuardRequest::ExcludeDaemons`].
    Searched(DaemonSearch),
    /// All leftover processes have exited.
    AllExited,
    /// The response to [`GuardRequest::TakeLease`] and [`GuardRequest::ReturnLease`]: whether the guard had
    /// the lease.
    HasLease(bool),
}

/// The result of decoding the start of the receive buffer.
pub(super) enum Decoded {
    Event(GuardEvent),
    /// The frame is incomplete.
    Incomplete,
    /// The frame is invalid.
    Invalid,
}

/// Removes and decodes the first message in the buffer.
pub(super) fn decode_event(bytes: &mut Vec<u8>) -> Decoded {
    let Some(header) = bytes.first_chunk() else { return Decoded::Incomplete };
    let Some(end) = frame::length(*header).map(|length| HEADER_LEN + length) else {
        bytes.clear();
        return Decoded::Invalid;
    };
    let Some(json) = bytes.get(HEADER_LEN..end) else { return Decoded::Incomplete };
    let event = serde_json::from_slice(json).ok();
    bytes.drain(..end);
    event.map_or(Decoded::Invalid, Decoded::Event)
}

/// Sends a request without blocking. A full socket means hundreds of unread heartbeats, so the guard has
/// failed.
pub(super) fn send_request(
    to: impl AsFd,
    request: &GuardRequest,
    descriptor: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    fd_passing::send(to, &frame::encode(request)?, descriptor)
}

/// The guard's end of the socket pair. Reads and writes block.
#[derive(Debug)]
pub(super) struct Connection(UnixStream);

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(stream)
    }

    /// Returns the pid of `run`.
    pub(super) fn peer_pid(&self) -> Option<Pid> {
        os::creator(&self.0)
    }

    /// Duplicates the socket for the child that will exec the command.
    pub(super) fn try_clone(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    pub(super) fn send(&self, event: &GuardEvent) -> io::Result<()> {
        (&self.0).write_all(&frame::encode(event)?)
    }

    /// Returns the next request and its attached descriptor, or `None` once `run` is gone.
    pub(super) fn receive(&self) -> io::Result<Option<(GuardRequest, Option<OwnedFd>)>> {
        let mut header = [0; HEADER_LEN];
        let mut descriptor = None;
        let mut filled = 0;
        while filled < HEADER_LEN {
            let (count, attached) = fd_passing::receive(&self.0, &mut header[filled..])?;
            if count == 0 {
                return Ok(None);
            }
            filled += count;
            descriptor = attached.or(descriptor);
        }
        let mut bytes = vec![0; frame::length(header).ok_or(io::ErrorKind::InvalidData)?];
        (&self.0).read_exact(&mut bytes)?;
        Ok(Some((serde_json::from_slice(&bytes)?, descriptor)))
    }

    /// Reports that the child is ready and waits for permission to exec. Runs between fork and exec, so it
    /// must not allocate.
    pub(super) fn wait_for_exec(&self) -> io::Result<bool> {
        let mut buffer = [0; 64];
        let mut expected = [0; 64];
        let ready = GuardEvent::Ready { command: rustix::process::getpid().as_raw_nonzero().get() };
        (&self.0).write_all(frame::encode_into(&mut buffer, &ready)?)?;
        let mut header = [0; HEADER_LEN];
        (&self.0).read_exact(&mut header)?;
        let response = frame::length(header).and_then(|length| buffer.get_mut(..length));
        let response = response.ok_or(io::ErrorKind::InvalidData)?;
        (&self.0).read_exact(response)?;
        Ok(*response == frame::encode_into(&mut expected, &GuardRequest::Exec(true))?[HEADER_LEN..])
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let connection = Connection::new(theirs);
        let at = BootTime::from_nanos;
        let deadline = Deadline { term: Some(at(1)), kill: at(2) };
        let variables = vec![("A".to_owned(), Some("b".to_owned())), ("C".to_owned(), None)];
        let deadlines = Some(deadline);
        let before = Some(at(9));
        let lease = LeaseTransfer {
            store: Some("sqlite:x".to_owned()),
            config: None,
            namespace: "prod".to_owned(),
            name: "n".to_owned(),
            ticket: "{}".to_owned(),
        };
        let cooldown = Cooldown { until: at(5), note: "at-least 1h".to_owned() };
        let requests = [
            GuardRequest::Start { deadline: deadlines, before, placement: Placement::Shared(12), variables },
            GuardRequest::Start {
                deadline: None,
                before: None,
                placement: Placement::Foreground,
                variables: Vec::new(),
            },
            GuardRequest::Exec(true),
            GuardRequest::Attach { command: 7, deadline: deadlines, cgroup: Some("/x".to_owned()) },
            GuardRequest::Heartbeat(Deadline { term: None, kill: at(3) }),
            GuardRequest::Signal(15),
            GuardRequest::Track(vec![(7, u64::MAX)]),
            GuardRequest::ExcludeDaemons,
            GuardRequest::Kill,
            GuardRequest::TakeLease(lease.clone()),
            GuardRequest::HoldSwitch,
            GuardRequest::OnDeath(Some(OnDeath::Release(Release {
                lease,
                timeout: Duration::from_secs(5),
                cooldown,
                run: "{}".to_owned(),
            }))),
            GuardRequest::OnDeath(None),
            GuardRequest::ReturnLease,
            GuardRequest::Detach,
        ];
        for request in requests {
            let descriptor = std::fs::File::open("/dev/null").unwrap();
            send_request(&ours, &request, Some(descriptor.as_fd())).unwrap();
            let (read, descriptor) = connection.receive().unwrap().unwrap();
            assert_eq!(read, request);
            assert!(descriptor.is_some());
        }
        let event = [
            GuardEvent::Ready { command: 4 },
            GuardEvent::Started,
            GuardEvent::Failed(2),
            GuardEvent::Stopped(20),
            GuardEvent::TerminalSignal(2),
            GuardEvent::CgroupChanged("/y".to_owned()),
            GuardEvent::Exited { status: 9, by_guard: true, left: 3, names: "nginx (812)".to_owned() },
            GuardEvent::Searched(DaemonSearch { sessions: vec![812], ..DaemonSearch::default() }),
            GuardEvent::AllExited,
            GuardEvent::HasLease(true),
        ];
        let mut bytes = Vec::new();
        for one in &event {
            bytes.extend(frame::encode(one).unwrap());
        }
        for one in event {
            assert!(matches!(decode_event(&mut bytes), Decoded::Event(read) if read == one), "{one:?}");
        }
        assert!(matches!(decode_event(&mut bytes), Decoded::Incomplete));
        drop(ours);
        assert!(connection.receive().unwrap().is_none());
    }
}
