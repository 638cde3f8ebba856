//! Servers that have disabled `ROLE`, `INFO` or `HELLO`, as hosted services do.

use leasehold_core::{ClaimKind, Code, Doctor, Health, Store};

use crate::faults::*;

fn without(commands: &[&str]) -> Option<Server> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let options: Vec<&str> = commands.iter().flat_map(|name| ["--rename-command", name, "\"\""]).collect();
    Some(Server::start(&options).unwrap())
}

#[tokio::test]
async fn locks_work_and_doctor_says_what_it_cannot_check() {
    for (disabled, role, caveat) in [
        (&["ROLE"][..], "primary", "without ROLE"),
        (&["INFO"], "primary", "without INFO,"),
        (&["ROLE", "INFO", "HELLO", "CONFIG"], "role unknown", "without INFO and ROLE"),
    ] {
        let Some(server) = without(disabled) else { return };
        let store = store(&server, "?timeout=30s");
        let holder = claim("job");
        let token = granted(&store, &holder).await;
        assert_renewed(&store, &holder, token).await;
        assert_eq!(end(&store, &holder).await, Release::Released);
        let greeting = store.describe().await.unwrap();
        assert!(greeting.contains(role), "{greeting}");
        let checks = store.checkup().await;
        let check = |name| checks.iter().find(|check| check.name == name).unwrap();
        assert!(checks.iter().all(|check| check.health != Health::Failed), "{checks:?}");
        assert!(check("rights").says.contains(caveat), "{checks:?}");
        assert_eq!(check("failover").health == Health::Unknown, disabled.contains(&"INFO"), "{checks:?}");
    }
}

#[tokio::test]
async fn replica_grants_nothing() {
    for (disabled, read_only, message) in [
        (&["ROLE"][..], "no", "is a replica of 127.0.0.1:"),
        (&["ROLE", "INFO"], "no", "is a replica"),
        (&["ROLE", "INFO", "HELLO"], "yes", "is a replica"),
    ] {
        let (Some(master), Some(server)) = (without(&[]), without(disabled)) else { return };
        let _: () = command(&server, &["CONFIG", "SET", "replica-read-only", read_only]);
        // The master refuses to sync, so the replica never answers that it is loading.
        let _: () = command(&master, &["CONFIG", "SET", "requirepass", "pw"]);
        let port = master.running().address().port().to_string();
        let _: () = command(&server, &["REPLICAOF", "127.0.0.1", &port]);
        let error =
            store(&server, "?timeout=30s").claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
        assert!(error.to_string().contains(message), "{disabled:?}: {error}");
        assert_eq!(command::<i64>(&server, &["DBSIZE"]), 0);
    }
}

#[tokio::test]
async fn restart_delay_is_never_skipped() {
    let Some(server) = without(&["INFO"]) else { return };
    let error = store(&server, "?timeout=30s&restart_delay=1s")
        .claim(&claim("job"), ClaimKind::Ordinary)
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::DENIED, "{error}");
    assert!(error.help().unwrap().contains("INFO"), "{error:?}");
}
