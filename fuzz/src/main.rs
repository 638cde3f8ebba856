//! Coverage-guided fuzzing of the parsers of untrusted input. Each crate defines its invariants in a
//! `fuzz` module, which its unit tests also run briefly.
//!
//! `cargo xtask prove fuzz` builds and runs it.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;

/// A check that panics if the input violates an invariant.
type Property = fn(&[u8]);

/// The properties to check for each directory in `corpus`.
const TARGETS: &[(&str, &[Property])] = &[
    ("arguments", &[leasehold_cli::fuzz::arguments]),
    ("config", &[leasehold::config::fuzz::file]),
    ("frames", &[leasehold_cli::fuzz::frames]),
    (
        "names",
        &[
            leasehold_core::fuzz::names,
            leasehold_etcd::fuzz::names,
            leasehold_redis::fuzz::names,
            leasehold_zookeeper::fuzz::names,
        ],
    ),
    ("nodes", &[leasehold_zookeeper::fuzz::nodes]),
    ("questions", &[leasehold_cli::fuzz::questions]),
    ("records", &[leasehold_cli::fuzz::records]),
    ("redis", &[leasehold_redis::fuzz::answers]),
    ("shell", &[leasehold_cli::fuzz::shell_lines]),
    ("sql", &[leasehold_sql::fuzz::rows]),
    ("statements", &[leasehold_fence::fuzz::statements]),
    ("times", &[leasehold::config::fuzz::times]),
    ("urls", &[leasehold_core::fuzz::url]),
    ("values", &[leasehold_core::fuzz::line_of_words, leasehold_etcd::fuzz::values]),
    ("wire", &[leasehold_zookeeper::fuzz::wire]),
];

/// The properties of the target that `LEASEHOLD_FUZZ` selects.
static SELECTED: LazyLock<&[Property]> = LazyLock::new(|| {
    let name = std::env::var("LEASEHOLD_FUZZ").unwrap_or_default();
    let found = TARGETS.iter().find(|(target, _)| *target == name);
    found.expect("LEASEHOLD_FUZZ must name a corpus directory").1
});

fuzz_target!(|input: &[u8]| SELECTED.iter().for_each(|property| property(input)));
