//! Health checks: the server's version, the user's permissions and TLS.

use futures_util::future::try_join_all;
use http::Method;
use leasehold_adapter::{Failure, Result};
use leasehold_core::{Check, Code};
use serde_json::json;

use crate::conn::Api;
use crate::error::{VERBS, grant_help};

pub(crate) async fn describe(api: &Api) -> Result<String> {
    let reply = api.call(Method::GET, "/version", None, &[]).await?;
    let version = reply.body["gitVersion"].as_str().unwrap_or("of an unknown version");
    Ok(format!("Kubernetes {version} at {}, namespace {}", api.server, api.namespace))
}

pub(crate) async fn checkup(api: &Api) -> Result<Vec<Check>> {
    let missing = VERBS.map(|verb| async move {
        let attributes = json!({"namespace": api.namespace, "group": "coordination.k8s.io", "resource": "leases", "verb": verb});
        let review = json!({"spec": {"resourceAttributes": attributes}});
        let reply = api.call(Method::POST, "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", Some(&review), &[]).await?;
        Ok::<_, Failure>((reply.body["status"]["allowed"] != true).then_some(verb))
    });
    let missing: Vec<_> = try_join_all(missing).await?.into_iter().flatten().collect();
    let says = format!("missing on Leases: {}", missing.join(", "));
    let fix = grant_help(&api.namespace);
    let rights = match missing[..] {
        [] => Check::ok("rights", format!("{} on Leases", VERBS.join(", "))),
        ["watch"] => Check::warning("rights", Code::RIGHTS, format!("{says}; waiters poll"), fix),
        _ => Check::failed("rights", Code::RIGHTS, says, fix),
    };
    let tls = if api.is_verified {
        Check::ok("cleartext", "TLS")
    } else {
        let fix = "use an https server with a certificate-authority in the kubeconfig";
        Check::warning(
            "cleartext",
            Code::CLEARTEXT,
            "the credentials go to a server that is not verified",
            fix,
        )
    };
    Ok(vec![rights, tls])
}
