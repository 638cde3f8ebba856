//! Clients that keep no backups share the server. The drop-in's layout keeps none, like 0.1.6.

use super::*;

fn without_backups(server: &Server) -> RedisStore {
    let separator = if server.url().contains('?') { '&' } else { '?' };
    store(server, &format!("{separator}layout=redis-py"))
}

#[tokio::test]
async fn its_waiter_does_not_shorten_a_long_lease() {
    let server = volatile_server!();
    let reader = Claim { ttl: Duration::from_secs(600), ..shared("job") };
    let store = store(&server, "");
    let token = granted(&store, &reader).await;
    let old = without_backups(&server);
    waits(&old, &claim("job")).await;
    server.step(300);
    assert_busy(&old, "job").await;
    assert_renewed(&store, &reader, token).await;
}

#[tokio::test]
async fn a_lease_that_it_has_released_is_not_restored() {
    let server = volatile_server!();
    let store = store(&server, "");
    for held in [claim("plain"), claim("a{b}"), shared("shared")] {
        let token = granted(&store, &held).await;
        assert_eq!(end(&without_backups(&server), &held).await, Release::Released);
        assert_eq!(store.inspect(&held.name).await.unwrap().holders, []);
        assert_lost(&store, &held, token).await;
        granted(&store, &claim(held.name.as_str())).await;
    }
}

#[tokio::test]
async fn what_it_has_stored_is_kept_after_the_next_use() {
    let server = volatile_server!();
    let old = without_backups(&server);
    let store = store(&server, "");
    let pause = Marker { kind: MarkerKind::Pause, ..marker("pause") };
    old.mark(&marker("old")).await.unwrap();
    old.mark(&pause).await.unwrap();
    store.mark(&marker("new")).await.unwrap();
    store.markers(pause.kind, &pause.name).await.unwrap();
    for held in [claim("plain"), shared("shared")] {
        assert_renewed(&store, &held, granted(&old, &held).await).await;
    }
    evict(&server);
    assert_eq!(old.markers(MarkerKind::Once, &pause.name).await.unwrap().len(), 2);
    assert_eq!(old.markers(pause.kind, &pause.name).await.unwrap().len(), 1);
    assert_busy(&store, "plain").await;
    assert_busy(&store, "shared").await;
}

#[tokio::test]
async fn a_marker_that_it_has_added_is_not_swept_early() {
    let server = volatile_server!();
    let store = store(&server, "");
    store.mark(&marker("short")).await.unwrap();
    without_backups(&server)
        .mark(&Marker { lasting: Duration::from_secs(3600), ..marker("long") })
        .await
        .unwrap();
    server.step(60);
    cycle(&store).await;
    assert_eq!(store.markers(MarkerKind::Once, &name("job")).await.unwrap().len(), 1);
}

#[tokio::test]
async fn deleting_the_key_frees_a_lock_of_the_drop_in() {
    let server = volatile_server!();
    let drop_in = without_backups(&server);
    granted(&drop_in, &claim("job")).await;
    let _: () = command(&server, &["DEL", "lock:job"]);
    granted(&drop_in, &claim("job")).await;
}
