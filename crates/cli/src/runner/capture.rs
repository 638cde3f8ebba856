//! `--only-errors`: the command's output is captured through pipes, and printed only if the command fails.

mod buffer;

use std::io::{self, PipeReader, PipeWriter, Read as _, Write};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::thread::JoinHandle;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::OwnedFd;
use rustix::stdio::{dup2_stderr, dup2_stdout, stderr, stdout};

use self::buffer::Buffer;
use crate::sys::processes;

/// The hidden first argument of a process that discards its stdin.
pub(crate) const DISCARD_FLAG: &str = "--discard";

/// The size of one read: a pipe's default capacity.
const CHUNK: usize = 64 << 10;

/// The capture of a running command's output.
#[derive(Debug)]
pub(crate) struct OutputCapture {
    out: PipeCapture,
    /// `None` if stdout and stderr lead to the same place: one pipe then preserves their order.
    err: Option<PipeCapture>,
}

/// What a command wrote.
#[derive(Debug)]
pub(crate) struct Output {
    out: Buffer,
    err: Buffer,
}

/// While it lives, child processes inherit the capture's pipes.
#[derive(Debug)]
pub(crate) struct Redirect {
    out: OwnedFd,
    err: OwnedFd,
}

impl OutputCapture {
    /// Starts capturing. This process's stdout and stderr are the pipes until the second value is dropped, which must
    /// happen as soon as the command has inherited them.
    pub(crate) fn start() -> io::Result<(Self, Redirect)> {
        let (out, out_pipe) = PipeCapture::start()?;
        let (err, err_pipe) = (!same_destination()).then(PipeCapture::start).transpose()?.unzip();
        let redirect = Redirect {
            out: rustix::io::fcntl_dupfd_cloexec(stdout(), 3)?,
            err: rustix::io::fcntl_dupfd_cloexec(stderr(), 3)?,
        };
        dup2_stdout(&out_pipe)?;
        dup2_stderr(err_pipe.as_ref().unwrap_or(&out_pipe))?;
        Ok((Self { out, err }, redirect))
    }

    /// Stops capturing, after everything that has been written so far.
    pub(crate) fn finish(self) -> Output {
        Output { out: self.out.finish(), err: self.err.map(PipeCapture::finish).unwrap_or_default() }
    }
}

impl Output {
    /// Prints the output, and returns how many bytes of it could not be kept.
    pub(crate) fn print(self) -> u64 {
        let omitted = self.out.omitted() + self.err.omitted();
        print(self.out, &mut io::stdout().lock());
        print(self.err, &mut io::stderr().lock());
        omitted
    }
}

fn print(buffer: Buffer, to: &mut impl Write) {
    // Ignore a closed stream or a broken pipe.
    drop(buffer.write_to(to).and_then(|()| to.flush()));
}

impl Drop for Redirect {
    fn drop(&mut self) {
        // This cannot fail, because both descriptors are open.
        let _ = dup2_stdout(&self.out);
        let _ = dup2_stderr(&self.err);
    }
}

/// One pipe and the thread that empties it. A thread, so that a slow disk cannot delay supervision.
#[derive(Debug)]
struct PipeCapture {
    /// Closing it stops the thread.
    stop: PipeWriter,
    thread: JoinHandle<(Buffer, PipeReader)>,
}

impl PipeCapture {
    fn start() -> io::Result<(Self, PipeWriter)> {
        let (source, sink) = io::pipe()?;
        let (stopped, stop) = io::pipe()?;
        let thread = std::thread::Builder::new().name("leasehold-output".to_owned());
        let thread = thread.spawn(move || (collect(&source, &stopped), source))?;
        Ok((Self { stop, thread }, sink))
    }

    fn finish(self) -> Buffer {
        drop(self.stop);
        let Ok((buffer, source)) = self.thread.join() else { return Buffer::default() };
        // What `--descendants release` leaves running would die of SIGPIPE once this process exits.
        if has_writers(&source)
            && let Ok(mut discard) = processes::own_program()
        {
            discard.arg(DISCARD_FLAG).process_group(0).current_dir("/");
            drop(discard.stdin(source).stdout(Stdio::null()).stderr(Stdio::null()).spawn());
        }
        buffer
    }
}

/// Reads until the pipe has no writer left or `stopped` closes.
fn collect(mut source: &PipeReader, stopped: &PipeReader) -> Buffer {
    let mut buffer = Buffer::default();
    let mut chunk = vec![0; CHUNK];
    loop {
        let mut polled = [PollFd::new(source, PollFlags::IN), PollFd::new(stopped, PollFlags::IN)];
        if poll(&mut polled, None).is_err() {
            continue;
        }
        if !polled[1].revents().is_empty() {
            // Read only what is buffered now: a leftover process may write forever.
            let pending = rustix::io::ioctl_fionread(source).unwrap_or(0);
            chunk.clear();
            drop(source.take(pending).read_to_end(&mut chunk));
            buffer.push(&chunk);
            return buffer;
        }
        match source.read(&mut chunk) {
            Ok(count) if count > 0 => buffer.push(&chunk[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(_) | Err(_) => return buffer,
        }
    }
}

fn has_writers(source: &PipeReader) -> bool {
    let mut polled = [PollFd::new(source, PollFlags::IN)];
    let _ = poll(&mut polled, Some(&Timespec::default()));
    !polled[0].revents().contains(PollFlags::HUP)
}

/// The process behind [`DISCARD_FLAG`].
pub(crate) fn discard() -> u8 {
    processes::set_own_name(c"leasehold-null");
    drop(io::copy(&mut io::stdin().lock(), &mut io::sink()));
    crate::output::exit::OK
}

/// Whether stdout and stderr lead to the same pipe, file or terminal.
fn same_destination() -> bool {
    match (rustix::fs::fstat(stdout()), rustix::fs::fstat(stderr())) {
        (Ok(out), Ok(err)) => (out.st_dev, out.st_ino) == (err.st_dev, err.st_ino),
        _ => false,
    }
}
