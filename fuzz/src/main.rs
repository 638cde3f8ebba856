//! Coverage-guided fuzzing of the parsers of untrusted input. Each crate defines its invariants in a
//! `properties` module, which its unit tests also run briefly.
//!
//! `cargo xtask prove fuzz` builds and runs it.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;

/// A check that panics if the input violates an invariant.
type Property = fn(&[u8]);

/// The properties to check for each directory in `corpus`.
const TARGETS: &[(&str, &[Property])] = &[
    ("arguments", &[leasehold_cli::properties::arguments]),
    ("config", &[leasehold::config::properties::file]),
    ("frames", &[leasehold_cli::properties::frames]),
    (
        "names",
        &[
            leasehold_core::properties::names,
            leasehold_etcd::properties::names,
            leasehold_redis::properties::names,
            leasehold_zookeeper::properties::names,
        ],
    ),
    ("nodes", &[leasehold_zookeeper::properties::nodes]),
    ("questions", &[leasehold_cli::properties::questions]),
    ("records", &[leasehold_cli::properties::records]),
    ("redis", &[leasehold_redis::properties::answers]),
    ("shell", &[leasehold_cli::properties::shell_lines]),
    ("sql", &[leasehold_sql::properties::rows]),
    ("times", &[leasehold::config::properties::times]),
    ("urls", &[leasehold_core::properties::url]),
    ("values", &[leasehold_core::properties::line_of_words, leasehold_etcd::properties::values]),
];

/// The properties of the target that `LEASEHOLD_FUZZ` selects.
static CHOSEN: LazyLock<&[Property]> = LazyLock::new(|| {
    let name = std::env::var("LEASEHOLD_FUZZ").unwrap_or_default();
    let found = TARGETS.iter().find(|(target, _)| *target == name);
    found.expect("LEASEHOLD_FUZZ names a folder of the corpus").1
});

fuzz_target!(|input: &[u8]| CHOSEN.iter().for_each(|property| property(input)));
