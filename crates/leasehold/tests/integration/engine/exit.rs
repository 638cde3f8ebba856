//! Leases across process exit and fork. Each test runs its scenario in a separate process.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{Event, Leasehold, MemoryStore, Observer, Op};

use crate::support::ms;

const CHILD: &str = "LEASEHOLD_TEST_CHILD";

/// Runs this test again in a child process, where `scenario` is called, and returns the child's output.
fn in_child(test: &str, scenario: impl AsyncFnOnce()) -> String {
    if std::env::var_os(CHILD).is_some() {
        smol::block_on(scenario());
        // On Windows, only a return from `main` runs the exit handlers.
        if cfg!(windows) {
            leasehold::bindings::flush_before_exit();
        }
        std::process::exit(0);
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", test, "--nocapture"]).env(CHILD, "1").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[derive(Debug)]
struct PrintReleases;

impl Observer for PrintReleases {
    fn on(&self, event: &Event) {
        if let Event::Released { name, .. } = event {
            println!("released {name}");
        }
    }
}

fn client(release: InjectedFault) -> Leasehold {
    let wire = FaultStore::around(Arc::new(MemoryStore::new()));
    wire.always(Op::Release, release);
    Leasehold::builder()
        .timeout(Duration::from_secs(3600))
        .observer(Arc::new(PrintReleases))
        .store(Arc::new(wire))
}

#[test]
fn exit_waits_for_dropped_leases_and_leaves_held_ones() {
    let output = in_child("engine::exit::exit_waits_for_dropped_leases_and_leaves_held_ones", async || {
        let alive = client(InjectedFault::Late(ms(100)));
        let dropped = client(InjectedFault::Late(ms(200)));
        std::mem::forget(alive.lock("held").acquire().await.unwrap());
        drop(alive.lock("one").acquire().await.unwrap());
        drop(dropped.lock("two").acquire().await.unwrap());
    });
    assert!(output.contains("released one") && output.contains("released two"), "{output}");
    assert!(!output.contains("released held"), "{output}");
}

#[test]
fn exit_does_not_wait_out_a_silent_store() {
    let output = in_child("engine::exit::exit_does_not_wait_out_a_silent_store", async || {
        drop(client(InjectedFault::Silent).lock("x").acquire().await.unwrap());
        println!("exiting");
    });
    assert!(output.contains("exiting") && !output.contains("released"), "{output}");
}

#[cfg(unix)]
#[test]
#[expect(unsafe_code, reason = "std has no fork")]
fn forked_child_sees_its_leases_as_lost() {
    use futures_util::FutureExt;
    use leasehold::LostReason;

    let output = in_child("engine::exit::forked_child_sees_its_leases_as_lost", async || {
        let client = Leasehold::memory();
        let lease = client.lock("lease").acquire().await.unwrap();
        let set = client.lock_all(["a", "b"]).acquire().await.unwrap();
        let term = client.election("term").campaign().await.unwrap();
        let mut leader = client.election("term").watch();
        let parents = [lease.cancelled(), set.cancelled(), term.cancelled()];
        // SAFETY: the child takes no lock that another thread may hold, except the allocator's, which fork resets.
        let pid = unsafe { libc::fork() };
        if pid == 0 {
            for lost in [lease.lost().now_or_never(), set.lost().now_or_never(), term.ends().now_or_never()] {
                assert_eq!(lost.unwrap().reason, LostReason::Forked);
            }
            lease.endangered().now_or_never().unwrap();
            leader.changed().now_or_never().unwrap().unwrap_err();
            for token in [lease.cancelled(), set.cancelled(), term.cancelled()] {
                assert!(token.is_cancelled());
            }
            println!("the child saw the loss");
            std::process::exit(0);
        }
        let pid = rustix::process::Pid::from_raw(pid);
        rustix::process::waitpid(pid, rustix::process::WaitOptions::empty()).unwrap();
        assert!(lease.check().is_ok() && !parents.iter().any(|token| token.is_cancelled()));
    });
    assert!(output.contains("the child saw the loss"), "{output}");
}
