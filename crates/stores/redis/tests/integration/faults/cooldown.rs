//! Ending a cooldown early.

use leasehold_conformance::direct::TIMEOUT;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, Note, ReleaseMode, State, Store};

use crate::faults::*;

#[tokio::test]
async fn ends_only_the_owners_cooldown_and_wakes_the_waiter() {
    let server = server!();
    let one = store(&server, "");
    // The waiter's clock is frozen, so no timer ends its wait.
    let two =
        RedisStore::open_with(&patient(&server.url()).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
            .unwrap();
    let holder = claim("job");
    let waiter = claim("job");
    granted(&one, &holder).await;
    assert!(!one.end_cooldown(&holder.name, &holder.owner).await.unwrap());
    let cooldown =
        ReleaseMode::Closed { lasting: Duration::from_secs(36_000), note: Note::parse("a/b|c").unwrap() };
    one.release(&holder.name, holder.id, cooldown).await.unwrap();
    let by = one.inspect(&holder.name).await.unwrap().closed.unwrap().by;

    assert!(!one.end_cooldown(&holder.name, &Owner { pid: by.pid + 1, ..by.clone() }).await.unwrap());
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Closed(_)), "{status:?}");

    assert!(one.end_cooldown(&holder.name, &Owner { program: "other".to_owned(), ..by }).await.unwrap());
    assert_eq!(command::<i64>(&server, &["EXISTS", "lock:job"]), 0);
    tokio::time::timeout(TIMEOUT, two.changed(&waiter.name, &status.cursor)).await.unwrap().unwrap();
    granted(&two, &waiter).await;
}
