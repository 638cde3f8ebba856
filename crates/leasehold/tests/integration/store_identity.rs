//! The identities of stores. Processes of different versions compare them, so the texts must not change.

fn identity(url: &str) -> Option<String> {
    leasehold::store_identity(&url.parse().unwrap())
}

/// Checks each identity, and the URLs that have it.
#[track_caller]
fn check(rows: &[(&str, &[&str])]) {
    for (expected, urls) in rows {
        for url in *urls {
            assert_eq!(identity(url).as_deref(), Some(*expected), "{url}");
        }
    }
}

#[test]
fn memory_has_none() {
    assert_eq!(identity("memory:"), None);
}

#[test]
#[cfg(feature = "redis")]
fn redis() {
    check(&[
        (
            "redis cache:6379 0 lock:",
            &["redis://cache", "redis://cache:6379/0", "valkey://me:pw@cache?timeout=2s"],
        ),
        ("redis cache:6379 0 lock:", &["rediss://cache:6379?prefix=lock:&min_replicas=1"]),
        ("redis other:6380 1 app:", &["redis://other:6380/1?prefix=app:"]),
        ("redis cache:6379 0 ", &["redis://cache?prefix="]),
        (
            "redisson cache:6379 0 ",
            &["redis://cache?layout=redisson", "redis://cache?layout=redisson-fenced&prefix="],
        ),
        (
            "redis a:6379,b:6379,c:6379 0 lock:",
            &["redlock+redis://a,b,c?node_timeout=1s", "redlock+rediss://c:6379,a,b/0"],
        ),
        ("redis a:6379,b:6379 0 lock:", &["redis+cluster://a,b?timeout=1s", "rediss+cluster://b:6379,a/0"]),
        (
            "redis a:26379,b:26379 main 0 lock:",
            &["redis+sentinel://a,b/main?min_replicas=1", "rediss+sentinel://b:26379,a/main/0"],
        ),
        ("redis a:26379,c:26379 other 1 lock:", &["redis+sentinel://a,c/other/1"]),
    ]);
}

#[test]
#[cfg(feature = "etcd")]
fn etcd() {
    check(&[
        ("etcd:a:2379,b:2379,c:2379/app", &["etcd://a,b,c:2379/app", "etcds://c,b,a/app/?ca=/x"]),
        ("etcd:a:2379/lock", &["etcd://a/lock?timeout=2s", "etcd://a"]),
    ]);
}

#[test]
#[cfg(feature = "zookeeper")]
fn zookeeper() {
    check(&[("zookeeper:a:2181,b:2181/leasehold", &["zookeeper://b,a:2181/leasehold", "zookeeper://a,b"])]);
}

#[test]
#[cfg(feature = "mysql")]
fn mysql() {
    check(&[("mysql:a:3306/app", &["mysql://me@a/app?timeout=2s", "mariadb://you:pw@a:3306/app"])]);
    assert_eq!(identity("mysql://me@a/app?socket=/run/mysql.sock"), None);
}

#[test]
#[cfg(feature = "postgres")]
fn postgres() {
    check(&[
        ("postgres:a:5432/app/public", &["postgres://app@a", "postgres://me@a:5432/app?schema=public"]),
        ("postgres:a:5432/app/locks", &["postgres://me@a/app?schema=locks"]),
    ]);
}

#[test]
#[cfg(feature = "mongodb-base")]
fn mongodb() {
    check(&[
        ("mongodb:a:27017,b:27017/leasehold/leasehold", &["mongodb://b,a", "mongodb://a:27017,b/leasehold"]),
        ("mongodb:a:27017/app/locks", &["mongodb://a/app?collection=locks"]),
    ]);
}

#[test]
#[cfg(feature = "kubernetes-base")]
fn kubernetes() {
    check(&[
        ("kubernetes:jobs//", &["kubernetes://jobs"]),
        ("kubernetes:jobs/file/prod", &["kubernetes://jobs?kubeconfig=file&context=prod"]),
    ]);
}

#[test]
fn sqlite() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().canonicalize().unwrap().join("locks.db");
    let plain = format!("sqlite:{}", file.display());
    assert_eq!(identity(&plain), None);
    std::fs::write(&file, "").unwrap();
    check(&[(&plain, &[&plain, &format!("sqlite:{}/./locks.db", directory.path().display())])]);
}
