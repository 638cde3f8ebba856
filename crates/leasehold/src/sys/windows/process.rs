//! This process: its host, user and exit.
#![expect(unsafe_code, reason = "std has no safe way to run code at exit")]

use std::ptr::{null, null_mut};

use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_UNCHANGED_REFCOUNT, GetModuleHandleExW,
    GetModuleHandleW,
};

use crate::sys::ProcessInfo;

pub(crate) fn host_name() -> String {
    whoami::hostname().unwrap_or_else(|_| "unknown".to_owned())
}

pub(crate) fn user_name() -> String {
    whoami::username().unwrap_or_else(|_| "unknown".to_owned())
}

/// Ancestors matter only under `leasehold run`, which Windows does not have.
pub(crate) fn process_info(_pid: Option<u32>) -> Option<ProcessInfo> {
    None
}

/// Makes a return from `main` call `handler`. A DLL registers nothing, because its handlers run only after all other
/// threads have been killed.
pub(crate) fn at_exit(handler: extern "C" fn()) {
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_UNCHANGED_REFCOUNT;
    let mut module = null_mut();
    // SAFETY: the address is only compared, and the pointer is valid for a write. The handler does not unwind, and the
    // executable is never unloaded.
    unsafe {
        if GetModuleHandleExW(flags, handler as *const u16, &raw mut module) != 0
            && module == GetModuleHandleW(null())
        {
            libc::atexit(handler);
        }
    }
}

/// Like [`at_exit`], which calls `handler` after the exit handlers that are registered later.
pub(crate) fn after_exit_handlers(handler: extern "C" fn()) {
    at_exit(handler);
}

/// Windows programs do not close handles that are not theirs, so there is nothing to watch.
#[derive(Debug)]
pub(crate) enum Witness {}

impl Witness {
    pub(crate) fn new() -> Option<Self> {
        None
    }

    pub(crate) fn is_open(&self) -> bool {
        match *self {}
    }
}

/// Tokio has no global socket here.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SignalSocket {}

impl SignalSocket {
    pub(crate) fn open() -> Option<Self> {
        None
    }

    pub(crate) fn restore(self) -> Result<Self, i32> {
        match self {}
    }
}
