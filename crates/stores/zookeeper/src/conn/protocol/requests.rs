//! The handle of a session, and its requests for single nodes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, TryFutureExt as _};
use leasehold_core::BootTime;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::conn::protocol::driver::{Driver, SessionState};
use crate::conn::protocol::link::{Dialer, SessionOptions, Ticket};
use crate::conn::protocol::node::{Acl, CreateOptions, Stat};
use crate::conn::protocol::traffic::Command;
use crate::conn::protocol::watches::{Key, Kind, Watcher};
use crate::conn::protocol::wire::{Reader, Writer, op};
use crate::error::{Error, Failure};

/// The version that matches any node.
pub(super) const ANY_VERSION: i32 = -1;

/// The future result of a request. The request is sent even if this is never awaited.
pub(crate) trait Response<T>: Future<Output = Result<T, Error>> + Send {}

impl<T, F: Future<Output = Result<T, Error>> + Send> Response<T> for F {}

/// A session. It sends requests in call order.
pub(crate) struct Client {
    id: i64,
    timeout: Duration,
    is_shortened: watch::Receiver<bool>,
    commands: mpsc::UnboundedSender<Command>,
    state: watch::Receiver<SessionState>,
    disconnect: Arc<Notify>,
}

impl Client {
    /// Creates a session, and spawns its task.
    pub(crate) async fn connect(dialer: Dialer, options: SessionOptions) -> Result<Self, Failure> {
        let (link, ticket) = dialer.create(options.timeout).await?;
        let (sender, commands) = mpsc::unbounded_channel();
        let state = watch::Sender::new(SessionState::Connected);
        let client = Self::new(&ticket, sender, state.subscribe());
        let last_received = BootTime::default();
        let driver = Driver { dialer, ticket, detached: options.detached, commands, state, last_received };
        tokio::spawn(driver.run(link, client.disconnect.clone()));
        Ok(client)
    }

    pub(super) fn new(
        ticket: &Ticket,
        commands: mpsc::UnboundedSender<Command>,
        state: watch::Receiver<SessionState>,
    ) -> Self {
        let is_shortened = ticket.is_shortened.subscribe();
        Self {
            id: ticket.id,
            timeout: ticket.timeout,
            is_shortened,
            commands,
            state,
            disconnect: Arc::default(),
        }
    }

    /// Closes the connection for good, and leaves the session to expire.
    pub(crate) fn disconnect(&self) {
        self.disconnect.notify_one();
    }

    pub(crate) fn session_id(&self) -> i64 {
        self.id
    }

    /// Returns the timeout that the session was created with.
    pub(crate) fn session_timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns whether a server has since granted less. Each applies its own limits when it continues a session.
    pub(crate) fn is_shortened(&self) -> bool {
        *self.is_shortened.borrow()
    }

