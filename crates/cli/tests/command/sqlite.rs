//! Tests that run only on SQLite: its files, its tie between a lease and the command's processes, and other users.
#![cfg_attr(xtask, tier(quick))]

mod anchored;
mod file;
mod missing_file;
mod other_users;
mod second_path;
