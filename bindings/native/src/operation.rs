//! Runs an operation, and turns its error or panic into a reply.

use std::panic::{AssertUnwindSafe, catch_unwind};

use leasehold::Result;

use crate::convert::{error_reply, panic_reply};
use crate::message::{Reply, Request};
use crate::worker::Handle;

/// The form of every operation. Those without an object ignore the handle.
pub type Operation = fn(Handle, Request<'_>) -> Result<Reply>;

/// Runs an operation. `own_holder_hint` is the binding's advice for a lock that is busy because its own client holds it.
pub fn run(operation: Operation, handle: Handle, request: &[u8], own_holder_hint: &str) -> Reply {
    match catch_unwind(AssertUnwindSafe(|| operation(handle, Request::new(request)))) {
        Ok(result) => result.unwrap_or_else(|error| error_reply(&error, own_holder_hint)),
        Err(panic) => panic_reply(&*panic),
    }
}
