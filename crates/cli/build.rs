//! Links a debug executable for Linux at a fixed address. A release build stays position-independent.
//!
//! Unoptimised, the program has over 400,000 addresses that the loader would relocate at every start. That is more than
//! half of the page faults of a short `leasehold run`, and the tests start it many thousands of times.

fn main() {
    let is = |name: &str, value: &str| std::env::var(name).is_ok_and(|set| set == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    println!("cargo::rerun-if-changed=build.rs");
}
