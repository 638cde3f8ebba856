//! The cases of Kubernetes. It does not limit its connections, and a client knows one address of the API servers.

use leasehold_harness::servers::production::kubernetes::Kubernetes;

use super::{cases, or_skip};

store!(api_server: Kubernetes::start();
    Kubernetes::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address, full_store;
);
