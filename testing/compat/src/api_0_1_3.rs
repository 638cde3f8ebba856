//! Pins of what commit 858e688e added, and of what the earlier pins lack, generated from its rustdoc JSON.

mod adapter;
mod blocking;
mod core;
mod library;
mod paths;
mod sql;
mod test_tools;
