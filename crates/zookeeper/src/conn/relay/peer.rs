//! Finds out whether a loopback connection comes from this process.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;

use tokio::net::TcpStream;

/// Returns whether this process has the other end of an accepted connection open.
pub(super) async fn is_this_process(accepted: &TcpStream) -> io::Result<bool> {
    let Ok(peer) = accepted.peer_addr() else { return Ok(false) };
    let ends = [peer, accepted.local_addr()?].map(table_address);
    // The table is long on a busy host.
    tokio::task::spawn_blocking(move || {
        // It is not read atomically, so a line can be missed while other sockets close.
        let inode = match socket_inode(&ends)? {
            None => socket_inode(&ends)?,
            found => found,
        };
        let Some(inode) = inode else { return Ok(false) };
        let socket = PathBuf::from(format!("socket:[{inode}]"));
        let mut open = fs::read_dir("/proc/self/fd")?.flatten();
        Ok(open.any(|fd| fs::read_link(fd.path()).is_ok_and(|target| target == socket)))
    })
    .await?
}

/// Returns the inode of the TCP socket with this local and remote address.
fn socket_inode(ends: &[String; 2]) -> io::Result<Option<String>> {
    for line in BufReader::new(File::open("/proc/thread-self/net/tcp")?).lines() {
        let line = line?;
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        if fields.get(1..3).is_some_and(|found| found == ends) {
            return Ok(fields.get(9).map(|inode| (*inode).to_owned()));
        }
    }
    Ok(None)
}

/// Formats an address as the kernel's table does.
fn table_address(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => {
            format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port())
        }
        SocketAddr::V6(_) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::process::Command;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connection_of_another_process_is_recognised() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        assert!(is_this_process(&accepted).await.unwrap());
        let mut child = Command::new("cat").stdin(OwnedFd::from(client)).spawn().unwrap();
        assert!(!is_this_process(&accepted).await.unwrap());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!is_this_process(&accepted).await.unwrap());
    }
}
