//! Tests that use Redis commands or configuration. The other stores test logins, permissions and restarts in
//! their own crates.

mod connection_strings;
mod denials;
mod many_keys;
mod misconfiguration;
mod outages;
mod redisson;
mod secrets;
mod store_errors;
