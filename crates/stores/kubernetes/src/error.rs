//! Classifies the failures of requests.

use std::error::Error as _;

use http::StatusCode;
use leasehold_adapter::Failure;
use leasehold_core::{Code, StoreErrorKind};
use serde_json::Value;

const ADMISSION_HELP: &str = "check the cluster's admission policies and webhooks for Leases";

/// Converts a failure to create a client, which contacts no server.
pub(crate) fn setup(error: kube::Error, has_plugin_certificate: bool) -> Failure {
    match error {
        // The reason may quote the key.
        kube::Error::RustlsTls(_) if has_plugin_certificate => {
            Failure::new(StoreErrorKind::Denied, "cannot use the login plug-in's certificate and key")
                .help("check the kubeconfig's user and certificate-authority with: kubectl auth whoami")
        }
        kube::Error::Auth(_) => transport(error),
        other => Failure::new(StoreErrorKind::Denied, format!("cannot use the kubeconfig: {other}"))
            .help("check it with: kubectl auth whoami"),
    }
}

/// Converts a failure to get any response.
pub(crate) fn transport(error: kube::Error) -> Failure {
    let causes: Vec<String> =
        std::iter::successors(error.source(), |cause| (*cause).source()).map(ToString::to_string).collect();
    let reason = causes.last().cloned().unwrap_or_else(|| error.to_string());
    if matches!(error, kube::Error::Auth(_)) || causes.iter().any(|cause| cause.starts_with("auth ")) {
        // The output of its command may have credentials.
        return Failure::new(
            StoreErrorKind::Denied,
            "cannot get a token from the kubeconfig's auth-provider",
        )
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
        StatusCode::FORBIDDEN if reason.contains("status unknown for quota") => failure(StoreErrorKind::Full)
            .help(format!("check the quota: kubectl -n {namespace} describe quota")),
        // The admission plug-ins of a server that is starting say this.
        StatusCode::FORBIDDEN if reason.contains("not yet ready to handle request") => {
            failure(StoreErrorKind::Unavailable).help("check the cluster with: kubectl get --raw /readyz")
        }
        StatusCode::FORBIDDEN => {
            failure(StoreErrorKind::Denied).code(Code::RIGHTS).help(forbidden_help(body, namespace))
        }
        _ if is_missing_namespace(code, body) => {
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
            failure(StoreErrorKind::Unexpected).help(ADMISSION_HELP)
        }
        _ if code.is_server_error() || code == StatusCode::REQUEST_TIMEOUT => {
            failure(StoreErrorKind::Unavailable)
                .help("check the cluster with: kubectl get --raw /readyz")
                .unknown()
        }
        // A proxy has answered, perhaps because the kubeconfig is wrong.
        _ => Failure::unrecognized(reason.clone()).interrupting(),
    }
}

/// Returns whether the server's authorizer has refused the request. Admission and proxies use the same code.
pub(crate) fn is_missing_right(code: StatusCode, body: &Value) -> bool {
    let after_user = body["message"].as_str().and_then(|message| message.split_once("forbidden: User \""));
    code == StatusCode::FORBIDDEN && after_user.is_some_and(|(_, rest)| rest.contains("\" cannot "))
}

pub(crate) fn is_missing_namespace(code: StatusCode, body: &Value) -> bool {
    code == StatusCode::NOT_FOUND && body["details"]["kind"] == "namespaces"
}

fn forbidden_help(body: &Value, namespace: &str) -> String {
    let mut causes = body["details"]["causes"].as_array().into_iter().flatten();
    if is_missing_right(StatusCode::FORBIDDEN, body) {
        grant_help(namespace)
    } else if causes.any(|cause| cause["reason"] == "NamespaceTerminating") {
        format!("the namespace {namespace} is being deleted: use another, or create it again once it is gone")
    } else if body["kind"] == "Status" {
        ADMISSION_HELP.to_owned()
    } else {
        "a proxy or firewall has refused the request: check server and proxy-url in the kubeconfig".to_owned()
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
