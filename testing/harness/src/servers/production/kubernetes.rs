//! Kubernetes in production.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;

use super::{Deployment, PASSWORD};
use crate::servers::{StartError, kubernetes};

/// An API server. The password is a token, which the clients' kubeconfig names the file of.
#[derive(Debug)]
pub struct Kubernetes(kubernetes::Kubernetes);

impl Kubernetes {
    /// Starts the servers.
    ///
    /// # Errors
    ///
    /// Fails if they are not installed or do not start.
    pub fn start() -> Result<Self, StartError> {
        let mut cluster = kubernetes::Kubernetes::start()?;
        cluster.set_static_token(PASSWORD)?;
        Ok(Self(cluster))
    }
}

impl Deployment for Kubernetes {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.0.api.address()]
    }

    fn url(&self, _addresses: &str) -> String {
        format!("kubernetes://{}", kubernetes::NAMESPACE)
    }

    fn url_with_login(&self, addresses: &[SocketAddr], password_file: &Path) -> String {
        self.0.url_as(kubernetes::NAMESPACE, addresses[0], &json!({"tokenFile": password_file}))
    }

    /// Restarts the server.
    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.0.set_static_token(password).map_err(io::Error::other)
    }
}
