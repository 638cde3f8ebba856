//! Where environment variables say that the cluster is.

use std::path::PathBuf;

use leasehold_core::store_support::Lookup;

const HOME: &str = if cfg!(windows) { "USERPROFILE" } else { "HOME" };

#[derive(Debug, Clone)]
pub(super) struct Place {
    /// The files of `KUBECONFIG`.
    pub(super) listed: Vec<PathBuf>,
    /// The kubeconfig in the home directory.
    pub(super) default_file: Option<PathBuf>,
    /// The URL of the API server, from the variables that Kubernetes sets in every pod.
    pub(super) pod_server: Option<String>,
}

impl Place {
    pub(super) fn of(variables: Lookup<'_>) -> Self {
        let is_set = |path: &PathBuf| !path.as_os_str().is_empty();
        let listed = variables("KUBECONFIG").unwrap_or_default();
        let home = variables(HOME).map(PathBuf::from).filter(is_set).or_else(std::env::home_dir);
        Self {
            listed: std::env::split_paths(&listed).filter(is_set).collect(),
            default_file: home.map(|home| home.join(".kube").join("config")),
            pod_server: pod_server(variables),
        }
    }
}

fn pod_server(variables: Lookup<'_>) -> Option<String> {
    let text = |name| variables(name)?.into_string().ok();
    let host = text("KUBERNETES_SERVICE_HOST")?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    Some(match text("KUBERNETES_SERVICE_PORT").as_deref() {
        None | Some("443") => format!("https://{host}"),
        Some(port) => format!("https://{host}:{port}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_the_address_of_its_server() {
        for (host, port, url) in [
            ("10.96.0.1", "443", "https://10.96.0.1"),
            ("fd00::1", "6443", "https://[fd00::1]:6443"),
            ("api.internal", "8443", "https://api.internal:8443"),
        ] {
            let variables = |name: &str| match name {
                "KUBERNETES_SERVICE_HOST" => Some(host.into()),
                "KUBERNETES_SERVICE_PORT" => Some(port.into()),
                _ => None,
            };
            assert_eq!(Place::of(&variables).pod_server.as_deref(), Some(url));
        }
        assert_eq!(Place::of(&|_| None).pod_server, None);
    }
}
