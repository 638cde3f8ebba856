//! Kubernetes in production.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use leasehold_testbed::wait;
use serde_json::json;

use super::{Deployment, Exhaustible, PASSWORD};
use crate::servers::kubernetes::LoginPlugin;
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

    /// Asks whether a new Lease would be accepted.
    fn try_to_create(&self) -> io::Result<()> {
        self.0.leases("POST", "?dryRun=All", r#"{"metadata": {"name": "trial"}}"#).map(drop)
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

    fn url_with_login_program(&self, addresses: &[SocketAddr], program: &Path) -> String {
        self.0.url_as(kubernetes::NAMESPACE, addresses[0], &LoginPlugin::user_around(program))
    }

    fn behind_dead_address(&self, _dead: SocketAddr) -> Vec<SocketAddr> {
        self.addresses()
    }

    /// Restarts the server.
    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.0.set_static_token(password).map_err(io::Error::other)
    }
}

impl Exhaustible for Kubernetes {
    /// Sets a quota that allows no further Lease.
    fn exhaust(&mut self) -> io::Result<()> {
        let none = json!({"count/leases.coordination.k8s.io": "0"});
        let quota = json!({"metadata": {"name": "leases"}, "spec": {"hard": none}});
        self.0.admin("POST", &quotas(), &quota.to_string())?;
        // The server enforces the status, which a controller manager would write.
        let status = json!({"status": {"hard": none, "used": none}});
        self.0.admin("PATCH", &format!("{}/leases/status", quotas()), &status.to_string())?;
        wait::try_until("the quota applies", || {
            Ok(self.try_to_create().is_err_and(|error| error.to_string().contains("exceeded quota")))
        })
    }

    fn make_room(&mut self) -> io::Result<()> {
        self.0.admin("DELETE", &format!("{}/leases", quotas()), "")?;
        wait::try_until("the quota is lifted", || Ok(self.try_to_create().is_ok()))
    }
}

fn quotas() -> String {
    format!("/api/v1/namespaces/{}/resourcequotas", kubernetes::NAMESPACE)
}
