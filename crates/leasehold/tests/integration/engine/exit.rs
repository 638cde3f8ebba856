//! Leases across process exit and fork. Each test runs its scenario in a separate process.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::{flush_before_exit, release_before_exit};
use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{Clock, Event, Leasehold, LostReason, MemoryStore, Observer, Op};

use crate::support::ms;

const CHILD: &str = "LEASEHOLD_TEST_CHILD";

/// Runs this test again in a child process, where `scenario` is called, and returns the child's output.
fn in_child(test: &str, scenario: impl AsyncFnOnce()) -> String {
    if std::env::var_os(CHILD).is_some() {
        smol::block_on(scenario());
        // On Windows, only a return from `main` runs the exit handlers.
        if cfg!(windows) {
            release_before_exit();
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

/// Returns a store whose clock stands still, so that a cooldown keeps its whole length.
fn frozen_store() -> Arc<MemoryStore> {
    Arc::new(MemoryStore::with_clock(Clock::frozen()))
}

fn clients() -> (Leasehold, Leasehold) {
    let store = frozen_store();
    (Leasehold::builder().store(store.clone()), Leasehold::builder().store(store))
}

#[test]
fn exit_waits_for_dropped_and_held_leases() {
    let output = in_child("engine::exit::exit_waits_for_dropped_and_held_leases", async || {
        let alive = client(InjectedFault::Late(ms(100)));
        let dropped = client(InjectedFault::Late(ms(200)));
        std::mem::forget(alive.lock("held").acquire().await.unwrap());
        drop(alive.lock("one").acquire().await.unwrap());
        drop(dropped.lock("two").acquire().await.unwrap());
    });
    assert!(output.contains("released one") && output.contains("released two"), "{output}");
    assert!(output.contains("released held"), "{output}");
}

async fn is_held(client: &Leasehold, name: &str) -> bool {
    !client.inspect(name).await.unwrap().holders.is_empty()
}

/// Returns the seconds that are left of a lock's cooldown, rounded up, and its note.
async fn cooldown(client: &Leasehold, name: &str) -> Option<(u128, Option<String>)> {
    let cooldown = client.inspect(name).await.unwrap().closed?;
    Some((cooldown.left.as_millis().div_ceil(1000), cooldown.note.text().map(str::to_owned)))
}

#[test]
fn only_the_last_stage_of_an_exit_releases_a_held_lease() {
    in_child("engine::exit::only_the_last_stage_of_an_exit_releases_a_held_lease", async || {
        let (client, other) = clients();
        let lease = client.lock("lock").acquire().await.unwrap();
        let set = client.lock_all(["a", "b"]).acquire().await.unwrap();
        let term = client.election("term").campaign().await.unwrap();
        flush_before_exit();
        assert!(lease.check().is_ok() && is_held(&other, "lock").await);

        release_before_exit();
        assert_eq!(lease.check().unwrap_err().reason, LostReason::Released);
        assert!(set.check().is_err() && term.check().is_err());
        // The holder's own release must not open the lock.
        lease.release().await.unwrap_err();
        for name in ["lock", "a", "b", "term"] {
            assert!(!is_held(&other, name).await, "{name}");
            assert_eq!(cooldown(&other, name).await, Some((3, Some("its holder has exited".into()))));
        }
    });
}

#[test]
fn exit_keeps_a_longer_lock_delay_or_at_least() {
    in_child("engine::exit::exit_keeps_a_longer_lock_delay_or_at_least", async || {
        let (client, other) = clients();
        let _leases = [
            client.lock("delay").lock_delay(ms(60_000)).acquire().await.unwrap(),
            client.lock("short-delay").lock_delay(ms(1000)).acquire().await.unwrap(),
            client.lock("at-least").at_least(ms(600_000)).acquire().await.unwrap(),
        ];
        release_before_exit();
        assert_eq!(cooldown(&other, "delay").await.unwrap().0, 60);
        assert_eq!(cooldown(&other, "short-delay").await.unwrap().0, 3);
        let (left, note) = cooldown(&other, "at-least").await.unwrap();
        assert!((570..=600).contains(&left) && note.is_none(), "{left} {note:?}");
    });
}

#[test]
fn exit_leaves_leases_that_are_shared_or_outlive_the_process() {
    in_child("engine::exit::exit_leaves_leases_that_are_shared_or_outlive_the_process", async || {
        let store = frozen_store();
        let client = Leasehold::builder().store(store.clone());
        let resumer = Leasehold::builder().store(store.clone());
        let detached = Leasehold::builder().detached().store(store);
        let with_ticket = client.lock("ticket").acquire().await.unwrap();
        let resumed = resumer.resume(with_ticket.ticket().await.unwrap()).await.unwrap();
        let _handed_over = client.lock("handed-over").acquire().await.unwrap().hand_over().await.unwrap();
        client.lock("kept").acquire().await.unwrap().keep();
        let leases = [
            with_ticket,
            resumed,
            client.semaphore("permit", 2).acquire().await.unwrap(),
            client.rwlock("reader").read().acquire().await.unwrap(),
            client.lock("anchored").anchored().acquire().await.unwrap(),
            client.lock("short").ttl(ms(3000)).acquire().await.unwrap(),
            detached.lock("detached").acquire().await.unwrap(),
        ];
        release_before_exit();
        for name in leases.iter().map(|lease| lease.name().as_str()).chain(["handed-over", "kept"]) {
            assert!(is_held(&client, name).await, "{name}");
            assert_eq!(cooldown(&client, name).await, None, "{name}");
        }
    });
}

#[test]
fn exit_does_not_wait_out_a_silent_store() {
    let output = in_child("engine::exit::exit_does_not_wait_out_a_silent_store", async || {
        let client = client(InjectedFault::Silent);
        drop(client.lock("dropped").acquire().await.unwrap());
        std::mem::forget(client.lock("held").acquire().await.unwrap());
        println!("exiting");
    });
    assert!(output.contains("exiting") && !output.contains("released"), "{output}");
}

#[cfg(unix)]
#[test]
#[expect(unsafe_code, reason = "std has no fork")]
fn forked_child_sees_its_leases_as_lost() {
    use futures_util::FutureExt;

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
