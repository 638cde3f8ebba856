//! Gives the shared TLS configuration to the driver.

use leasehold_core::store_support::TlsClient;
use rustls::ClientConfig;
use tokio_postgres::Socket;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres_rustls::MakeRustlsConnect;

/// A TLS stream.
pub(super) type Stream = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;

/// Makes a connector with the current certificates and the URL's server name.
pub(super) struct MakeTls<'a>(pub(super) &'a TlsClient);

impl MakeTlsConnect<Socket> for MakeTls<'_> {
    type Stream = Stream;
    type TlsConnect = <MakeRustlsConnect as MakeTlsConnect<Socket>>::TlsConnect;
    type Error = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Error;

    fn make_tls_connect(&mut self, host: &str) -> Result<Self::TlsConnect, Self::Error> {
        let mut driver = MakeRustlsConnect::new(ClientConfig::clone(&self.0.current().config));
        let name = self.0.options().server_name.as_deref().unwrap_or(host);
        MakeTlsConnect::<Socket>::make_tls_connect(&mut driver, name)
    }
}
