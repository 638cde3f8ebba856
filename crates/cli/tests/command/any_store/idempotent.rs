//! The library's idempotent calls, and what the command shows of them.

use leasehold::Code;
use leasehold::blocking::{Idempotent, Leasehold};

use crate::fixture::Fixture;

fn call(handle: &Idempotent, value: &str) -> leasehold::Result<String> {
    handle.run(|_| Ok::<_, ()>(value.to_owned())).map(Result::unwrap)
}

#[test]
#[cfg_attr(xtask, core, with(redlock))]
fn every_caller_gets_the_result_and_no_command_shows_it() {
    let env = Fixture::any_store();
    let first = Leasehold::connect(&env.url()).unwrap();
    let second = Leasehold::connect(&env.url()).unwrap();
    let long = "é/".repeat(5000);
    let keys = ["charge:1", "Charge:1", "charge:1 ", "../{a}\n\0%*", &long];
    for (index, key) in keys.into_iter().enumerate() {
        let value = format!("receipt {index} \u{1F9FE}\0");
        assert_eq!(call(&first.idempotent(key).fingerprint("10"), &value).unwrap(), value);
        assert_eq!(call(&second.idempotent(key), "again").unwrap(), value);
    }
    let reused = call(&second.idempotent("charge:1").fingerprint("11"), "again");
    assert_eq!(reused.unwrap_err().code(), Code::FINGERPRINT);

    // The quotes count towards the limit.
    let largest = "x".repeat((64 << 10) - 2);
    call(&first.idempotent("largest"), &largest).unwrap();
    assert!(call(&second.idempotent("largest"), "again").unwrap() == largest);
    // Each layer of a store's encoding may double a backslash. Such a result may be refused, but its key is done.
    let escapes = "\\".repeat((32 << 10) - 1);
    call(&first.idempotent("escapes").fingerprint("10"), &escapes).unwrap();
    let replay = call(&second.idempotent("escapes"), "again");
    assert!(replay.map_or_else(|error| error.code() == Code::NO_RESULT, |value| value == escapes));
    let reused = call(&second.idempotent("escapes").fingerprint("11"), "again");
    assert_eq!(reused.unwrap_err().code(), Code::FINGERPRINT);

    for line in [
        "status charge:1",
        "--json status charge:1",
        "--json history charge:1",
        "--json list --all",
        "-vv run charge:1 --once done -- echo receipt",
        "--json forget charge:1 --once done",
    ] {
        let output = env.run(&Vec::from_iter(line.split(' ')));
        // `status` exits with 1 for a free lock.
        assert_eq!(output.exit_code(), i32::from(line.contains("status")), "{output:?}");
        assert!(!output.stdout.contains("receipt") && !output.stderr.contains("receipt 0"), "{output:?}");
    }
    assert_eq!(call(&second.idempotent("charge:1"), "again").unwrap(), "again");
}
