//! The notifications that `lead` sends to a supervisor such as systemd.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use crate::test_env::{Place, Running, code, until};

/// Starts `lead` with this notification socket.
fn lead(place: &Place, socket: &str) -> Running {
    let script = "env > env; while :; do sleep 0.02; done";
    let mut command = place.leasehold(["lead", "demo", "--", "sh", "-c", script]);
    Running::of({
        command.env("NOTIFY_SOCKET", socket).env("WATCHDOG_USEC", "300000");
        command
    })
}

/// Waits for a message that contains `part`, and returns all lines received so far.
fn heard(socket: &UnixDatagram, part: &str) -> Vec<String> {
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let mut lines: Vec<String> = Vec::new();
    while !lines.iter().any(|line| line.contains(part)) {
        let mut bytes = [0; 1024];
        let count = socket.recv(&mut bytes).unwrap_or_else(|error| panic!("{part}: {error} after {lines:?}"));
        lines.extend(String::from_utf8_lossy(&bytes[..count]).lines().map(str::to_owned));
    }
    lines
}

#[test]
fn it_is_told_who_leads_and_that_all_is_well() {
    let place = Place::new();
    let first = UnixDatagram::bind(place.path("notify")).unwrap();
    let leader = lead(&place, place.path("notify").to_str().unwrap());
    let lines = heard(&first, "STATUS=leading, token ");
    assert_eq!(lines[0], "READY=1", "{lines:?}");
    heard(&first, "WATCHDOG=1");
    heard(&first, "WATCHDOG=1");
    until("the command has told its environment", || place.read("env").contains("LEASE_TOKEN="));
    assert!(!place.read("env").contains("NOTIFY_SOCKET") && !place.read("env").contains("WATCHDOG_"));

    // A socket in the abstract namespace.
    let name = format!("leasehold-test-{}", leader.pid());
    let second = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let other = lead(&place, &format!("@{name}"));
    let host = place.status("demo")["holders"][0]["host"].as_str().unwrap().to_owned();
    heard(&second, &format!("STATUS=standby, leader is {host}"));
    leader.signal("TERM");
    heard(&first, "STOPPING=1");
    assert_eq!(code(leader.output().status), 143);
    heard(&second, "STATUS=leading, token ");
    drop(other);
}
