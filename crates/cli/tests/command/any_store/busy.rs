//! Check 5 and `--wait`: what happens when the lock is already held.

use std::time::Duration;

use crate::test_env::{MAX_DELAY, Running, TestEnv, code, stderr, stdout, timed, wait_until};

#[test]
fn check_05_skips_silently_without_a_terminal() {
    let env = TestEnv::new();
    let _holder = env.start(&[], "sleep 60");
    let output = env.leasehold(["run", "demo", "--", "touch", "ran"]).output().unwrap();
    assert_eq!(code(output.status), 0);
    assert!(output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
    assert!(!env.path("ran").exists());

    let args = ["run", "demo", "-v", "--", "touch", "ran"];
    let output = env.leasehold(args).output().unwrap();
    assert_eq!(code(output.status), 0);
    assert!(stderr(&output).contains("skipped, demo is held by"), "{output:?}");
}

#[test]
fn check_05_busy_fail_names_the_holder() {
    let env = TestEnv::new();
    let holder = env.start(&["--note", "job #5512"], "sleep 60");
    let args = ["run", "demo", "--busy", "fail", "--", "touch", "ran"];
    let output = env.leasehold(args).output().unwrap();
    assert_eq!(code(output.status), 75);
    let text = stderr(&output);
    assert!(text.starts_with("error[LH0011]: demo is held by "), "{text}");
    for part in
        [&format!("pid {}", holder.pid()), "job #5512", "leasehold status demo", "--wait 10m -- touch ran"]
    {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    let output = env.leasehold(["run", "demo", "--busy", "fail", "-qq", "--", "true"]).output().unwrap();
    assert_eq!((code(output.status), output.stderr.len()), (75, 0));
    let output = env.leasehold(["run", "demo", "--busy", "fail", "--json", "--", "true"]).output().unwrap();
    let error: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(error["error"]["code"], "LH0011");
    assert_eq!(error["error"]["kind"], "busy");
    assert_eq!(error["error"]["retryable"], true);
    assert!(!env.path("ran").exists());
}

#[test]
fn wait_ends_on_release_or_timeout() {
    let env = TestEnv::new();
    let holder = env.start(&[], "while [ ! -e done ]; do sleep 0.05; done");
    let (output, took) =
        timed(|| env.leasehold(["run", "demo", "--wait", "300ms", "--", "true"]).output().unwrap());
    assert_eq!(code(output.status), 75, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0012]: still busy after 300ms: demo\n"), "{output:?}");
    assert!(took >= Duration::from_millis(300), "{took:?}");
    let output = env.leasehold(["run", "demo", "--wait", "0", "--", "true"]).output().unwrap();
    assert_eq!(code(output.status), 75, "--wait 0 is a single attempt: {output:?}");

    let fair = env.capabilities.has_queue.then_some("--fair");
    let args = ["run", "demo", "--wait", "forever"].into_iter().chain(fair).chain(["--", "echo", "my turn"]);
    let waiter = Running::spawn(env.leasehold(args));
    wait_until("the waiter is queued", || env.waiters("demo") == 1);
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    let output = waiter.output();
    assert_eq!((code(output.status), stdout(&output).as_str()), (0, "my turn\n"), "{output:?}");
}

#[test]
fn check_16_waiters_are_served_in_order_despite_a_killed_one() {
    let env = TestEnv::new();
    let holder = env.start(&["--ttl", "60s"], "while [ ! -e done ]; do sleep 0.05; done");
    let mut waiters: Vec<Running> = (0..20)
        .map(|number| {
            let script = format!("echo {number} $(date +%s%3N) >> order");
            let flags = ["run", "demo", "--ttl", "60s", "-w60s", "--fair", "--", "sh", "-c", &script];
            let waiter = Running::spawn(env.leasehold(flags));
            wait_until("the waiter is queued", || env.waiters("demo") == number + 1);
            waiter
        })
        .collect();
    let killed = waiters.remove(7);
    killed.signal("KILL");
    drop(killed.output());
    env.write("done", "");
    drop(holder.output());
    for waiter in waiters {
        assert_eq!(code(waiter.output().status), 0);
    }
    let order = env.read("order");
    let served: Vec<(usize, i64)> = order
        .lines()
        .map(|line| line.split_once(' ').unwrap())
        .map(|(number, at)| (number.parse().unwrap(), at.parse().unwrap()))
        .collect();
    let expected: Vec<usize> = (0..20).filter(|number| *number != 7).collect();
    assert_eq!(served.iter().map(|(number, _)| *number).collect::<Vec<_>>(), expected);
    let delay = served[7].1 - served[6].1;
    assert!(
        delay < i64::try_from(MAX_DELAY.as_millis()).unwrap(),
        "the killed waiter delayed the next by {delay} ms"
    );
}

#[test]
fn runs_are_mutually_exclusive() {
    // `mkdir` fails if another command is in the critical section.
    let script = "mkdir inside || exit 99; sleep 0.02; rmdir inside";
    let env = TestEnv::new();
    let all: Vec<Running> = (0..12)
        .map(|_| Running::spawn(env.leasehold(["run", "demo", "-w30s", "--", "sh", "-c", script])))
        .collect();
    let outputs: Vec<_> = all.into_iter().map(Running::output).collect();
    assert!(outputs.iter().all(|output| code(output.status) == 0), "{outputs:?}");
}
