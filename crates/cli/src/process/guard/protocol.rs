//! The messages between `run` and its guard, sent as small frames over a socket pair.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use leasehold::BootTime;
use rustix::net::sockopt::socket_peercred;
use rustix::process::Pid;

use super::frame::HEAD;
use crate::process::terminal::Placement;
use crate::sys::fd_passing;

/// When the command gets SIGTERM, and when it gets SIGKILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deadline {
    /// `None` once `run` has sent SIGTERM itself.
    pub(crate) term: Option<BootTime>,
    pub(crate) kill: BootTime,
}

/// What the guard needs to resume a lease.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Carry {
    /// The `--store` flag. Together with `--config`, it selects the store.
    pub(crate) store: Option<String>,
    pub(crate) config: Option<String>,
    /// The lock name as typed, because config rules can select the store by name.
    pub(crate) name: String,
    pub(crate) ticket: String,
}

impl std::fmt::Debug for Carry {
    /// Omits the ticket and the store URL, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Carry").field("name", &self.name).finish_non_exhaustive()
    }
}

/// How the guard releases the lease if `run` is killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) lease: Carry,
    /// The store's timeout.
    pub(crate) timeout: Duration,
    /// `--at-least`: when the cooldown ends, and its note.
    pub(crate) cooldown: Option<(BootTime, String)>,
}

/// A message from `run` to its guard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Order {
    /// Start the command, unless `before` has passed. The attached descriptor is the liveness fd.
    Start {
        deadline: Option<Deadline>,
        before: Option<BootTime>,
        placement: Placement,
        /// Environment variables to set, or to remove if `None`.
        variables: Vec<(String, Option<String>)>,
    },
    /// The response to [`News::Ready`]: whether to exec the command.
    Go(bool),
    /// Take over a command whose guard was killed.
    Attach { command: i32, deadline: Option<Deadline>, shelter: Option<String> },
    /// The heartbeat: the lease was renewed, and this is the new deadline.
    Beat(Deadline),
    /// If the command has exited, send this signal to its leftover processes.
    Signal(i32),
    /// Kill the process tree.
    Kill,
    /// `run` is about to be stopped by Ctrl-Z: renew the lease meanwhile.
    Carry(Carry),
    /// `run` has resumed: stop renewing the lease.
    Back,
    /// Stop guarding the process tree and exit.
    LetGo,
    /// Hold the descriptor that comes with this order: one end of the kill switch.
    HoldSwitch,
    /// Release the lease if `run` is killed; `None` cancels that.
    OnDeath(Option<Release>),
}

/// A message from the guard to `run`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum News {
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
    Typed(i32),
    /// The path of the command's new cgroup. An empty path means that the cgroup was abandoned.
    Sheltered(String),
    Ended {
        /// The raw wait status, as from `waitpid`.
        status: i32,
        /// The guard terminated the command because of a missed heartbeat.
        by_guard: bool,
        /// The number of leftover processes. `names` lists some of them.
        left: u32,
        names: String,
    },
    /// All leftover processes have exited.
    Gone,
    /// The response to [`Order::Carry`] and [`Order::Back`]: whether the guard had the lease.
    Carried(bool),
}

/// The result of decoding the start of the receive buffer.
pub(super) enum Heard {
    News(News),
    /// The frame is incomplete.
    More,
    /// The frame is invalid.
    Noise,
}

/// Removes and decodes the first message in the buffer.
pub(super) fn next_news(bytes: &mut Vec<u8>) -> Heard {
    let Some(&[low, high]) = bytes.first_chunk::<HEAD>() else { return Heard::More };
    let end = HEAD + usize::from(u16::from_le_bytes([low, high]));
    let Some(frame) = bytes.get(HEAD..end) else { return Heard::More };
    let news = News::unpacked(frame);
    bytes.drain(..end);
    news.map_or(Heard::Noise, Heard::News)
}

/// Sends an order without blocking. A full socket means hundreds of unread heartbeats, so the guard has
/// failed.
pub(super) fn send_order(to: impl AsFd, order: &Order, life: Option<BorrowedFd<'_>>) -> io::Result<()> {
    fd_passing::send(to, &order.packed(), life)
}

/// The guard's end of the socket pair. Reads and writes block.
#[derive(Debug)]
pub(super) struct Link(UnixStream);

