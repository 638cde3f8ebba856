//! What ends the lease of a holder that is gone, and what must not.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use leasehold::{Clock, Error, Leasehold};
use leasehold_harness::servers::kubernetes::Kubernetes;
use leasehold_harness::servers::or_skip;
use serde_json::{Value, json};

use super::super::{Host, PATIENCE};

const TTL: Duration = Duration::from_secs(8);
const MARGIN: Duration = Duration::from_secs(30);

/// Waits for less than the TTL, as a new process would.
async fn briefly_waits(url: &str, name: &str) -> bool {
    let client = Leasehold::connect(url).await.unwrap();
    let result = client.lock(name).acquire_within(Duration::from_secs(1)).await;
    assert!(matches!(result, Ok(_) | Err(Error::TimedOut { .. })), "{result:?}");
    let is_granted = result.is_ok();
    drop(result);
    client.close().await.unwrap();
    is_granted
}

#[tokio::test]
async fn short_lived_programs_get_a_dead_holders_lock_after_the_margin() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let host = Host::new(cluster.url());
    let clock = Clock::system();
    host.expect("leasehold acquire untouched --ttl 8s", 0, &[]);
    let crashed = clock.now();
    host.expect("leasehold acquire busy --ttl 8s", 0, &[]);
    tokio::time::sleep(TTL).await;
    host.expect("leasehold status untouched", 0, &["EXPIRED"]);
    while !briefly_waits(&cluster.url(), "busy").await {
        assert!(clock.now().since(crashed) < PATIENCE, "the waits keep the lock busy");
    }
    assert!(clock.now().since(crashed) > TTL + MARGIN);

    let observing = format!("{}&expiry=observed", cluster.url());
    assert!(!briefly_waits(&observing, "untouched").await);
    Host::new(observing).expect("leasehold status untouched", 0, &["EXPIRED"]);
    host.expect("leasehold status untouched", 1, &["FREE"]);
    host.expect("leasehold watch untouched --until free", 0, &[]);
    assert!(briefly_waits(&cluster.url(), "untouched").await);
}

#[tokio::test]
async fn a_standby_waits_for_a_ttl_after_the_lease_is_deleted() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let clock = Clock::system();
    let leader = Leasehold::connect(&cluster.url()).await.unwrap();
    let lease = leader.lock("leader").ttl(TTL).acquire().await.unwrap();
    let standby = Leasehold::connect(&cluster.url()).await.unwrap().lock("leader");
    assert!(standby.try_acquire().await.unwrap().is_none());
    let deleted = clock.now();
    cluster.leases("DELETE", "/leader", "").unwrap();
    let next = standby.acquire_within(PATIENCE).await.unwrap();
    assert!(clock.now().since(deleted) >= TTL);
    assert!(lease.check().is_err() && next.token() > lease.token());
}

/// Answers one request for the Lease `a`. No other exists.
fn respond(mut socket: TcpStream, lease: &Value, date: Option<Timestamp>) -> bool {
    let lines = BufReader::new(&socket).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let Some(request) = head.first() else { return false };
    let (status, body) = if request.contains("/leases/a ") {
        ("200 OK", lease.to_string())
    } else {
        ("404 Not Found", json!({"kind": "Status"}).to_string())
    };
    let date =
        date.map_or_else(String::new, |date| date.strftime("Date: %a, %d %b %Y %T GMT\r\n").to_string());
    drop(write!(socket, "HTTP/1.1 {status}\r\n{date}Connection: close\r\n\r\n{body}"));
    true
}

/// Returns whether `status` finds a Lease free. The times are minutes from now.
fn is_free(stamp: i64, renewed: i64, date: Option<i64>) -> bool {
    let now = Timestamp::from_microsecond(Clock::system().wall_micros().cast_signed()).unwrap();
    let at = |minutes| now + SignedDuration::from_mins(minutes);
    let managers = json!([{"time": at(-600).to_string()}, {"time": at(stamp).to_string()}]);
    let lease = json!({
        "metadata": {"name": "a", "uid": "1", "resourceVersion": "7", "managedFields": managers},
        "spec": {"holderIdentity": "pod-1", "leaseDurationSeconds": 60, "renewTime": at(renewed).to_string()},
    });
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let config = json!({
        "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": format!("http://{address}")}}],
    });
    let host = Host::new("kubernetes://a?kubeconfig=config".to_owned());
    std::fs::write(host.path("config"), config.to_string()).unwrap();
    let (code, output) = std::thread::scope(|scope| {
        scope.spawn(|| while respond(listener.accept().unwrap().0, &lease, date.map(at)) {});
        let result = host.run("leasehold status a");
        drop(TcpStream::connect(address));
        result
    });
    assert!(code <= 1, "{output}");
    code == 1
}

#[test]
fn one_wrong_time_frees_no_lease() {
    assert!(is_free(-5, -5, Some(0)));
    assert!(!is_free(-5, 0, Some(0)), "an older API server has frozen the stamp");
    assert!(!is_free(0, -5, Some(0)), "the holder's clock is behind");
    assert!(!is_free(0, 0, Some(5)), "a proxy's date is ahead");
    assert!(!is_free(-5, -5, Some(-5)), "this host's clock is ahead");
    assert!(!is_free(-5, -5, None), "there is no date");
}
