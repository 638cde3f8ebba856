//! Only Linux reports deaths and writes. Elsewhere these types have no values, so waiters poll.

use std::path::Path;
use std::task::{Context, Poll};

use crate::sys::Probe;

#[derive(Debug)]
pub(crate) enum HangUp {}

impl HangUp {
    pub(crate) fn new(_probe: Probe) -> Option<Self> {
        None
    }

    pub(crate) fn poll(&mut self, _context: &mut Context<'_>) -> Poll<()> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) enum Writes {}

impl Writes {
    pub(crate) fn watch(_database: &Path) -> Option<Self> {
        None
    }

    pub(crate) async fn next(&self) {
        match *self {}
    }
}
