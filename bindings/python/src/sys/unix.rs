//! Linux and macOS.
#![expect(unsafe_code, reason = "only `pthread_atfork` sees a fork that C code makes, as uWSGI's does")]

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;

use leasehold::bindings::{Epoch, ForkPause};

thread_local! {
    static PAUSE: RefCell<Option<ForkPause>> = const { RefCell::new(None) };
}

#[derive(Debug)]
pub(crate) struct Bell {
    reader: File,
    /// `None` if the reader is written to.
    writer: Option<File>,
}

impl Bell {
    #[cfg(all(target_os = "linux", not(leasehold_portable)))]
    pub(crate) fn new() -> io::Result<Self> {
        use rustix::event::{EventfdFlags, eventfd};

        Ok(Self { reader: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?.into(), writer: None })
    }

    #[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
    pub(crate) fn new() -> io::Result<Self> {
        use std::os::fd::OwnedFd;
        use std::os::unix::net::UnixStream;

        let file = |end: UnixStream| end.set_nonblocking(true).map(|()| File::from(OwnedFd::from(end)));
        let (reader, writer) = UnixStream::pair()?;
        Ok(Self { reader: file(reader)?, writer: Some(file(writer)?) })
    }

    pub(crate) fn descriptor(&self) -> i64 {
        self.reader.as_raw_fd().into()
    }

    pub(crate) fn ring(&self) {
        _ = self.writer.as_ref().unwrap_or(&self.reader).write(&1_u64.to_ne_bytes());
    }

    pub(crate) fn clear(&self) {
        // What does not fit causes one more wake-up.
        _ = (&self.reader).read(&mut [0; 64]);
    }
}

/// Pauses the stores during a fork. The engine's own exit handler sends the last releases.
pub(crate) fn register_hooks() -> io::Result<()> {
    extern "C" fn prepare() {
        // This forgets the stores whose descriptors have been closed, which must not be paused.
        Epoch::watched();
        _ = PAUSE.try_with(|pause| _ = pause.borrow_mut().get_or_insert_with(ForkPause::begin));
    }
    extern "C" fn parent() {
        _ = PAUSE.try_with(RefCell::take);
    }
    extern "C" fn child() {
        _ = PAUSE.try_with(|pause| pause.take().map(ForkPause::end_in_child));
    }
    // SAFETY: the handlers do not unwind, and Python never unloads an extension module.
    match unsafe { libc::pthread_atfork(Some(prepare), Some(parent), Some(child)) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}
