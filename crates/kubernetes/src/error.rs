//! Classifies the failures of requests.

use std::error::Error as _;

use http::StatusCode;
use leasehold_adapter::Failure;
use leasehold_core::{Code, StoreErrorKind};
use serde_json::Value;

/// Converts a failure to get any response.
pub(crate) fn transport(error: kube::Error) -> Failure {
    let causes: Vec<String> =
        std::iter::successors(error.source(), |cause| (*cause).source()).map(ToString::to_string).collect();
    let reason = causes.last().cloned().unwrap_or_else(|| error.to_string());
    if matches!(error, kube::Error::Auth(_)) || causes.iter().any(|cause| cause.starts_with("auth ")) {
        // A login plug-in's output may have credentials.
        return Failure::new(StoreErrorKind::Unavailable, "cannot get a token from the login plug-in")
            .help("check the kubeconfig's user with: kubectl auth whoami");
    }
    if reason.contains("invalid peer certificate") {
        return Failure::new(
            StoreErrorKind::Denied,
            format!("the API server's certificate is not trusted: {reason}"),
        )
        .help("check certificate-authority and server in the kubeconfig");
    }
    let failure = Failure::new(StoreErrorKind::Unavailable, format!("cannot reach the API server: {reason}"))
        .help("check the cluster with: kubectl get --raw /readyz");
    if causes.iter().any(|cause| cause.contains("(Connect)")) { failure } else { failure.unknown() }
}

/// Converts a response that reports a failure.
pub(crate) fn status(code: StatusCode, body: &Value, namespace: &str) -> Failure {
    let reason =
        body["message"].as_str().map_or_else(|| code.to_string(), |text| text.chars().take(400).collect());
    let failure = |kind| Failure::new(kind, reason.clone());
    match code {
        StatusCode::UNAUTHORIZED => Failure::new(
            StoreErrorKind::Denied,
            "the API server has refused the credentials",
        )
        .help(
            "renew the token or certificate of the kubeconfig's user, and check it with: kubectl auth whoami",
        ),
        StatusCode::FORBIDDEN if reason.contains("exceeded quota") => failure(StoreErrorKind::Full).help(
            "raise the namespace's quota for count/leases.coordination.k8s.io, or run: leasehold prune",
        ),
        StatusCode::FORBIDDEN => {
            failure(StoreErrorKind::Denied).code(Code::RIGHTS).help(grant_help(namespace))
        }
        StatusCode::NOT_FOUND if body["details"]["kind"] == "namespaces" => {
            failure(StoreErrorKind::Denied).help(format!("create it: kubectl create namespace {namespace}"))
        }
        StatusCode::TOO_MANY_REQUESTS => throttled(),
        _ if reason.contains("database space exceeded") => {
            failure(StoreErrorKind::Full).help("free space in the cluster's etcd")
        }
        _ if code == StatusCode::PAYLOAD_TOO_LARGE || reason.contains("Too long") => {
            failure(StoreErrorKind::Full)
                .help("remove the annotations that other programs have added to the Lease")
        }
        _ if code.is_client_error() && body["kind"] == "Status" => {
            failure(StoreErrorKind::Unexpected).help("check the cluster's admission policies for Leases")
        }
        _ => failure(StoreErrorKind::Unavailable)
            .help("check the cluster with: kubectl get --raw /readyz")
            .unknown(),
    }
}

pub(crate) fn throttled() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "the API server is limiting this client's requests (429)")
        .help("use fewer locks or longer TTLs, or give the service account a FlowSchema")
}

/// The verbs of the Role.
pub(crate) const VERBS: [&str; 6] = ["get", "list", "watch", "create", "update", "delete"];

pub(crate) fn grant_help(namespace: &str) -> String {
    let verbs = VERBS.join(",");
    format!(
        "kubectl -n {namespace} create role leasehold --resource=leases --verb={verbs}; then bind it: \
         kubectl -n {namespace} create rolebinding leasehold --role=leasehold --serviceaccount={namespace}:ACCOUNT"
    )
}