    /// Waits until the session [is shortened](Self::is_shortened).
    pub(crate) async fn shortened(&self) {
        if self.is_shortened.clone().wait_for(|is_shortened| *is_shortened).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    pub(crate) fn state(&self) -> SessionState {
        *self.state.borrow()
    }

    /// Returns a receiver of all changes since the session was created.
    pub(crate) fn states(&self) -> watch::Receiver<SessionState> {
        self.state.clone()
    }

    pub(crate) fn check_stat(&self, path: &str) -> impl Response<Option<Stat>> + use<> {
        self.request(op::EXISTS, read(path, false), None, Stat::read).map(optional)
    }

    /// Watches for the node's creation, deletion or new data.
    pub(crate) fn check_and_watch_stat(&self, path: &str) -> impl Response<(Option<Stat>, Watcher)> + use<> {
        let (watch, watcher) = self.watch(Kind::Data, path);
        let stat = self.request(op::EXISTS, read(path, true), Some(watch), Stat::read);
        stat.map(optional).map_ok(|stat| (stat, watcher))
    }

    pub(crate) fn get_data(&self, path: &str) -> impl Response<(Vec<u8>, Stat)> + use<> {
        self.request(op::GET_DATA, read(path, false), None, Stat::read_with_data)
    }

    pub(crate) fn get_acl(&self, path: &str) -> impl Response<Vec<Acl>> + use<> {
        self.request(op::GET_ACL, Writer::default().bytes(path), None, |reader| reader.list(Acl::read))
    }

    pub(crate) fn list_children(&self, path: &str) -> impl Response<Vec<String>> + use<> {
        self.request(op::GET_CHILDREN, read(path, false), None, children)
    }

    /// Watches for the node's deletion, and for new or deleted children.
    pub(crate) fn list_and_watch_children(
        &self,
        path: &str,
    ) -> impl Response<(Vec<String>, Watcher)> + use<> {
        let (watch, watcher) = self.watch(Kind::Children, path);
        self.request(op::GET_CHILDREN, read(path, true), Some(watch), children)
            .map_ok(|names| (names, watcher))
    }

    /// Makes the server catch up with its leader.
    pub(crate) fn sync(&self, path: &str) -> impl Response<()> + use<> {
        self.request(op::SYNC, Writer::default().bytes(path), None, |_| Ok(()))
    }

    /// Returns the new node's stat, and its sequence number if it is sequential.
    pub(crate) fn create(
        &self,
        path: &str,
        data: &[u8],
        options: &CreateOptions<'_>,
    ) -> impl Response<(Stat, i64)> + use<> {
        let (op, body) = options.request(path, data);
        let prefix = path.len();
        self.request(op, body, None, |reader| Ok((reader.text()?, Stat::read(reader)?))).map(move |created| {
            let (path, stat) = created?;
            match path.get(prefix..).ok_or(Error::Malformed)? {
                "" => Ok((stat, 0)),
                number => Ok((stat, number.parse().map_err(|_| Error::Malformed)?)),
            }
        })
    }

    /// Creates a node and its missing parents, all with the same options.
    pub(crate) async fn mkdir(&self, path: &str, options: &CreateOptions<'_>) -> Result<(), Error> {
        let mut missing = vec![path];
        while let Some(path) = missing.last() {
            match self.create(path, b"", options).await {
                Ok(_) | Err(Error::NodeExists) => {
                    missing.pop();
                }
                Err(Error::NoNode) => match path.rsplit_once('/') {
                    Some((parent, _)) if !parent.is_empty() => missing.push(parent),
                    _ => return Err(Error::NoNode),
                },
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(crate) fn set_data(
        &self,
        path: &str,
        data: &[u8],
        version: Option<i32>,
    ) -> impl Response<Stat> + use<> {
        let body = Writer::default().bytes(path).bytes(data).int(version.unwrap_or(ANY_VERSION));
        self.request(op::SET_DATA, body, None, Stat::read)
    }

    pub(crate) fn delete(&self, path: &str, version: Option<i32>) -> impl Response<()> + use<> {
        let body = Writer::default().bytes(path).int(version.unwrap_or(ANY_VERSION));
        self.request(op::DELETE, body, None, |_| Ok(()))
    }

    pub(super) fn request<T>(
        &self,
        op: i32,
        body: Writer,
        watch: Option<(Key, oneshot::Sender<()>)>,
        parse: fn(&mut Reader<'_>) -> Result<T, Error>,
    ) -> impl Response<T> + use<T> {
        let (responder, response) = oneshot::channel();
        let queued = self.commands.send(Command::Request { op, body, watch, responder });
        let queued = queued.map_err(|_| match self.state() {
            SessionState::Ended(error) => error,
            _ => Error::ClientClosed,
        });
        async move {
            queued?;
            parse(&mut Reader(&response.await.map_err(|_| Error::ConnectionLoss)??))
        }
    }

    fn watch(&self, kind: Kind, path: &str) -> ((Key, oneshot::Sender<()>), Watcher) {
        let key = (kind, path.to_owned());
        let (sender, fired) = oneshot::channel();
        // A watcher must not keep the session open.
        let commands = self.commands.downgrade();
        let unwatch = Command::Unwatch(key.clone());
        let on_drop = move || drop(commands.upgrade().map(|commands| commands.send(unwatch)));
        ((key, sender), Watcher::new(fired, on_drop))
    }
}

/// Returns the body of a read request.
pub(super) fn read(path: &str, watch: bool) -> Writer {
    Writer::default().bytes(path).flag(watch)
}

pub(super) fn children(reader: &mut Reader<'_>) -> Result<Vec<String>, Error> {
    reader.list(Reader::text)
}

fn optional(stat: Result<Stat, Error>) -> Result<Option<Stat>, Error> {
    if stat == Err(Error::NoNode) { Ok(None) } else { stat.map(Some) }
}
