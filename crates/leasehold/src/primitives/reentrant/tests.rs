//! Tests of lock modes, permits and cleanup in a scope.

use leasehold_core::{Code, Error, LockMode};

use super::*;

async fn take(scope: &Scope, name: &str, mode: LockMode) -> Result<Lease> {
    scope.lock(name).with_mode(Ok(mode)).acquire().await
}

#[test]
fn stronger_mode_covers_weaker_but_not_the_reverse() {
    smol::block_on(async {
        let client = Leasehold::memory();
        let me = client.scope("me");
        let two = LockMode::permits(2, 5).unwrap();
        let one = LockMode::permits(1, 5).unwrap();
        let one_of_eight = LockMode::permits(1, 8).unwrap();
        let fits = [
            (LockMode::EXCLUSIVE, LockMode::SHARED),
            (LockMode::EXCLUSIVE, LockMode::UPGRADEABLE),
            (LockMode::EXCLUSIVE, one),
            (LockMode::UPGRADEABLE, LockMode::SHARED),
            (LockMode::SHARED, LockMode::SHARED),
            (two, one),
            (two, two),
            (one, one_of_eight),
        ];
        for (held, wanted) in fits {
            let first = take(&me, "x", held).await.unwrap();
            let second = take(&me, "x", wanted).await.unwrap();
            assert_eq!(first.token(), second.token(), "{held} must cover {wanted}");
            first.release().await.unwrap();
            let other = client.lock("x").with_mode(Ok(held)).attempt().await;
            assert_eq!(
                other.is_err(),
                held.excludes(held),
                "the remaining lease must be {held}, not {wanted}"
            );
            drop(other);
            second.release().await.unwrap();
        }
        let grows = [
            (LockMode::SHARED, LockMode::EXCLUSIVE, "write lock"),
            (LockMode::SHARED, LockMode::UPGRADEABLE, "write lock"),
            (LockMode::UPGRADEABLE, LockMode::EXCLUSIVE, "upgrade the lease"),
            (one, two, "in full"),
            (one_of_eight, one, "lower limit"),
            (one, LockMode::SHARED, "in full"),
            (one, LockMode::EXCLUSIVE, "in full"),
        ];
        for (held, wanted, help) in grows {
            let first = take(&me, "y", held).await.unwrap();
            let error = take(&me, "y", wanted).await.unwrap_err();
            assert!(matches!(&error, Error::Config(error) if error.code == Code::GROW), "{held}: {error}");
            assert!(error.help().unwrap().contains(help), "{held} to {wanted}: {:?}", error.help());
            first.check().unwrap();
            first.release().await.unwrap();
        }
    });
}

#[test]
fn concurrent_readers_in_a_scope_share_one_lease() {
    smol::block_on(async {
        let client = Leasehold::memory();
        let me = client.scope("me");
        let lock = me.lock("x").with_mode(Ok(LockMode::SHARED));
        let (one, other) = futures_util::future::join(lock.acquire(), lock.acquire()).await;
        let one = one.unwrap();
        let other = other.unwrap();
        assert_eq!(one.token(), other.token());
        one.release().await.unwrap();
        other.check().unwrap();
        other.release().await.unwrap();
        client.lock("x").acquire_within(Duration::from_secs(5)).await.unwrap().release().await.unwrap();
    });
}

#[test]
fn unused_scope_entries_are_removed() {
    smol::block_on(async {
        let client = Leasehold::memory();
        let me = client.scope("me");
        for n in 0..10 {
            drop(me.lock(format!("x:{n}")).acquire().await.unwrap());
        }
        let blocker = client.lock("y").acquire().await.unwrap();
        assert!(me.lock("y").try_acquire().await.unwrap().is_none());
        blocker.release().await.unwrap();
        assert!(me.inner.is_empty());
    });
}
