//! Pins of what commit 344ab8f8 added, generated from its source.
//!
//! Hidden items such as `leasehold::jobs` are unstable.

mod adapter;
mod blocking;
mod core;
mod library;
mod paths;
mod stores;
mod test_tools;
