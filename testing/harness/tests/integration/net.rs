//! Tests of the test network: one-way and two-way partitions, and cleanup.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_harness::servers::net::{Host, Net};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::{Redis, query};
use leasehold_testbed::wait;

/// The timeout after which a host counts as unreachable.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

fn net(hosts: usize) -> Option<Net> {
    or_skip(Net::start(hosts))
}

/// Sends `INCR` from `host`, without a login, and returns whether a reply arrived.
fn can_reach(host: &Host, to: SocketAddr) -> bool {
    let host = host.clone();
    let asked = std::thread::spawn(move || {
        host.enter().unwrap();
        let mut stream = TcpStream::connect_timeout(&to, REPLY_TIMEOUT)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.write_all(b"INCR counted\r\n")?;
        stream.read_exact(&mut [0; 2])
    });
    asked.join().unwrap().is_ok()
}

#[test]
fn partition_blocks_traffic_until_healed() {
    let Some(net) = net(3) else { return };
    let Some(server) = or_skip(Redis::default().without_login().on(&net.hosts[0]).start()) else { return };
    let to = server.address();
    let namespace = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/net")).unwrap();
    assert_ne!(namespace(&server.pid().unwrap().as_raw_nonzero().to_string()), namespace("self"));
    let counted = || query(&server, &["GET", "counted"]).unwrap();
    assert!(can_reach(&net.hosts[1], to) && can_reach(&net.hosts[2], to));
    net.cut(&[0], &[1]).unwrap();
    assert!(!can_reach(&net.hosts[1], to) && can_reach(&net.hosts[2], to));
    net.heal().unwrap();
    assert!(can_reach(&net.hosts[1], to));
    assert_eq!(counted(), "$1\r\n4\r\n");
    net.cut(&[0], &net.all_except(&[0])).unwrap();
    assert!(!can_reach(&net.hosts[1], to) && !can_reach(&net.hosts[2], to));
    net.heal().unwrap();
    assert!(can_reach(&net.hosts[1], to));
}

#[test]
fn one_way_partition_drops_only_replies() {
    let Some(net) = net(2) else { return };
    let Some(server) = or_skip(Redis::default().without_login().on(&net.hosts[0]).start()) else { return };
    let mut stream = {
        let host = net.hosts[1].clone();
        let to = server.address();
        let connects = std::thread::spawn(move || {
            host.enter().unwrap();
            TcpStream::connect_timeout(&to, REPLY_TIMEOUT).unwrap()
        });
        connects.join().unwrap()
    };
    stream.set_read_timeout(Some(REPLY_TIMEOUT)).unwrap();
    net.cut_from(&[0], &[1]).unwrap();
    stream.write_all(b"SET a b\r\n").unwrap();
    assert!(stream.read(&mut [0; 16]).is_err(), "the reply is lost");
    assert_eq!(query(&server, &["GET", "a"]).unwrap(), "$1\r\nb\r\n", "the request must arrive");
    net.heal().unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut reply = [0; 5];
    stream.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n", "the reply must be retransmitted");
}

#[test]
fn nothing_is_left_when_the_test_is_killed() {
    // The test re-executes itself. The child creates a network with a server, then waits.
    const CHILD_VARIABLE: &str = "LEASEHOLD_TEST_MAKES_A_NETWORK";
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let Some(net) = net(1) else { return };
        let server = Redis::default().without_login().on(&net.hosts[0]).start().unwrap();
        println!("\npid {:?}", server.pid().unwrap().as_raw_nonzero());
        std::thread::sleep(WAIT_TIMEOUT);
        return;
    }
    let Some(_) = net(1) else { return };
    let Some(_) = or_skip(Redis::default().start()) else { return };
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "net::nothing_is_left_when_the_test_is_killed", "--nocapture"]);
    let mut test =
        command.env(CHILD_VARIABLE, "1").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let lines = BufReader::new(test.stdout.take().unwrap()).lines();
    let pid = lines.map_while(Result::ok).find_map(|line| Some(line.strip_prefix("pid ")?.to_owned()));
    test.kill().unwrap();
    test.wait().unwrap();
    let pid = pid.expect("the child must start a server");
    let process = Path::new("/proc").join(pid);
    // Check for open files, not existence: a zombie has none and may be reaped late.
    let has_files = || std::fs::read_dir(process.join("fd")).is_ok_and(|mut files| files.next().is_some());
    assert!(wait::within(WAIT_TIMEOUT, || !has_files()), "the server is still running");
}
