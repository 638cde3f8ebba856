//! Pins of what commit 4a380eb3 added.

mod adapter;
mod core;
mod db;
mod library;
mod paths;
mod test_tools;
