//! The roles that child processes can run.

use std::time::Duration;

use leasehold_core::{Claim, Clock, LockDelay, LockMode, QueuePolicy, Release, ReleaseMode, Store};

use crate::support::{acquire, claim, connection, listen, open, part, say};

#[tokio::test]
#[ignore = "the child process of the other tests"]
async fn run_role() {
    let Some((part, words)) = part() else { return };
    let path = words[0].as_ref();
    match part.as_str() {
        // Holds one lock until the parent sends a line.
        "hold" => {
            let (store, mine) = (open(path), claim("a", QueuePolicy::Any));
            let grant = acquire(&store, &mine).await;
            say(&grant.token.to_string());
            listen();
            assert_eq!(
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap(),
                Release::Released
            );
            say("released");
        }
        // Holds a read lock until the parent sends a line, and exits after a second line.
        "read" => {
            let (store, mine) =
                (open(path), Claim { share: LockMode::SHARED, ..claim("a", QueuePolicy::Any) });
            acquire(&store, &mine).await;
            say("reading");
            listen();
            store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            // Stay alive, because exiting would also wake waiters.
            listen();
        }
        // Holds a read lock with a pending upgrade until the parent sends a line.
        "wish" => {
            let store = open(path);
            let mine = Claim { share: LockMode::UPGRADEABLE, ..claim("a", QueuePolicy::Any) };
            acquire(&store, &mine).await;
            let wish = Claim { share: LockMode::EXCLUSIVE, reshape: 1, ..mine.clone() };
            store.claim(&wish).await.unwrap();
            say("wanting");
            listen();
            store.claim(&Claim { reshape: 2, ..mine }).await.unwrap();
            listen();
        }
        // Holds a lease with the given lock delay and minimum hold time, in milliseconds.
        "leaves" => {
            let [delay, at_least] = [1, 2].map(|at| Duration::from_millis(words[at].parse().unwrap()));
            let aftermath = LockDelay { delay, at_least };
            let (store, mine) = (open(path), Claim { aftermath, ..claim("a", QueuePolicy::Any) });
            acquire(&store, &mine).await;
            say("held");
            listen();
        }
        // Atomically claims several locks and releases them, in a loop.
        "all" => {
            let store = open(path);
            say("working");
            loop {
                let claims: Vec<Claim> =
                    words[1].split(' ').map(|text| claim(text, QueuePolicy::Now)).collect();
                store.claim_all(&claims).await.unwrap();
                for claim in &claims {
                    store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
                }
            }
        }
        // Acquires a detached lease and exits.
        "detach" => {
            let (store, mine) = (open(path).detached(), claim("a", QueuePolicy::Any));
            acquire(&store, &mine).await;
            say(&format!("{:x}", u128::from_be_bytes(mine.id.to_bytes())));
        }
        // Acquires and releases repeatedly, and reports the time of each release.
        "ping" => {
            let store = open(path);
            loop {
                let mine = claim("a", QueuePolicy::Fifo);
                acquire(&store, &mine).await;
                say("held");
                if listen().is_empty() {
                    return;
                }
                let now = Clock::system().now().as_nanos();
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
                say(&now.to_string());
            }
        }
        // Claims and releases in a loop.
        "work" => {
            let store = open(path);
            say("working");
            loop {
                let mine = claim("a", QueuePolicy::Any);
                acquire(&store, &mine).await;
                store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            }
        }
        // Opens the file concurrently with many other processes, and acquires a lock once.
        "race" => {
            say("ready");
            listen();
            let (store, mine) = (open(path), claim("a", QueuePolicy::Any));
            let grant = acquire(&store, &mine).await;
            store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
            store.close().await.unwrap();
            say(&format!("{} {}", store.created(), grant.token));
            listen();
        }
        // Another program that keeps a transaction open.
        "hog" => {
            let hog = connection(path);
            hog.execute_batch("BEGIN IMMEDIATE").unwrap();
            say("writing");
            listen();
            std::thread::sleep(Duration::from_secs(3));
            hog.execute_batch("COMMIT").unwrap();
            let again = listen();
            say("ended");
            assert_eq!(again, "for ever");
            hog.execute_batch("BEGIN IMMEDIATE").unwrap();
            say("writing");
            listen();
        }
        // Another program that modifies the file.
        "sql" => {
            connection(path).execute_batch(&words[1].replace('\t', "\n")).unwrap();
            say("done");
        }
        other => panic!("no part {other}"),
    }
    // Exit directly: if the parent is gone, the test harness would fail to print its result.
    std::process::exit(0);
}