impl Link {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(stream)
    }

    /// Returns the pid of the socket pair's creator. This is `run`, even after it has died.
    pub(super) fn maker(&self) -> Option<Pid> {
        socket_peercred(&self.0).ok().map(|credentials| credentials.pid)
    }

    /// Duplicates the socket for the child that will exec the command.
    pub(super) fn again(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    pub(super) fn tell(&self, news: &News) -> io::Result<()> {
        (&self.0).write_all(&news.packed())
    }

    /// Returns the next order and its attached descriptor, or `None` once `run` is gone.
    pub(super) fn order(&self) -> io::Result<Option<(Order, Option<OwnedFd>)>> {
        let mut head = [0; HEAD];
        let mut life = None;
        let mut have = 0;
        while have < HEAD {
            let (got, along) = fd_passing::receive(&self.0, &mut head[have..])?;
            if got == 0 {
                return Ok(None);
            }
            have += got;
            life = along.or(life);
        }
        let mut bytes = vec![0; u16::from_le_bytes(head).into()];
        (&self.0).read_exact(&mut bytes)?;
        let order = Order::unpacked(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Some((order, life)))
    }

    /// Reports that the child is ready and waits for permission to exec. Runs between fork and exec, so it
    /// must not allocate.
    pub(super) fn may_go(&self) -> io::Result<bool> {
        let [low, high, ..] = 5_u16.to_le_bytes();
        let pid = rustix::process::getpid().as_raw_nonzero().get().to_le_bytes();
        let frame = [low, high, b'r', pid[0], pid[1], pid[2], pid[3]];
        (&self.0).write_all(&frame)?;
        let mut answer = [0; HEAD + 2];
        (&self.0).read_exact(&mut answer)?;
        Ok(answer[HEAD] == b'G' && answer[HEAD + 1] != 0)
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_frame_is_read_as_it_was_written() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let link = Link::new(theirs);
        let at = BootTime::from_nanos;
        let deadline = Deadline { term: Some(at(1)), kill: at(2) };
        let variables = vec![("A".to_owned(), Some("b".to_owned())), ("C".to_owned(), None)];
        let (deadlines, before) = (Some(deadline), Some(at(9)));
        let lease = Carry {
            store: Some("sqlite:x".to_owned()),
            config: None,
            name: "n".to_owned(),
            ticket: "{}".to_owned(),
        };
        let cooldown = Some((at(5), "at-least 1h".to_owned()));
        let orders = [
            Order::Start {
                deadline: deadlines,
                before,
                placement: Placement::Shared(rustix::process::getpid()),
                variables,
            },
            Order::Start {
                deadline: None,
                before: None,
                placement: Placement::Foreground,
                variables: Vec::new(),
            },
            Order::Go(true),
            Order::Attach { command: 7, deadline: deadlines, shelter: Some("/x".to_owned()) },
            Order::Beat(Deadline { term: None, kill: at(3) }),
            Order::Signal(15),
            Order::Kill,
            Order::Carry(lease.clone()),
            Order::HoldSwitch,
            Order::OnDeath(Some(Release { lease, timeout: Duration::from_secs(5), cooldown })),
            Order::OnDeath(None),
            Order::Back,
            Order::LetGo,
        ];
        for order in orders {
            let life = std::fs::File::open("/dev/null").unwrap();
            send_order(&ours, &order, Some(life.as_fd())).unwrap();
            let (read, life) = link.order().unwrap().unwrap();
            assert_eq!(read, order);
            assert!(life.is_some());
        }
        let news = [
            News::Ready { command: 4 },
            News::Started,
            News::Failed(2),
            News::Stopped(20),
            News::Typed(2),
            News::Sheltered("/y".to_owned()),
            News::Ended { status: 9, by_guard: true, left: 3, names: "nginx (812)".to_owned() },
            News::Gone,
            News::Carried(true),
        ];
        let mut bytes = Vec::new();
        for one in &news {
            bytes.extend(one.packed());
        }
        for one in news {
            assert!(matches!(next_news(&mut bytes), Heard::News(read) if read == one), "{one:?}");
        }
        assert!(matches!(next_news(&mut bytes), Heard::More));
        drop(ours);
        assert!(link.order().unwrap().is_none());
    }

    #[test]
    fn the_maker_of_a_link_is_run_and_not_whoever_adopts_orphans() {
        let (_ours, theirs) = UnixStream::pair().unwrap();
        assert_eq!(Link::new(theirs).maker(), Some(rustix::process::getpid()));
    }
}
