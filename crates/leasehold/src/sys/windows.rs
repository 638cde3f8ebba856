//! Windows.

mod access;
mod files;
mod process;
mod shell;

pub(crate) use access::*;
pub(crate) use files::*;
pub(crate) use process::*;
pub(crate) use shell::*;
