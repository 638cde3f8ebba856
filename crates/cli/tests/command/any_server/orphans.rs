//! On a server store, killing `run` and its guard together also kills the command's process group. For a
//! process that left the group, the only guarantees are the TTL and a higher token for the next holder.

use crate::any_store::guard::{guard_of, living};
use crate::any_store::kill_points::{Cleared, inhabitants};
use crate::any_store::lease_socket::{body, send};
use crate::test_env::{Place, Running, code, signal, stdout, until};

#[test]
fn check_08_with_run_and_guard_killed_nobody_enters_before_the_ttl_and_then_under_a_higher_token() {
    let Some(place) = Place::any_server() else { return };
    let _cleared = Cleared(&place);
    let script = "echo $LEASE_SOCK > sock; setsid sh -c 'echo $$ > pid; exec sleep 600' & wait";
    let running = place.start(&["--ttl", "3s"], script);
    until("it is there", || place.read("pid").ends_with('\n'));
    let escaped: u32 = place.read("pid").trim().parse().unwrap();
    let guard = guard_of(&running).expect("it has a guard");
    let words = ["run", "demo", "-w30s", "--", "sh", "-c", "date +%s%3N; echo $LEASE_TOKEN"];
    let waiter = Running::of(place.leasehold(words));
    until("it stands in line", || place.status("demo")["waiters"].as_array().unwrap().len() == 1);
    // This gives a lower bound on the expiry: the lease may be renewed once more.
    let asked = jiff::Timestamp::now().as_millisecond();
    let told = body(&send(place.read("sock").trim_end().as_ref(), b"GET /lease HTTP/1.1\r\n\r\n"));
    let known = asked + told["left_ms"].as_i64().unwrap();
    // Stop `run` first, so that neither process can react to the other's death.
    signal(running.pid(), "STOP");
    signal(guard, "KILL");
    signal(running.pid(), "KILL");
    let token = place.status("demo")["token"].as_u64().unwrap();
    // On stores where only the holder knows the remaining time, `status` always reports the full TTL.
    let ends =
        if place.traits.reports_remaining { place.ends("demo").unwrap().as_millisecond() } else { known };
    let output = waiter.output();
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let (entered, next) = text.trim().split_once('\n').unwrap();
    let entered: i64 = entered.parse().unwrap();
    // Allow for rounding: timestamps are in whole milliseconds, and the remaining time has the store's
    // resolution.
    let grain = i64::try_from(place.traits.resolution.as_millis()).unwrap();
    assert!(entered + 2 + grain >= ends, "in at {entered}, the lease ended at {ends}");
    assert!(next.parse::<u64>().unwrap() > token, "{next} after {token}");
    assert_eq!(living(&[escaped]), [escaped], "nobody is left who could have stopped it");
    assert!(inhabitants(&place).contains(&escaped));
}
