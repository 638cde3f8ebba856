//! The library's idempotent calls, and what the command shows of them.

#[path = "../../../../../testing/compat/released/shop.rs"]
mod shop;

use leasehold::Code;
use leasehold::blocking::{Idempotent, Leasehold};

use self::shop::Shop;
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

#[test]
fn forget_takes_any_key_with_or_without_flags() {
    let env = Fixture::any_store();
    let client = Leasehold::connect(&env.url()).unwrap();
    let long = "x".repeat(600);
    for key in ["charge:1", "charge:q8Zx1A==", "Zoë\n", "a@sha256=b", "lh:pauses", &long] {
        let handle = client.idempotent(key);
        call(&handle, "first").unwrap();
        for flags in ["", "--once done", "--once-key done", "--raw-name", "--once done --raw-name"] {
            let output =
                env.run(&Vec::from_iter(["forget", key].into_iter().chain(flags.split_whitespace())));
            assert!(output.stdout.starts_with("forgot that"), "{key} {flags}: {output:?}");
            assert_eq!(call(&handle, flags).unwrap(), flags, "{key}");
        }
    }
}

#[test]
fn forget_prefers_a_name_to_the_key_that_looks_like_it() {
    let env = Fixture::any_store();
    let client = Leasehold::connect(&env.url()).unwrap();
    let handle = client.idempotent("a b");
    call(&handle, "first").unwrap();
    let run = ["run", "a b", "--raw-name", "--once", "done", "--", "echo", "ran"];
    for _ in 0..2 {
        assert_eq!(env.run(&run).stdout, "ran\n");
        assert_eq!(env.run(&["forget", "a b", "--raw-name", "--once", "done"]).exit_code(), 0);
    }
    assert_eq!(env.run(&["forget", "a b", "--once", "daily"]).exit_code(), 64);
    assert_eq!(call(&handle, "second").unwrap(), "first");

    // `status` names the key's lock, and `forget` takes that name too.
    let refused = env.run(&["status", "a b"]).stderr;
    let lock = refused.split_whitespace().find(|word| word.starts_with("a@sha256=")).unwrap();
    assert_eq!(env.status(lock)["once"]["done"], true);
    assert_eq!(env.run(&["forget", lock]).exit_code(), 0);
    assert_eq!(env.run(&["forget", "a b"]).exit_code(), 64);
    assert_eq!(call(&handle, "third").unwrap(), "third");
}

#[test]
fn a_second_forget_says_that_no_result_is_stored() {
    let env = Fixture::any_store();
    let client = Leasehold::connect(&env.url()).unwrap();
    for key in ["charge:1", "a b"] {
        call(&client.idempotent(key), "first").unwrap();
        assert_eq!(env.run(&["forget", key]).exit_code(), 0);
        let output = env.run(&["forget", key]);
        assert_eq!(output.exit_code(), 64, "{output:?}");
        assert!(output.stderr.contains("stored result") && !output.stderr.contains("job"), "{output:?}");
    }
}

#[test]
fn forget_without_a_period_suggests_the_newest_marker() {
    let env = Fixture::any_store();
    assert_eq!(env.run(&["run", "import", "--once-key", "order-17", "--", "true"]).exit_code(), 0);
    let output = env.run(&["forget", "import"]);
    assert_eq!(output.exit_code(), 64, "{output:?}");
    assert!(output.stderr.contains("leasehold forget import --once-key order-17"), "{output:?}");
}

#[test]
fn forget_lets_work_with_a_row_run_once_more_and_shows_no_name_of_its_own() {
    let env = Fixture::any_store();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = runtime.block_on(leasehold::Leasehold::connect(&env.url())).unwrap();
    let mut shop = Shop::open(":memory:").unwrap();
    // The store must then keep the record of the `forget` for decades.
    let charge = client.idempotent("charge:q8Zx1A==").remember_forever();
    let mut call = |receipt: u32| {
        let run = charge.run_in(&mut shop, async |_, _| Ok::<_, rusqlite::Error>(receipt));
        runtime.block_on(Box::pin(run)).unwrap().unwrap()
    };
    assert_eq!([1, 2].map(&mut call), [1, 1]);
    assert_eq!(env.run(&["forget", "charge:q8Zx1A=="]).exit_code(), 0);
    let again = env.run(&["forget", "charge:q8Zx1A=="]);
    assert!(again.stderr.contains("use the call's own forget with db"), "{again:?}");
    for line in ["list --all", "--json list --all", "jobs"] {
        let output = env.run(&Vec::from_iter(line.split(' ')));
        assert!(output.exit_code() == 0 && !output.stdout.contains("lh:"), "{output:?}");
    }
    assert_eq!([3, 4].map(&mut call), [3, 3]);
    runtime.block_on(client.close()).unwrap();
}
