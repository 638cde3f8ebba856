//! What a reset of the store `memory:` removes and keeps, and which stores refuse it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::{
    Clock, Error, JobOutcome, JobRun, Lease, Leasehold, Ledger, LockName, LostReason, Marker, MarkerKind,
    MemoryStore, RecordId, blocking,
};

const HOUR: Duration = Duration::from_hours(1);

/// Its clock stands still, so nothing expires, and no token comes from the time.
fn client() -> Leasehold {
    Leasehold::builder().clock(Clock::frozen()).memory()
}

async fn history_length(client: &Leasehold) -> usize {
    fn read(ledger: &dyn Ledger) -> BoxFuture<'_, leasehold::Result<usize>> {
        async { Ok(ledger.records(None, RecordId::default(), 100).await?.len()) }.boxed()
    }
    client.with_ledger(read).await.unwrap()
}

async fn pause_report(client: &Leasehold) {
    fn write(ledger: &dyn Ledger) -> BoxFuture<'_, leasehold::Result<()>> {
        let pause = Marker {
            kind: MarkerKind::Pause,
            name: LockName::parse(Marker::PAUSES).unwrap(),
            key: "report".to_owned(),
            by: String::new(),
            text: String::new(),
            lasting: HOUR,
            age: Duration::ZERO,
        };
        async move { ledger.mark(&pause).await.map(drop) }.boxed()
    }
    client.with_ledger(write).await.unwrap();
}

async fn succeed(run: &JobRun) -> Result<u32, &'static str> {
    std::future::ready(Ok(run.attempt())).await
}

#[tokio::test]
async fn existing_jobs_and_calls_start_afresh() {
    let client = client();
    let report = client.job("report").period("daily").at_least(HOUR);
    let import = client.job("import").key("17").retries(1).retry_delay(HOUR);
    let charge = client.idempotent("charge:17");
    for test in 0..2 {
        assert_eq!(report.run(succeed).await.unwrap().into_result(), Ok(Some(1)));
        assert!(matches!(report.run(succeed).await.unwrap(), JobOutcome::Skipped(_)));
        let failed = import.run(async |run: &JobRun| Err::<(), _>(run.attempt())).await.unwrap();
        assert_eq!(failed.into_result(), Err(1));
        assert_eq!(charge.run(async |_: &Lease| Ok::<_, ()>(test)).await.unwrap(), Ok(test));
        pause_report(&client).await;
        assert!(history_length(&client).await > 0);

        client.reset().await.unwrap();
        assert_eq!(history_length(&client).await, 0);
        assert_eq!(client.list("").await.unwrap(), []);
    }
}

#[tokio::test]
async fn holders_are_told_and_tokens_keep_increasing() {
    let client = client();
    for lock in [client.lock("a").at_least(HOUR), client.semaphore("b", 1), client.scope("s").lock("c")] {
        let old = lock.acquire().await.unwrap();
        client.reset().await.unwrap();
        assert_eq!(old.lost().now_or_never().unwrap().reason, LostReason::StoreForgot);
        let new = lock.try_acquire().await.unwrap().unwrap();
        assert!(new.token() > old.token());

        assert!(matches!(old.release_with_cooldown(HOUR, "late").await, Err(Error::Lost(_))));
        let snapshot = client.inspect(new.name().as_str()).await.unwrap();
        assert_eq!(snapshot.holders.len(), 1);
        assert!(snapshot.closed.is_none());
    }
}

#[tokio::test]
async fn a_waiter_gets_its_lock() {
    let client = client();
    let lock = client.lock("a");
    let held = lock.acquire().await.unwrap();
    let mut waiter = std::pin::pin!(lock.acquire());
    assert!(waiter.as_mut().now_or_never().is_none());
    client.reset().await.unwrap();
    assert!(waiter.await.unwrap().token() > held.token());
}

#[tokio::test]
async fn work_that_ends_after_a_reset_stores_nothing() {
    let client = client();
    let report = client.job("report").period("daily").retries(1).retry_delay(HOUR);
    for result in [Ok(()), Err("failed")] {
        let outlast_reset = async |run: &JobRun| {
            client.reset().await.unwrap();
            assert!(run.check().is_err());
            result
        };
        drop(report.run(outlast_reset).await);
        assert_eq!(history_length(&client).await, 0);
        assert_eq!(report.run(succeed).await.unwrap().into_result(), Ok(Some(1)));
        client.reset().await.unwrap();
    }

    let charge = client.idempotent("charge:17");
    let outlast_reset = async |_: &Lease| client.reset().await.map(|()| 1);
    assert_eq!(charge.run(outlast_reset).await.unwrap().unwrap(), 1);
    assert_eq!(charge.run(async |_: &Lease| Ok::<_, ()>(2)).await.unwrap(), Ok(2));
}

#[test]
fn a_blocking_client_is_reset_until_it_is_closed() {
    let client = blocking::Leasehold::connect("memory:").unwrap();
    client.lock("a").acquire().unwrap().keep();
    client.reset().unwrap();
    client.lock("a").try_acquire().unwrap().unwrap().release().unwrap();
    client.clone().close().unwrap();
    assert!(client.reset().unwrap_err().to_string().contains("closed"));
}

#[tokio::test]
async fn other_stores_refuse_and_keep_everything() {
    let shared = Leasehold::builder().store(Arc::new(MemoryStore::new()));
    assert_refuses(&shared).await;
    #[cfg(feature = "sqlite")]
    {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", directory.path().join("locks.db").display());
        assert_refuses(&Leasehold::connect(&url).await.unwrap()).await;
    }
}

async fn assert_refuses(client: &Leasehold) {
    let lease = client.lock("a").acquire().await.unwrap();
    let job = client.job("import").key("17");
    assert_eq!(job.run(succeed).await.unwrap().into_result(), Ok(Some(1)));

    let refusal = client.reset().await.unwrap_err();
    assert!(matches!(refusal, Error::Unsupported(_)), "{refusal}");
    assert!(refusal.help().unwrap().contains("memory:"));
    assert!(matches!(job.run(succeed).await.unwrap(), JobOutcome::Skipped(_)));
    lease.release().await.unwrap();
}
