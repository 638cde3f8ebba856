//! A server at `maxmemory` renews and releases existing leases but grants no new ones.

use leasehold_core::{Claim, ClaimKind, Code, LockMode, Note, Release, Renew, Renewal, Store, Tenure};

use crate::faults::*;

#[tokio::test]
async fn renews_and_releases_but_does_not_grant() {
    let server = server!("--maxmemory-policy", "noeviction");
    let store = store(&server, "");
    let plain = claim("plain");
    let reader = shared("reader");
    let upgradeable = Claim { lock_mode: LockMode::UPGRADEABLE, ..claim("reader") };
    let mut tokens = Vec::new();
    for claim in [&plain, &reader, &upgradeable] {
        tokens.push((claim, granted(&store, claim).await));
    }
    let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "1"]);
    for new in [non_blocking(claim("new")), claim("plain"), shared("reader")] {
        let error = store.claim(&new, ClaimKind::Ordinary).await.unwrap_err();
        assert_eq!((error.code(), error.outcome_unknown()), (Code::FULL, false), "{error}");
    }
    for (claim, token) in &tokens {
        let kept = renew(&store, claim, *token).await;
        assert!(matches!(kept, Ok(Renewal::Kept { .. })), "a full server must still renew: {kept:?}");
        // Renewal after a local handoff succeeds even though the new holder cannot be recorded.
        let mut next = Renew::first(claim, *token);
        next.tenure = Tenure { count: 2, token: token.after(1).unwrap(), note: Note::parse("next").unwrap() };
        assert!(matches!(store.renew(&[next]).await.pop().unwrap().unwrap(), Renewal::Kept { .. }));
    }
    for (claim, _) in &tokens {
        assert_eq!(end(&store, claim).await, Release::Released);
        assert_eq!(end(&store, claim).await, Release::NotHeld);
    }
    let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "0"]);
    granted(&store, &non_blocking(claim("plain"))).await;
    granted(&store, &non_blocking(claim("reader"))).await;
}

#[tokio::test]
async fn renewal_extends_a_shared_lease() {
    let server = match Server::with_clock(&["--maxmemory-policy", "noeviction"]) {
        Ok(server) => server,
        Err(reason) => return leasehold_testbed::servers::skip(reason),
    };
    let store = store(&server, "");
    let reader = shared("full");
    let token = granted(&store, &reader).await;
    let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "1"]);
    // Two TTLs pass.
    for step in 1..=6 {
        server.step(step * 10);
        assert_renewed(&store, &reader, token).await;
    }
    let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "0"]);
    waits(&store, &non_blocking(claim("full"))).await;
    assert_eq!(end(&store, &reader).await, Release::Released);
}
