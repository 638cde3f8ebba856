//! Polls futures for callers that block their own thread.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use crate::engine::state::caller::poll_as_thread;

/// Polls a future for a thread that blocks on it, and so may use the store's direct connection.
pub fn poll_blocking<F: Future + ?Sized>(future: Pin<&mut F>, context: &mut Context<'_>) -> Poll<F::Output> {
    pin!(poll_as_thread(future)).poll(context)
}
