//! Usage errors.

use super::{expect, run};
use crate::fixture::Fixture;

#[test]
fn flock_flags_are_refused_with_our_equivalent_on_sqlite() {
    let fixture = Fixture::sqlite();
    for (line, text) in [
        ("run busy -n -- true", "--required"),
        ("run -nx busy true", "--required"),
        ("run busy --nonblock -- true", "--required"),
        ("run -x busy -- true", "exclusive by default"),
        ("run busy -E 3 -- true", "--required"),
        ("run -s busy -- true", "--shared"),
        ("run busy -s -- true", "--shared"),
        ("acquire -n busy", "leasehold try"),
    ] {
        expect(&run(&fixture, line), 64, text);
    }
}

#[test]
fn missing_and_conflicting_arguments_are_named_on_sqlite() {
    let fixture = Fixture::sqlite();
    for (line, text) in [
        ("pause x", "missing: --for <DUR>"),
        ("pause", "--for <DUR>, <PATTERN>"),
        ("resume", "missing: <PATTERN>"),
        ("watch", "missing: <PATTERN>"),
        ("forget", "missing lock name"),
        ("run a -c true -- true", "cannot be used with"),
        ("run a --ttl 2s --ttl 3s -- true", "cannot be given twice"),
    ] {
        expect(&run(&fixture, line), 64, text);
    }
}
