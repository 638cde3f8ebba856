//! Windows.
#![expect(unsafe_code, reason = "only `Py_AtExit` runs code after the interpreter has dropped its objects")]

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::windows::io::AsRawSocket as _;

/// Python's event loops can wait only for sockets. This one is connected to itself, and so hears nobody else. Unlike a
/// TCP pair, it needs no listener, cannot be reset, and frees its port at once.
#[derive(Debug)]
pub(crate) struct Bell(UdpSocket);

impl Bell {
    pub(crate) fn new() -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.connect(socket.local_addr()?)?;
        socket.set_nonblocking(true)?;
        Ok(Self(socket))
    }

    pub(crate) fn descriptor(&self) -> i64 {
        self.0.as_raw_socket().cast_signed()
    }

    pub(crate) fn ring(&self) {
        _ = self.0.send(&[1]);
    }

    pub(crate) fn clear(&self) {
        while self.0.recv(&mut [0]).is_ok() {}
    }
}

/// Sends the last releases when the interpreter ends. Windows ends the engine's threads before a library's own exit
/// handler runs, and Python's `atexit` runs before the leases in global variables are dropped.
pub(crate) fn register_hooks() -> io::Result<()> {
    extern "C" fn release() {
        _ = std::panic::catch_unwind(leasehold::bindings::release_before_exit);
    }
    // SAFETY: the hook does not unwind or use Python, which never unloads an extension module.
    match unsafe { pyo3::ffi::Py_AtExit(Some(release)) } {
        0 => Ok(()),
        _ => Err(io::Error::other("the interpreter has no room for another exit hook")),
    }
}
