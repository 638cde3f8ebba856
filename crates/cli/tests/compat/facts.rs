//! Files with one fact about a released interface on each line.

use std::collections::BTreeSet;

use crate::data;

pub(crate) type Facts = BTreeSet<String>;

pub(crate) fn released(file: &str) -> Facts {
    std::fs::read_to_string(data(file)).unwrap().lines().map(str::to_owned).collect()
}

pub(crate) fn assert_remain(file: &str, current: &Facts) {
    let released = released(file);
    let broken: Vec<&str> = released.difference(current).map(String::as_str).collect();
    assert!(!released.is_empty() && broken.is_empty(), "no longer true:\n{}", broken.join("\n"));
}

/// Adds to a file. The facts of earlier releases stay.
pub(crate) fn record(file: &str, current: &Facts) {
    std::fs::write(data(file), Vec::from_iter(&released(file) | current).join("\n") + "\n").unwrap();
}
