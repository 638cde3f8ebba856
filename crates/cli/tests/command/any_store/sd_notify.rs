//! The notifications that `lead` sends to a supervisor such as systemd.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{Receiver, channel};

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};

/// Starts `lead` with this notification socket.
fn lead(env: &Fixture, socket: &str) -> Process {
    let script = "env > env; while :; do sleep 0.02; done";
    let mut command = env.leasehold(&["lead", "demo", "--", "sh", "-c", script]);
    Process::spawn(command.env("NOTIFY_SOCKET", socket).env("WATCHDOG_USEC", "300000"))
}

/// Reads a socket in the background. Otherwise watchdog pings fill its queue, and `lead` drops later messages.
fn listen(socket: UnixDatagram) -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut bytes = [0; 1024];
        while let Ok(count) = socket.recv(&mut bytes)
            && sender.send(String::from_utf8_lossy(&bytes[..count]).into_owned()).is_ok()
        {}
    });
    receiver
}

/// Waits for a message that contains `part`, and returns all lines received so far.
fn receive_until(messages: &Receiver<String>, part: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    while !lines.iter().any(|line| line.contains(part)) {
        let message = messages.recv_timeout(wait::TIMEOUT);
        let message = message.unwrap_or_else(|error| panic!("{part}: {error} after {lines:?}"));
        lines.extend(message.lines().map(str::to_owned));
    }
    lines
}

#[test]
fn reports_readiness_status_and_watchdog() {
    let env = Fixture::any_store();
    let first = listen(UnixDatagram::bind(env.path("notify")).unwrap());
    let leader = lead(&env, env.path("notify").to_str().unwrap());
    let lines = receive_until(&first, "STATUS=leading, token ");
    assert_eq!(lines[0], "READY=1", "{lines:?}");
    receive_until(&first, "WATCHDOG=1");
    receive_until(&first, "WATCHDOG=1");
    wait::until("the environment is written", || env.read("env").contains("LEASE_TOKEN="));
    assert!(!env.read("env").contains("NOTIFY_SOCKET") && !env.read("env").contains("WATCHDOG_"));

    // A socket in the abstract namespace, which only Linux has.
    let (name, address) = if cfg!(leasehold_portable) {
        (env.path("second").display().to_string(), SocketAddr::from_pathname(env.path("second")))
    } else {
        let name = format!("leasehold-test-{}", leader.pid());
        (format!("@{name}"), SocketAddr::from_abstract_name(&name))
    };
    let second = listen(UnixDatagram::bind_addr(&address.unwrap()).unwrap());
    let other = lead(&env, &name);
    let host = env.status("demo")["holders"][0]["host"].as_str().unwrap().to_owned();
    receive_until(&second, &format!("STATUS=standby, leader is {host}"));
    leader.signal("TERM");
    receive_until(&first, "STOPPING=1");
    assert_eq!(leader.wait().exit_code(), 143);
    receive_until(&second, "STATUS=leading, token ");
    drop(other);
}
