//! Linux, macOS and other Unix systems.

mod files;
mod process;
mod shell;

pub(crate) use files::*;
pub(crate) use process::*;
pub(crate) use shell::*;
