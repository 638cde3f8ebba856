//! Windows has no Unix datagrams. No client has a socket, so waiters poll.

use std::io;

use super::Directory;

#[derive(Debug)]
pub(crate) enum Socket {}

pub(crate) type Listener = Socket;

impl Socket {
    pub(crate) fn bind(_directory: &Directory, _name: &str) -> io::Result<Option<Self>> {
        Ok(None)
    }

    pub(crate) fn try_clone(&self) -> io::Result<Self> {
        match *self {}
    }

    pub(crate) fn listen(self) -> io::Result<Listener> {
        match self {}
    }

    pub(crate) async fn recv(&self, _bytes: &mut [u8]) -> io::Result<usize> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) struct Sender;

impl Sender {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn send(&self, _directory: &Directory, _name: &str, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
