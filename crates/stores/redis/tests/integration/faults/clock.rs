//! Steps of the server's clock.

use crate::faults::*;

/// Steps the server's clock and waits until it takes effect, since some servers cache the time.
async fn step(server: &Server, seconds: i64) {
    let time = || command::<Vec<i64>>(server, &["TIME"])[0];
    let before = time();
    server.step(seconds);
    wait::until_async("the server sees the step", async || (time() - before).abs() >= 60).await;
}

#[tokio::test]
async fn backward_step_does_not_extend_leases() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let server = match Server::with_clock(&[]) {
        Ok(server) => server,
        Err(reason) => return leasehold_testbed::servers::skip(reason),
    };
    let store = store(&server, "");
    let plain = claim("back");
    let reader = shared("back:read");
    let tokens = [granted(&store, &plain).await, granted(&store, &reader).await];
    let _: String = command(&server, &["SET", "lock:theirs", "x", "PX", "600000"]);
    step(&server, -3600).await;
    waits(&store, &non_blocking(claim("back"))).await;
    waits(&store, &non_blocking(claim("back:read"))).await;
    waits(&store, &claim("theirs")).await;
    // A non-blocking claim takes the fast path, which leaves the expiry alone. A waiting claim shortens it.
    waits(&store, &claim("back")).await;
    for key in ["lock:back", "lock:back:read"] {
        let left: i64 = command(&server, &["PTTL", key]);
        assert!((1..=30_000).contains(&left), "{key} stays for {left} ms");
    }
    let left: i64 = command(&server, &["PTTL", "lock:theirs"]);
    assert!(left > 3_000_000, "a third-party key is left unchanged: {left} ms");
    // Tokens still increase.
    end(&store, &plain).await;
    let waiter = claim("other");
    assert!(granted(&store, &waiter).await > tokens[1]);
    // After a forward step every lease has expired, and the holder's renewal reports the loss.
    step(&server, 7200).await;
    assert_lost(&store, &reader, tokens[1]).await;
}
