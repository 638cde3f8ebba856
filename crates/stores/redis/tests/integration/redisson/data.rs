//! Application data beside the locks.

use leasehold_core::{ClaimKind, Doctor as _, Health};

use super::*;

/// Writes keys that are not Redisson's locks, and returns their names.
fn write_data(deployment: &Deployment) -> [&'static str; 8] {
    let owner = format!("{REDISSON_OWNER} 1");
    let extra = format!("{REDISSON_OWNER} 1 mode read");
    [
        ("SET", "string", "1", false),
        ("SET", "cached", "1", true),
        ("RPUSH", "list", "1", true),
        ("HSET", "session", "user 7", true),
        ("HSET", "no-ttl", &owner, false),
        ("HSET", "other-field", &extra, true),
        ("HSET", "other-value", &format!("{REDISSON_OWNER} text"), true),
        ("HSET", "short-uuid", "8743c9c0:1 1", true),
    ]
    .map(|(command, key, rest, expires)| {
        let () = deployment.on(command, key, rest);
        if expires {
            let () = deployment.on("EXPIRE", key, "600");
        }
        key
    })
}

#[tokio::test]
async fn only_redissons_hashes_count_as_locks() {
    for deployment in Deployment::both() {
        let store = deployment.store("redisson-fenced");
        write_data(&deployment);
        deployment.lock_as_redisson("theirs", 600_000);
        let cooling = claim("cooling");
        granted(&store, &claim("ours")).await;
        granted(&store, &cooling).await;
        cool_down(&store, &cooling, MINUTE).await;

        assert_eq!(store.list("", None).await.unwrap(), ["cooling", "ours", "theirs"].map(name));
        assert_eq!(store.list("th", None).await.unwrap(), [name("theirs")]);
        let holders = store.inspect(&name("theirs")).await.unwrap().holders;
        assert_eq!((holders.len(), holders[0].token, &*holders[0].owner.tag), (1, None, REDISSON_OWNER));
        let checks = store.checkup().await;
        let check = checks.iter().find(|check| check.name == "foreign_keys").unwrap();
        assert_eq!((check.health, &*check.says), (Health::Ok, "1 of 3 locks under * are Redisson's"));
    }
}

#[tokio::test]
async fn a_name_that_collides_with_data_fails_and_changes_nothing() {
    let Some(deployment) = Deployment::single() else { return };
    let store = deployment.store("redisson");
    for key in write_data(&deployment) {
        let state =
            || (deployment.on::<Vec<u8>>("DUMP", key, ""), deployment.on::<i64>("PEXPIRETIME", key, ""));
        let before = state();
        let claim = claim(key);
        for error in [
            store.claim(&claim, ClaimKind::Ordinary).await.unwrap_err(),
            store.inspect(&claim.name).await.unwrap_err(),
        ] {
            assert!(error.to_string().contains(&format!("the key {key} holds a")), "{error}");
            assert!(!error.is_retryable() && !error.outcome_unknown() && error.help().is_some(), "{error:?}");
        }
        let token = leasehold_core::Token::new(1).unwrap();
        assert_eq!(renewed(&store, &claim, token).await.unwrap(), Renewal::Lost);
        assert_eq!(end(&store, &claim).await, Release::NotHeld);
        assert!(store.end_cooldown(&claim.name, &claim.owner).await.is_err());
        assert_eq!(state(), before, "{key}");
    }
}

#[tokio::test]
async fn listing_checks_only_hashes_under_the_prefix() {
    let Some(deployment) = Deployment::single() else { return };
    let store = deployment.store("redisson&prefix=app:");
    let strings: Vec<String> = (0..3000).map(|at| format!("app:{at} 1")).collect();
    let () = deployment.send("", &format!("MSET {}", strings.join(" ")));
    deployment.lock_as_redisson("app:inside", 600_000);
    deployment.lock_as_redisson("outside", 600_000);
    assert_eq!(store.list("", None).await.unwrap(), [name("inside")]);
    let stats: String = deployment.send("", "INFO commandstats");
    assert!(stats.contains("cmdstat_pttl:calls=1,"), "{stats}");
}
