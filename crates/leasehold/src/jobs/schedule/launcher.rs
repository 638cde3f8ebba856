//! What a scheduler needs in order to make its tries in other processes.

use super::firing::Firing;
use crate::jobs::decide::scheduler::step::TryResult;

/// Starts a process for each try of a [`Scheduler`](super::Scheduler).
pub trait Launcher {
    /// The right to start one process.
    type Turn;

    /// Returns a turn, if one is free now.
    fn free_turn(&self) -> Option<Self::Turn>;

    /// Waits for a turn. After `None`, the try is not made.
    fn next_turn(&self) -> impl Future<Output = Option<Self::Turn>>;

    /// Returns whether a process that starts now would [take over](Firing::take_over) a placeholder.
    fn can_take_over(&self) -> bool;

    /// Starts the process at once, and returns a future for its end. The process runs on if that future is dropped.
    fn start(&self, firing: &Firing, turn: Self::Turn) -> impl Future<Output = TryResult>;
}
