//! The former names of subcommands, flags and faults are still accepted.
#![cfg_attr(xtask, tier(default))]

use std::process::Command;

use leasehold_harness::chaos::runner::Fault;
use leasehold_harness::programs;

#[test]
fn subcommands_and_flags() {
    let lines = [
        "beat",
        "doer",
        "fight",
        "foreign",
        "foreign-release",
        "handover",
        "inside",
        "puppet",
        "resident",
        "teller",
        "bank --tellers 2",
        "faults --demanding",
    ];
    for line in lines {
        let mut command = Command::new(programs::harness().unwrap());
        let output = command.args(line.split(' ')).arg("--help").output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
}

#[test]
fn faults() {
    assert_eq!(Fault::named("forgotten").unwrap().name, "data_lost");
    assert_eq!(Fault::named("etcd_replies_eaten").unwrap().name, "etcd_replies_dropped");
}
