//! A test twemproxy in front of one Redis.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use super::{Recipe, Server, StartError};

/// The configuration of a test twemproxy.
#[derive(Debug, Clone)]
pub struct Twemproxy {
    backend: SocketAddr,
}

impl Twemproxy {
    /// Starts a twemproxy in front of `server`, which must need no login, and waits until it listens.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start_for(server: &Server) -> Result<Server, StartError> {
        Server::start(Self { backend: server.address() })
    }
}

impl Recipe for Twemproxy {
    fn tool(&self) -> &'static str {
        "nutcracker"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let ip = self.ip();
        let backend = self.backend;
        let file = folder.join("nutcracker.yml");
        let pool = format!("locks:\n  listen: {ip}:{port}\n  redis: true\n  servers:\n    - {backend}:1\n");
        std::fs::write(&file, pool)?;
        let mut command = Command::new(program);
        // Its statistics cannot be turned off, so they get the same port on another loopback address.
        command
            .arg("-c")
            .arg(file)
            .args(["-o", "/dev/stderr", "-a", "127.0.0.2", "-s", &port.to_string()])
            .current_dir(folder);
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        TcpStream::connect((self.ip(), port)).is_ok()
    }
}
