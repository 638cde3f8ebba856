//! How fast locks are taken and given back: by us, by others, and by a bare socket. All in one run,
//! in turns, since a figure of another day or machine says nothing.
//!
//! Whoever is measured is a process of its own, which is told what to do by a line of JSON ([`order`]); so a client in any
//! language can be. What it costs the processor is read from outside.

pub mod field;
pub mod figures;
pub mod heap;
pub mod lap;
mod meter;
pub mod order;
pub mod page;
pub mod parts;
mod pictures;
pub mod player;
pub mod resp;
pub mod samples;
pub mod spoken;
pub mod subjects;
