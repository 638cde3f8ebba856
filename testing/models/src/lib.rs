//! Model checking for protocols that tests cannot cover exhaustively. Each model is searched for safety
//! violations. Deliberately broken variants (*mutants*) are searched too, to show that the search can find
//! bugs, and coverage properties show that it reaches the interesting states.
//!
//! The models call the production formulas, so they cannot diverge from them.
#![forbid(unsafe_code)]

pub mod acquire;
pub mod adapter;
mod claims;
mod clock;
pub mod cohort;
pub mod etcd;
pub mod fresh;
pub mod guard;
pub mod once;
pub mod queue;
pub mod quorum;
pub mod search;
pub mod sharing;
pub mod table;
pub mod zookeeper;
