//! Unix sockets, which Windows lacks.

pub(crate) use os::{connect_unix, detach_unix};

#[cfg(unix)]
mod os {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::path::Path;

    use tokio::net::UnixStream;

    pub(crate) async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
        UnixStream::connect(path).await
    }

    /// Takes the stream from its runtime. Reads, writes and timeouts are the same system calls as for TCP.
    pub(crate) fn detach_unix(stream: UnixStream) -> io::Result<std::net::TcpStream> {
        Ok(OwnedFd::from(stream.into_std()?).into())
    }
}

/// The URL is refused before these are called.
#[cfg(windows)]
mod os {
    use std::io;
    use std::path::Path;

    use tokio::net::TcpStream;

    pub(crate) async fn connect_unix(_path: &Path) -> io::Result<TcpStream> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn detach_unix(stream: TcpStream) -> io::Result<std::net::TcpStream> {
        stream.into_std()
    }
}
