//! Tests of the proxy against an echo server.

use std::io::{Read as _, Write as _};

use super::*;

/// A server that answers each line with itself.
fn echo() -> SocketAddr {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = client.unwrap();
            std::thread::spawn(move || {
                let mut bytes = [0; 1024];
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    if client.write_all(&bytes[..count]).is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

fn client(proxy: &Proxy) -> std::net::TcpStream {
    let client = std::net::TcpStream::connect(proxy.address()).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    client
}

fn round_trip(client: &mut std::net::TcpStream, text: &str) -> io::Result<String> {
    client.write_all(text.as_bytes())?;
    let mut bytes = vec![0; text.len()];
    client.read_exact(&mut bytes)?;
    Ok(String::from_utf8(bytes).unwrap())
}

#[test]
fn forwards_whole_and_trickled_messages() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut one = client(&proxy);
    assert_eq!(round_trip(&mut one, "hello").unwrap(), "hello");
    proxy.set(Mode::Trickle(Duration::from_micros(100)));
    assert_eq!(round_trip(&mut one, "in parts").unwrap(), "in parts");
    assert_eq!(proxy.counts().connections, 1);
}

#[test]
fn drops_replies_and_requests() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut one = client(&proxy);
    proxy.drop_next_replies(1);
    assert!(round_trip(&mut one, "hello").is_err(), "the connection is closed instead");
    assert_eq!(proxy.counts(), Counts { connections: 1, requests: 1, replies: 1, dropped: 1 });
    assert_eq!(round_trip(&mut client(&proxy), "again").unwrap(), "again");
    proxy.set(Mode::DropRequests);
    assert!(round_trip(&mut client(&proxy), "lost").is_err());
    assert_eq!(proxy.counts().replies, 2, "it never arrived");
}

#[test]
fn frozen_connection_delivers_after_thaw() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut one = client(&proxy);
    round_trip(&mut one, "x").unwrap();
    proxy.set(Mode::Freeze);
    one.write_all(b"later").unwrap();
    one.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let mut bytes = [0; 5];
    assert_eq!(one.read(&mut bytes).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    one.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    proxy.set(Mode::Pass);
    one.read_exact(&mut bytes).unwrap();
    assert_eq!(&bytes, b"later");
}

#[test]
fn old_connections_freeze_while_new_ones_pass() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut old = client(&proxy);
    round_trip(&mut old, "x").unwrap();
    proxy.set(Mode::FreezeOld);
    assert_eq!(round_trip(&mut client(&proxy), "new").unwrap(), "new");
    old.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert!(round_trip(&mut old, "old").is_err());
}

#[test]
fn cut_closes_open_connections_and_refuse_closes_new_ones() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut one = client(&proxy);
    round_trip(&mut one, "x").unwrap();
    proxy.cut();
    assert!(round_trip(&mut one, "y").is_err());
    assert_eq!(round_trip(&mut client(&proxy), "z").unwrap(), "z");
    proxy.set(Mode::Refuse);
    assert!(round_trip(&mut client(&proxy), "w").is_err());
}

#[test]
fn redirect_switches_the_target() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    let mut one = client(&proxy);
    round_trip(&mut one, "x").unwrap();
    let unused = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    proxy.redirect_to(unused);
    assert!(round_trip(&mut one, "y").is_err() && round_trip(&mut client(&proxy), "z").is_err());
    proxy.redirect_to(echo());
    assert_eq!(round_trip(&mut client(&proxy), "w").unwrap(), "w");
}

