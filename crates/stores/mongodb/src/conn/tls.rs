//! What the driver's TLS lacks: the system's CAs, and telling a wrong `tls=` from an outage.

use std::io::Write as _;
use std::sync::OnceLock;

use leasehold_adapter::Failure;
use leasehold_core::StoreErrorKind;
use leasehold_core::store_support::{SystemCas, speaks_tls, to_pem};
use mongodb::options::ServerAddress;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::config::DEFAULT_PORT;

/// An `OP_MSG` with the id 1 and the command `{ping: 1, $db: "admin"}`, which needs no login.
const PING: &[u8] = b"\x33\0\0\0\x01\0\0\0\0\0\0\0\xdd\x07\0\0\0\0\0\0\0\
    \x1e\0\0\0\x10ping\0\x01\0\0\0\x02$db\0\x06\0\0\0admin\0\0";
/// The end of its reply's header: the request's id, and `OP_MSG`.
const REPLY: &[u8] = b"\x01\0\0\0\xdd\x07\0\0";

/// Writes the system's CAs to a file, which is the only form that the driver takes. Returns `None` if there are none, or no
/// place for the file.
pub(super) fn system_roots(cas: &SystemCas) -> Option<NamedTempFile> {
    static OF_PROCESS: OnceLock<String> = OnceLock::new();
    let of_caller = cas.of_caller().filter(|found| !found.is_empty()).map(|found| to_pem(&found));
    let pem = of_caller.as_ref().or_else(|| OF_PROCESS.get()).or_else(|| {
        let found = rustls_native_certs::load_native_certs().certs;
        (!found.is_empty()).then(|| OF_PROCESS.get_or_init(|| to_pem(&found)))
    })?;
    // A container with a read-only root still has the second place.
    let mut file = NamedTempFile::new().or_else(|_| NamedTempFile::new_in("/dev/shm")).ok()?;
    file.write_all(pem.as_bytes()).ok().map(|()| file)
}

/// Returns the error if a server that has failed works only with the other setting of `tls=`. No login is sent.
pub(super) async fn mismatch(address: &ServerAddress, uses_tls: bool) -> Option<Failure> {
    let ServerAddress::Tcp { host, port } = address else { return None };
    let dial = async || TcpStream::connect((host.as_str(), port.unwrap_or(DEFAULT_PORT))).await.ok();
    let (has_tls, has_plain) =
        tokio::join!(async { speaks_tls(dial().await?).await }, async { answers_ping(dial().await?).await });
    let (problem, help) = match (uses_tls, has_tls == Some(true), has_plain == Some(true)) {
        (false, true, false) => ("requires TLS", "add tls=true to the URL"),
        (true, false, true) => {
            ("does not use TLS", "turn it on in the server, or write tls=false and no other TLS option")
        }
        _ => return None,
    };
    Some(Failure::new(StoreErrorKind::Denied, format!("the server {address} {problem}")).help(help))
}

async fn answers_ping(mut stream: TcpStream) -> Option<bool> {
    stream.write_all(PING).await.ok()?;
    let mut header = [0; 16];
    stream.read_exact(&mut header).await.ok()?;
    Some(header.ends_with(REPLY))
}
