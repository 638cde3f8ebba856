//! Captured output in bounded memory. Storing it never fails: without disk space, the middle is omitted.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write};
use std::path::PathBuf;

use rustix::process::{Resource, getrlimit};

/// How much of the start, and how much of the end, stays in memory.
const IN_MEMORY: usize = 4 << 20;

/// The start and the end of a stream in memory, and the middle in a temporary file.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    head: Vec<u8>,
    middle: Option<Spill>,
    /// Bytes between `middle` and `tail` that the file could not take.
    omitted: u64,
    tail: VecDeque<u8>,
}

/// An anonymous file, so that nothing is left behind however this process ends.
#[derive(Debug)]
struct Spill {
    file: File,
    length: u64,
    limit: u64,
}

impl Buffer {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        let (head, rest) = bytes.split_at(bytes.len().min(IN_MEMORY - self.head.len()));
        self.head.extend_from_slice(head);
        self.tail.extend(rest);
        while self.tail.len() > IN_MEMORY {
            let (oldest, _) = self.tail.as_slices();
            let oldest = &oldest[..oldest.len().min(self.tail.len() - IN_MEMORY)];
            let count = oldest.len();
            if self.omitted == 0 && self.middle.is_none() {
                self.middle = Spill::create().ok();
            }
            // Nothing is appended after a failure, so there is at most one gap.
            if self.omitted > 0 || !self.middle.as_mut().is_some_and(|spill| spill.append(oldest)) {
                self.omitted += count as u64;
            }
            self.tail.drain(..count);
        }
    }

    pub(super) fn omitted(&self) -> u64 {
        self.omitted
    }

    pub(super) fn write_to(mut self, to: &mut impl Write) -> io::Result<()> {
        to.write_all(&self.head)?;
        if let Some(Spill { mut file, length, .. }) = self.middle {
            file.rewind()?;
            io::copy(&mut file.take(length), to)?;
        }
        if self.omitted > 0 {
            writeln!(to, "\n[leasehold: {} bytes omitted]", self.omitted)?;
        }
        to.write_all(self.tail.make_contiguous())
    }
}

impl Spill {
    fn create() -> io::Result<Self> {
        // A relative TMPDIR would be read from the current directory.
        let directory = std::env::var_os("TMPDIR").map(PathBuf::from).filter(|path| path.is_absolute());
        let file = tempfile::tempfile_in(directory.unwrap_or_else(|| PathBuf::from("/tmp")))?;
        // The command may need the disk too, and exceeding `ulimit -f` would kill this process with SIGXFSZ.
        let disk = rustix::fs::fstatvfs(&file)?;
        let half_of_free = disk.f_bavail.saturating_mul(disk.f_frsize) / 2;
        let limit = getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX).min(half_of_free);
        Ok(Self { file, length: 0, limit })
    }

    /// Returns whether all of the bytes were stored.
    fn append(&mut self, bytes: &[u8]) -> bool {
        let length = self.length + bytes.len() as u64;
        let stored = length <= self.limit && self.file.write_all(bytes).is_ok();
        if stored {
            self.length = length;
        }
        stored
    }
}
