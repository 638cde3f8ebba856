//! The destination of `--report`. It is opened before the command runs, so that a bad path fails early.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;

use leasehold::Code;
use leasehold_query::json;
use rustix::fs::{OFlags, fcntl_getfl};

use super::json::RunReport;
use crate::output::error::Failure;
use crate::sys::ffi;

/// An open report destination.
#[derive(Debug)]
pub(crate) struct Report {
    file: File,
    name: String,
}

impl Report {
    /// Opens and truncates `FILE`, or takes the inherited descriptor `fd:N`.
    pub(crate) fn open(to: &str) -> Result<Self, Failure> {
        let invalid = |error: &dyn std::fmt::Display, hint: &str| {
            Failure::usage(Code::VALUE, format!("--report {to}: {error}")).hint(hint)
        };
        let file = match to.strip_prefix("fd:") {
            Some(number) => {
                let number = number.parse().map_err(|_| {
                    invalid(&"invalid file descriptor: expected a number", "write a descriptor such as fd:3")
                })?;
                ffi::inherited(number)
                    .and_then(writable)
                    .map_err(|error| invalid(&error, "open it for leasehold, as in 3>report.json"))?
            }
            None => {
                let opened = OpenOptions::new().write(true).create(true).truncate(true).open(to);
                opened.map_err(|error: io::Error| invalid(&error, "nothing was run"))?
            }
        };
        Ok(Self { file, name: to.to_owned() })
    }

    /// Writes the report as one line.
    pub(crate) fn write(mut self, report: &RunReport) -> Result<(), String> {
        let line = json::line(report);
        self.file.write_all(line.as_bytes()).map_err(|error| format!("--report {}: {error}", self.name))
    }
}

fn writable(descriptor: OwnedFd) -> io::Result<File> {
    if fcntl_getfl(&descriptor)?.intersects(OFlags::WRONLY | OFlags::RDWR) {
        Ok(descriptor.into())
    } else {
        Err(io::Error::other("the descriptor is not open for writing"))
    }
}
