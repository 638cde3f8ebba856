//! Port reservations that hold across concurrent test processes.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;

use tokio::net::TcpSocket;

/// A Redis Cluster node also listens this far above its port.
const CLUSTER_BUS: u16 = 10_000;
/// These ports and their cluster bus ports are below the ephemeral range, so no outgoing connection takes one while its
/// server is down. The range is no wider than the bus offset, so a bus port is never reserved by another test.
const PORTS: Range<u16> = 12_000..22_000;
const ATTEMPTS: usize = 1000;

/// A TCP port on the loopback address that no other test gets until this is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// The UDP port of the same number serves as the lock: all processes see it, and it is released if ours is killed.
    _lock: UdpSocket,
}

impl Port {
    /// Reserves a port on which nothing listens. The choice is random, so a released port is unlikely to be reused soon.
    ///
    /// # Errors
    ///
    /// When no port is free, or no socket can be opened.
    pub fn reserve() -> io::Result<Self> {
        // Not the thread's generator, which a test may have seeded.
        let mut random = fastrand::Rng::with_seed(seed());
        for _ in 0..ATTEMPTS {
            match Self::reserve_number(random.u16(PORTS)) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                reserved => return reserved,
            }
        }
        Err(io::Error::new(io::ErrorKind::AddrInUse, format!("no free port in {PORTS:?}")))
    }

    fn reserve_number(number: u16) -> io::Result<Self> {
        let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, number))?;
        check_free(number)?;
        check_free(number + CLUSTER_BUS)?;
        Ok(Self { number, _lock: lock })
    }

    /// The port number.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }
}

fn seed() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), std::process::id())
}

/// Binds without listening: a child that another thread is spawning briefly inherits the socket, and a listening one
/// would keep the server from binding.
fn check_free(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_reserved_port_can_be_listened_on_but_not_reserved_again() {
        let port = Port::reserve().unwrap();
        assert_eq!(Port::reserve_number(port.number()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        check_free(port.number()).unwrap();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.number())).unwrap();
        assert_eq!(check_free(port.number()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
