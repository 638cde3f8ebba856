//! The minimum ACL permissions, and the errors when some are missing.

use std::time::Duration;

use leasehold_core::{
    ClaimKind, Code, Marker, MarkerKind, MarkerOutcome, Note, Record, RecordId, RecordKind, Release,
    ReleaseMode, Store,
};

use crate::faults::*;
use crate::support::setup::MIN_PERMISSIONS;

#[tokio::test]
async fn minimum_permissions_suffice() {
    let server = server!(without_login);
    let permissions = MIN_PERMISSIONS.strip_prefix("locks on >password ").unwrap();
    let _: () = command(&server, &["ACL", "SETUSER", "admin", "on", ">pw", "~*", "&*", "+@all"]);
    let admin =
        redis::Client::open(format!("unix://{}?user=admin&pass=pw", server.socket().display())).unwrap();
    let mut admin = admin.get_connection().unwrap();
    let mut allow = |permissions: &str| {
        let mut acl = redis::cmd("ACL");
        acl.arg("SETUSER").arg("default");
        for permission in permissions.split_whitespace() {
            acl.arg(permission);
        }
        acl.exec(&mut admin).unwrap();
    };
    allow("on nopass");
    allow(permissions);
    let one = store(&server, "");
    let two = store(&server, "");
    let holder = claim("rights");
    let waiter = claim("rights");
    let reader = shared("rights:read");
    let tokens = [granted(&one, &holder).await, granted(&one, &reader).await];
    waits(&two, &waiter).await;
    assert_renewed(&one, &holder, tokens[0]).await;
    assert_renewed(&one, &reader, tokens[1]).await;
    one.inspect(&holder.name).await.unwrap();
    assert_eq!(one.list("rights", None).await.unwrap(), [name("rights"), name("rights:read")]);
    let closed = ReleaseMode::Closed { lasting: Duration::from_millis(300), note: Note::NONE };
    assert_eq!(one.release(&holder.name, holder.id, closed).await.unwrap(), Release::Released);
    assert_eq!(end(&two, &waiter).await, Release::Withdrawn);
    let ledger = one.ledger().unwrap();
    let marker = Marker {
        kind: MarkerKind::Once,
        name: name("rights"),
        key: "today".to_owned(),
        by: "me".to_owned(),
        text: String::new(),
        lasting: LONG_TTL,
        age: Duration::ZERO,
    };
    assert_eq!(ledger.mark(&marker).await.unwrap(), MarkerOutcome::Made);
    assert_eq!(ledger.markers(MarkerKind::Once, &marker.name).await.unwrap().len(), 1);
    assert!(ledger.unmark(MarkerKind::Once, &marker.name, "today").await.unwrap());
    let name = marker.name.clone();
    let by = String::new();
    let text = String::new();
    let record = Record { kind: RecordKind::Run, name, by, text, age: Duration::ZERO };
    ledger.record(&record).await.unwrap();
    assert_eq!(ledger.records(None, RecordId(0), 10).await.unwrap().len(), 1);

    // Revoking a permission while the lease is held fails the renewal with an explanatory error.
    allow("-evalsha -eval");
    for error in [
        renew(&one, &reader, tokens[1]).await.unwrap_err(),
        two.claim(&non_blocking(claim("x")), ClaimKind::Ordinary).await.unwrap_err(),
    ] {
        assert_eq!((error.code(), error.is_retryable()), (Code::DENIED, false), "{error}");
        assert!(error.help().unwrap().contains("ACL"), "{error}");
    }
    allow("resetpass >other");
    let refused = store(&server, "");
    let error = refused.claim(&non_blocking(claim("x")), ClaimKind::Ordinary).await.unwrap_err();
    assert_eq!(error.code(), Code::DENIED, "{error}");
    assert!(error.help().unwrap().contains("password"), "{error}");
}

#[tokio::test]
async fn release_works_without_publish() {
    let server = server!();
    let _: () = command(&server, &["ACL", "SETUSER", "mute", "on", ">pw", "~*", "resetchannels", "+@all"]);
    let url = format!("redis://mute:pw@{}", server.running().address());
    let mute = RedisStore::open(&patient(&url).parse().unwrap()).unwrap();
    let other = store(&server, "");
    let fair = |text| Claim { queue_policy: QueuePolicy::Fifo, ..claim(text) };
    // Each pair takes another path through the release script.
    for (holder, waiter) in [(claim("a"), claim("a")), (claim("b"), fair("b")), (shared("c"), claim("c"))] {
        granted(&mute, &holder).await;
        waits(&other, &waiter).await;
        assert_eq!(end(&mute, &holder).await, Release::Released);
        granted(&other, &waiter).await;
    }
}

#[tokio::test]
async fn wrong_login_or_database_is_denied() {
    let server = server!(without_login, "--requirepass", "pw");
    for (login, database, cause) in
        [("", 0, "password"), ("", 3, "password"), (":wrong@", 0, "password"), (":pw@", 99, "no database")]
    {
        let url = format!("redis://{login}{}/{database}", server.running().address());
        let error = RedisStore::open(&patient(&url).parse().unwrap())
            .unwrap()
            .claim(&claim("x"), ClaimKind::Ordinary)
            .await
            .unwrap_err();
        assert_eq!(error.code(), Code::DENIED, "{error}");
        assert!(error.to_string().contains(cause), "{error}");
        assert!(!error.help().unwrap().contains("host and port"), "{error:?}");
    }
}