#[test]
fn duplicated_request_gets_one_reply() {
    let (sender, received) = std::sync::mpsc::channel();
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = client.unwrap();
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 5];
                while client.read_exact(&mut bytes).is_ok() && client.write_all(&bytes).is_ok() {
                    sender.send(bytes).unwrap();
                }
            });
        }
    });
    let proxy = Proxy::start(address, 1).unwrap();
    proxy.set(Mode::Duplicate(Duration::from_millis(1)));
    let mut one = client(&proxy);
    for text in ["hello", "again"] {
        assert_eq!(round_trip(&mut one, text).unwrap(), text, "no reply belongs to another request");
    }
    let mut all: Vec<_> = (0..4).map(|_| received.recv_timeout(Duration::from_secs(10)).unwrap()).collect();
    all.sort_unstable();
    assert_eq!(all, [b"again", b"again", b"hello", b"hello"].map(|text| *text));
}

#[test]
fn same_seed_injects_the_same_faults() {
    let run = |seed| {
        let proxy = Proxy::start(echo(), seed).unwrap();
        proxy.set_fault_rates(FaultRates { drop_reply: 30, ..FaultRates::default() });
        (0..40).map(|_| round_trip(&mut client(&proxy), "x").is_ok()).collect::<Vec<_>>()
    };
    let first = run(7);
    let again = run(7);
    assert_eq!(first, again);
    assert!(first.iter().any(|ok| *ok) && first.iter().any(|ok| !*ok), "{first:?}");
}

#[test]
fn delayed_pieces_are_in_flight_together() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    proxy.set(Mode::Delay(Duration::from_secs(3600)));
    let mut one = client(&proxy);
    for sent in 1..=3 {
        one.write_all(b"x").unwrap();
        crate::wait::until("the chunk is read without waiting for the first", || {
            proxy.counts().requests >= sent
        });
    }
    assert_eq!(proxy.counts().replies, 0);
}

#[test]
fn a_delay_applies_in_each_direction() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    proxy.set(Mode::Delay(Duration::from_millis(50)));
    let clock = leasehold_core::Clock::system();
    let start = clock.now();
    assert_eq!(round_trip(&mut client(&proxy), "x").unwrap(), "x");
    assert!(clock.now().since(start) >= Duration::from_millis(100));
}

#[test]
fn a_fault_starts_at_the_chosen_request() {
    for (fault, replies, recovers) in
        [(Fault::Outage, 1, false), (Fault::Freeze, 1, false), (Fault::LostReply, 2, true)]
    {
        let proxy = Proxy::start(echo(), 1).unwrap();
        proxy.fail_at_request(1, fault);
        let answers = || {
            let mut client = client(&proxy);
            if fault == Fault::Freeze && proxy.counts().requests > 0 {
                client.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
            }
            round_trip(&mut client, "x").is_ok()
        };
        assert!(answers() && proxy.has_pending_fault(), "{fault:?}");
        assert!(!answers(), "{fault:?}");
        assert_eq!(proxy.counts().replies, replies, "{fault:?}");
        assert_eq!(answers(), recovers, "{fault:?}");
    }
}

#[test]
fn a_withheld_reply_silences_only_its_connection() {
    let proxy = Proxy::start(echo(), 1).unwrap();
    proxy.fail_at_request(0, Fault::WithheldReply);
    let mut silent = client(&proxy);
    silent.write_all(b"x").unwrap();
    crate::wait::until("the server has replied", || proxy.counts().dropped == 1);
    assert_eq!(round_trip(&mut client(&proxy), "other").unwrap(), "other");
    silent.set_nonblocking(true).unwrap();
    assert_eq!(silent.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn a_late_request_arrives_after_its_client_has_left() {
    let server = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let proxy = Proxy::start(server.local_addr().unwrap(), 1).unwrap();
    proxy.fail_at_request(0, Fault::LateRequest);
    client(&proxy).write_all(b"late").unwrap();
    let (mut connection, _) = server.accept().unwrap();
    connection.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert!(connection.read(&mut [0]).is_err(), "neither the request nor the close has arrived");
    crate::wait::until("the request is delivered", || proxy.deliver_late_request());
    connection.set_read_timeout(None).unwrap();
    assert_eq!(io::read_to_string(connection).unwrap(), "late");
    assert!(!proxy.deliver_late_request());
}
