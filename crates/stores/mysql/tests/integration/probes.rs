//! A server that refuses the queries that identify it.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread::spawn;

use leasehold_conformance::direct::{claim, end, granted, waits};
use leasehold_core::Release;
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{LOGIN, Mysqld};
use leasehold_testbed::servers::or_skip;

/// Starts a proxy that misspells `words` in requests, so that the server refuses them.
fn misspelling(server: SocketAddr, words: &'static [&str]) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    spawn(move || {
        for client in listener.incoming() {
            let mut client = client.unwrap();
            let mut server = TcpStream::connect(server).unwrap();
            let mut replies = server.try_clone().unwrap();
            let mut to = client.try_clone().unwrap();
            spawn(move || std::io::copy(&mut replies, &mut to));
            spawn(move || {
                let mut header = [0; 4];
                while client.read_exact(&mut header).is_ok() {
                    let mut packet =
                        vec![0; u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize];
                    client.read_exact(&mut packet).unwrap();
                    for word in words {
                        if let Some(at) = packet.windows(word.len()).position(|part| part == word.as_bytes())
                        {
                            packet[at + 3] = b'x';
                        }
                    }
                    drop(server.write_all(&[&header[..], &packet].concat()));
                }
                server.shutdown(Shutdown::Both)
            });
        }
    });
    address
}

#[tokio::test]
async fn every_probe_is_optional() {
    let Some(server) = or_skip(Mysqld::mariadb().start()) else { return };
    for words in
        [&["@@hostname", "DATABASE()", "@@read_only"][..], &["@@server_id"], &["CONCAT(@@read_only)"]]
    {
        let url = format!(
            "mysql://{LOGIN}{}/locks?ssl-mode=disabled&timeout=20s",
            misspelling(server.address(), words)
        );
        let store = MySqlStore::open(&url.parse().unwrap()).unwrap();
        let held = claim(&format!("job{}", words.concat().len()));
        granted(&store, &held).await;
        waits(&store, &claim(held.name.as_str())).await;
        assert_eq!(end(&store, &held).await, Release::Released);
    }
}
