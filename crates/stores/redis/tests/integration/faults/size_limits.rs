//! Oversized data, in every place that the client reads.

use leasehold_core::{ClaimKind, Code, Error, Ledger, Record, RecordId, RecordKind, Store};

use crate::faults::*;

/// Runs Lua on the server, where `huge` is a string above the limit of a read.
fn fill(server: &Server, script: &str) {
    let _: () = command(
        server,
        &["EVAL", &format!("local huge = string.rep(string.rep('x', 1000), 17000) {script}"), "0"],
    );
}

fn assert_refused(error: &Error, cause: &str) {
    assert!(error.code() == Code::FOREIGN && error.to_string().contains(cause), "{error}");
}

fn assert_little_was_sent(server: &Server) {
    let stats = info(server, "stats");
    let sent = stats.lines().find_map(|line| line.strip_prefix("total_net_output_bytes:")).unwrap();
    assert!(sent.parse::<u64>().unwrap() < 200_000, "the server sent {sent} bytes");
}

fn record() -> Record {
    Record {
        kind: RecordKind::Run,
        name: name("job"),
        by: String::new(),
        text: String::new(),
        age: Duration::ZERO,
    }
}

#[tokio::test]
async fn queue_markers_and_records_stay_on_the_server() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    let id = store.record(&record()).await.unwrap().0;
    fill(
        &server,
        &format!(
            "redis.call('HSET', 'lh:{{lock:job}}:i', 's', '9000000000000000|60000000|me|' .. huge) \
             redis.call('HSET', 'lh:{{lock:job}}:m:once', 'today', '1|9000000000000000|me|' .. huge) \
             redis.call('HSET', 'leasehold:{{records}}:all', '{id}', huge)"
        ),
    );
    for error in [
        store.inspect(&name("job")).await.unwrap_err(),
        store.markers(MarkerKind::Once, &name("job")).await.unwrap_err(),
        store.mark(&marker("today")).await.unwrap_err(),
        store.records(None, RecordId(0), 10).await.unwrap_err(),
    ] {
        assert_refused(&error, "16 MiB");
    }
    // The cooldown still counts, without its note.
    store.claim(&non_blocking(claim("job")), ClaimKind::Ordinary).await.unwrap();
    assert_little_was_sent(&server);
}

#[tokio::test]
async fn overwritten_counter_is_refused() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    let holder = claim("held");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim("held") };
    granted(&store, &holder).await;
    waits(&store, &waiter).await;
    fill(&server, "redis.call('MSET', 'leasehold:tokens', huge, 'leasehold:{records}:last', huge)");
    assert_eq!(end(&store, &holder).await, Release::Released);
    assert_refused(
        &store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err(),
        "does not hold a number",
    );
    assert_refused(&store.record(&record()).await.unwrap_err(), "does not hold a number");
    assert_little_was_sent(&server);
}

#[tokio::test]
async fn long_history_is_read_in_pages() {
    let server = server!();
    let script = "for id = 1, 2500 do redis.call('ZADD', 'leasehold:{records}:ids', id, id) \
                  redis.call('HSET', 'leasehold:{records}:all', id, '01\\31run\\31job\\31\\31') end";
    let _: () = command(&server, &["EVAL", script, "0"]);
    let store = store(&server, "?timeout=30s");
    for (after, limit, first) in [(0, usize::MAX, 1), (0, 2000, 501), (500, 9000, 501), (0, 1001, 1500)] {
        let records = store.records(None, RecordId(after), limit).await.unwrap();
        assert!(records.iter().map(|(id, _)| id.0).eq(first..=2500), "after {after}, at most {limit}");
    }
}

#[tokio::test]
async fn any_other_reply_is_cut_off() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    fill(&server, "redis.call('SET', 'lock:' .. huge .. huge, 1)");
    assert_refused(&store.list("", None).await.unwrap_err(), "exceeds the limit");
    granted(&store, &claim("job")).await;
}

#[tokio::test]
async fn huge_message_ends_only_the_subscription() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    let holder = claim("job");
    let waiter = claim("job");
    granted(&store, &holder).await;
    waits(&store, &waiter).await;
    let channels = || command::<Vec<String>>(&server, &["PUBSUB", "CHANNELS"]);
    let _: () = command(&server, &["PUBLISH", &channels()[0], &"x".repeat(100_000)]);
    wait::until_async("the client hangs up", async || channels().is_empty()).await;
    assert_eq!(end(&store, &holder).await, Release::Released);
    granted(&store, &waiter).await;
}
