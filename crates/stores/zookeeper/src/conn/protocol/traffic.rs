//! Encodes the requests of one connection, and matches them with its responses.

use std::collections::VecDeque;

use tokio::sync::oneshot;

use crate::conn::protocol::watches::{Key, Watches};
use crate::conn::protocol::wire::{Reader, Reply, Writer, op, xid};
use crate::error::Error;

type Responder = oneshot::Sender<Result<Vec<u8>, Error>>;

pub(super) enum Command {
    Request {
        op: i32,
        body: Writer,
        watch: Option<(Key, oneshot::Sender<()>)>,
        responder: Responder,
    },
    /// A watcher was dropped.
    Unwatch(Key),
}

/// The requests and watches of one connection. A server responds in the order of the requests.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) output: Vec<u8>,
    in_flight: VecDeque<Option<Responder>>,
    /// The number of responses so far, which is also the number of the first request in flight.
    answered: u64,
    is_pinging: bool,
    watches: Watches,
}

impl Traffic {
    /// Returns whether the server owes a response.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_pinging || !self.in_flight.is_empty()
    }

    pub(super) fn ping(&mut self) {
        Writer::default().frame(&[xid::PING, op::PING], &mut self.output);
        self.is_pinging = true;
    }

    /// Fails the requests in flight.
    pub(super) fn fail(&mut self, error: Error) {
        for responder in self.in_flight.drain(..).flatten() {
            drop(responder.send(Err(error)));
        }
    }

    /// Handles and removes the complete messages of `input`. Raises `zxid` to the last transaction that they show.
    pub(super) fn consume(&mut self, input: &mut Vec<u8>, zxid: &mut i64) -> Result<(), Error> {
        let mut unread = Reader(input);
        while let Some(frame) = unread.frame()? {
            self.handle(&Reply::parse(frame)?, zxid)?;
        }
        input.drain(..input.len() - unread.0.len());
        Ok(())
    }

    pub(super) fn accept(&mut self, command: Command) {
        match command {
            Command::Request { op, body, watch, responder } => {
                let number = self.push(op, &body, Some(responder));
                if let Some((key, watcher)) = watch {
                    self.watches.add(key, number, watcher);
                }
            }
            Command::Unwatch(key) => {
                if self.watches.prune(&key) {
                    self.push(op::REMOVE_WATCHES, &Writer::default().bytes(&key.1).int(key.0 as i32), None);
                }
            }
        }
    }

    /// Queues a request, and returns its number.
    pub(super) fn push(&mut self, op: i32, body: &Writer, responder: Option<Responder>) -> u64 {
        let number = self.answered + self.in_flight.len() as u64;
        body.frame(&[xid_of(number), op], &mut self.output);
        self.in_flight.push_back(responder);
        number
    }

    fn handle(&mut self, reply: &Reply<'_>, zxid: &mut i64) -> Result<(), Error> {
        match reply.xid {
            xid::PING => self.is_pinging = false,
            xid::EVENT => {
                let mut event = Reader(reply.body?);
                let event_type = event.int()?;
                let _state = event.int()?;
                let path = event.text()?;
                self.watches.fire(event_type, &path, self.answered);
            }
            xid if xid == xid_of(self.answered) => {
                let responder = self.in_flight.pop_front().ok_or(Error::Malformed)?;
                self.answered += 1;
                *zxid = reply.zxid.max(*zxid);
                if let Some(responder) = responder {
                    drop(responder.send(reply.body.map(<[u8]>::to_vec)));
                }
                // A server that has woken up may have taken the session over, for an abandoned connection.
                if reply.body == Err(Error::SessionMoved) {
                    return Err(Error::SessionMoved);
                }
            }
            _ => return Err(Error::Malformed),
        }
        Ok(())
    }
}

/// Returns the id of a request. It wraps around without reaching the reserved ids, which are negative.
fn xid_of(number: u64) -> i32 {
    (number % i32::MAX as u64) as i32 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_stay_positive() {
        let last = i32::MAX as u64 - 1;
        assert_eq!([0, last, last + 1].map(xid_of), [1, i32::MAX, 1]);
    }

    #[test]
    fn response_out_of_order_fails_the_connection() {
        let mut traffic = Traffic::default();
        let mut zxid = 0;
        for _ in 0..2 {
            traffic.push(op::SYNC, &Writer::default(), None);
        }
        let mut handle = |xid| traffic.handle(&Reply { xid, zxid: 9, body: Ok(&[]) }, &mut zxid);
        assert_eq!(
            [2, 1, 2, 3].map(&mut handle),
            [Err(Error::Malformed), Ok(()), Ok(()), Err(Error::Malformed)]
        );
        assert_eq!(zxid, 9);
    }
}
