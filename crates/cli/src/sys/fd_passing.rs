//! Sends and receives bytes with an attached file descriptor over a Unix socket.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, SendAncillaryBuffer, SendAncillaryMessage, recvmsg, sendmsg,
};

use super::os;

/// Sends all bytes in one call, or fails. The socket must be non-blocking.
pub(crate) fn send(to: impl AsFd, bytes: &[u8], descriptor: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    let fds = descriptor.as_slice();
    if !fds.is_empty() {
        ancillary.push(SendAncillaryMessage::ScmRights(fds));
    }
    match sendmsg(to, &[io::IoSlice::new(bytes)], &mut ancillary, os::SEND_FLAGS)? {
        sent if sent == bytes.len() => Ok(()),
        _ => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// Receives bytes and the last descriptor attached to them. A count of 0 means end of file.
pub(crate) fn receive(from: impl AsFd, buffer: &mut [u8]) -> io::Result<(usize, Option<OwnedFd>)> {
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut slices = [io::IoSliceMut::new(&mut *buffer)];
        let count = match recvmsg(&from, &mut slices, &mut ancillary, os::RECEIVE_FLAGS) {
            Ok(message_info) => message_info.bytes,
            Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        };
        let attached = ancillary.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(fds) => fds.last(),
            _ => None,
        });
        return Ok((count, attached.last().inspect(os::protect_received)));
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn bytes_arrive_with_a_descriptor_or_without() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let file = std::fs::File::open("/dev/null").unwrap();
        send(&ours, b"with", Some(file.as_fd())).unwrap();
        let mut bytes = [0; 16];
        let (count, attached) = receive(&theirs, &mut bytes).unwrap();
        assert_eq!((&bytes[..count], attached.is_some()), (&b"with"[..], true));
        send(&ours, b"none", None).unwrap();
        let (count, attached) = receive(&theirs, &mut bytes).unwrap();
        assert_eq!((&bytes[..count], attached.is_some()), (&b"none"[..], false));
        drop(ours);
        assert_eq!(receive(&theirs, &mut bytes).unwrap().0, 0);
        assert!(send(&theirs, b"gone", None).is_err());
    }
}
