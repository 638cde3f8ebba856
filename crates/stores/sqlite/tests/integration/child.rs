//! The roles that child processes can run.

use std::time::Duration;

use leasehold_core::{
    Claim, ClaimKind, Clock, LockDelay, LockMode, QueuePolicy, Release, ReleaseMode, Store,
};

use crate::support::{acquire, claim, connection, open, recv_from_parent, role, send_to_parent};

#[tokio::test]
#[ignore = "the child process of the other tests: cargo test -p leasehold-sqlite --test integration"]
async fn run_role() {
    let Some((role, args)) = role() else { return };
    let path = args[0].as_ref();
    match role.as_str() {
        // Holds one lock until the parent sends a line.
        "hold" => {
            let store = open(path);
            let mine = claim("a", QueuePolicy::Any);
            let grant = acquire(&store, &mine).await;
            send_to_parent(&grant.token.to_string());
            recv_from_parent();
            assert_eq!(
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap(),
                Release::Released
            );
            send_to_parent("released");
        }
        // Holds a read lock until the parent sends a line, and exits after a second line.
        "read" => {
            let store = open(path);
            let mine = Claim { lock_mode: LockMode::SHARED, ..claim("a", QueuePolicy::Any) };
            acquire(&store, &mine).await;
            send_to_parent("reading");
            recv_from_parent();
            store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            // Stay alive, because exiting would also wake waiters.
            recv_from_parent();
        }
        // Holds a read lock with a pending upgrade until the parent sends a line.
        "upgrade" => {
            let store = open(path);
            let mine = Claim { lock_mode: LockMode::UPGRADEABLE, ..claim("a", QueuePolicy::Any) };
            acquire(&store, &mine).await;
            let upgrade = Claim { lock_mode: LockMode::EXCLUSIVE, mode_sequence: 1, ..mine.clone() };
            store.claim(&upgrade, ClaimKind::Ordinary).await.unwrap();
            send_to_parent("upgrading");
            recv_from_parent();
            store.claim(&Claim { mode_sequence: 2, ..mine }, ClaimKind::Ordinary).await.unwrap();
            recv_from_parent();
        }
        // Holds a lease with the given lock delay and minimum hold time, in milliseconds.
        "lock-delay" => {
            let delay = Duration::from_millis(args[1].parse().unwrap());
            let at_least = Duration::from_millis(args[2].parse().unwrap());
            let lock_delay = LockDelay { delay, at_least };
            let store = open(path);
            let mine = Claim { lock_delay, ..claim("a", QueuePolicy::Any) };
            acquire(&store, &mine).await;
            send_to_parent("held");
            recv_from_parent();
        }
        // Atomically claims several locks and releases them, in a loop.
        "all" => {
            let store = open(path);
            send_to_parent("working");
            loop {
                let claims: Vec<Claim> =
                    args[1].split(' ').map(|text| claim(text, QueuePolicy::Now)).collect();
                store.claim_all(&claims).await.unwrap();
                for claim in &claims {
                    store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
                }
            }
        }
        // Acquires a detached lease and exits.
        "detach" => {
            let store = open(path).detached();
            let mine = claim("a", QueuePolicy::Any);
            acquire(&store, &mine).await;
            send_to_parent(&format!("{:x}", u128::from_be_bytes(mine.id.to_bytes())));
        }
        // Acquires and releases repeatedly, and reports the time of each release.
        "ping" => {
            let store = open(path);
            loop {
                let mine = claim("a", QueuePolicy::Fifo);
                acquire(&store, &mine).await;
                send_to_parent("held");
                if recv_from_parent().is_empty() {
                    return;
                }
                let now = Clock::system().now().as_nanos();
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
                send_to_parent(&now.to_string());
            }
        }
        // Claims and releases in a loop.
        "work" => {
            let store = open(path);
            send_to_parent("working");
            loop {
                let mine = claim("a", QueuePolicy::Any);
                acquire(&store, &mine).await;
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            }
        }
        // Opens the file concurrently with many other processes, and acquires a lock once.
        "race" => {
            send_to_parent("ready");
            recv_from_parent();
            let store = open(path);
            let mine = claim("a", QueuePolicy::Any);
            let grant = acquire(&store, &mine).await;
            store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            store.close().await.unwrap();
            send_to_parent(&format!("{} {}", store.created(), grant.token));
            recv_from_parent();
        }
        // Holds a lock, passes its liveness handle to a child that waits for the end of the input, and exits.
        "bequeath" => {
            let store = open(path);
            acquire(&store, &claim("a", QueuePolicy::Any)).await;
            let mut heir = std::process::Command::new(std::env::current_exe().unwrap());
            heir.args(std::env::args().skip(1)).env("LEASEHOLD_TEST_PART", "idle\n-");
            drop(heir.stderr(store.liveness_handle().await.unwrap().unwrap()).spawn().unwrap());
        }
        "idle" => drop(recv_from_parent()),
        // Forks with the store open. Both processes then wait for the end of their input.
        #[cfg(unix)]
        "fork" => {
            let _store = open(path);
            #[expect(unsafe_code, reason = "std has no fork")]
            // SAFETY: the child only writes, reads and exits, which is safe after a fork.
            unsafe {
                if libc::fork() == 0 {
                    let _ = rustix::io::write(std::os::fd::BorrowedFd::borrow_raw(1), b"\n> forked\n");
                    libc::read(0, [0_u8].as_mut_ptr().cast(), 1);
                    libc::_exit(0);
                }
            }
            recv_from_parent();
        }
        // Another program that keeps a transaction open.
        "hog" => {
            let hog = connection(path);
            hog.execute_batch("BEGIN IMMEDIATE").unwrap();
            send_to_parent("writing");
            recv_from_parent();
            std::thread::sleep(Duration::from_secs(2));
            hog.execute_batch("COMMIT").unwrap();
            let again = recv_from_parent();
            send_to_parent("ended");
            assert_eq!(again, "for ever");
            hog.execute_batch("BEGIN IMMEDIATE").unwrap();
            send_to_parent("writing");
            recv_from_parent();
        }
        // Another program that modifies the file.
        "sql" => {
            connection(path).execute_batch(&args[1].replace('\t', "\n")).unwrap();
            send_to_parent("done");
        }
        other => panic!("unknown role {other}"),
    }
    // Exit directly: if the parent is gone, the test harness would fail to print its result.
    std::process::exit(0);
}
