//! The Rust engine, as the Java classes in `../src` use it.
//!
//! Java calls this library, and the library never calls Java, so renewals go on while the JVM is paused. Java refers to
//! objects by numbers, never by pointers. An operation that may wait returns the number of a call, which Java polls.

// Layers, from top to bottom. A module imports only from those below it.
mod exports;

mod schedule;

mod election;
mod fence;
mod idempotent;
mod job;

mod lease;

mod client;

mod password;

mod call;
mod log;
mod meter;

mod convert;

mod handles;
mod message;
mod queue;
mod sys;
