//! Access to Kubernetes: login plug-ins, kubeconfig files, and the reasons for a refusal.

use std::time::Duration;

use leasehold::{Error, Leasehold, StoreErrorKind};
use leasehold_harness::servers::kubernetes::{ADMIN, Kubernetes, LoginPlugin, NAMESPACE};
use leasehold_harness::servers::or_skip;
use leasehold_testbed::wait;
use serde_json::{Value, json};

use super::Host;

const RUN: &str = "leasehold run a -- echo ran";

fn url_as(cluster: &Kubernetes, user: &Value) -> String {
    cluster.url_as(NAMESPACE, cluster.api.address(), user)
}

fn token(cluster: &Kubernetes) -> Value {
    json!({"token": cluster.token_of(NAMESPACE, "leasehold").unwrap()})
}

/// Returns `status` with an expiry this many seconds from now.
fn expiring(mut status: Value, seconds: u32) -> Value {
    let mut date = std::process::Command::new("date");
    let time = date.args(["-u", "-d", &format!("{seconds} seconds"), "+%FT%TZ"]).output().unwrap().stdout;
    status["expirationTimestamp"] = String::from_utf8(time).unwrap().trim().into();
    status
}

/// Makes the server refuse the tokens that it has issued so far.
fn revoke(cluster: &Kubernetes, token: &Value) {
    let accounts = format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts");
    cluster.admin("DELETE", &format!("{accounts}/leasehold"), "").unwrap();
    cluster.admin("POST", &accounts, r#"{"metadata": {"name": "leasehold"}}"#).unwrap();
    let host = Host::new(url_as(cluster, token));
    wait::until("the old token is refused", || host.run("leasehold status a").0 == 77);
}

#[test]
fn a_slow_plugin_runs_once_and_knows_whether_it_has_a_terminal() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    for (seconds, status, flags) in [
        (2, token(&cluster), "--once daily"),
        (6, expiring(token(&cluster), 900), ""),
        (6, token(&cluster), "--wait 1s --store-down skip"),
        (2, cluster.certificate_of("leasehold").unwrap(), ""),
    ] {
        let plugin = LoginPlugin::new(Duration::from_secs(seconds), &status).unwrap();
        let host = Host::new(url_as(&cluster, &plugin.user()));
        assert_eq!(host.expect(&format!("leasehold run a {flags} -- echo ran"), 0, &[]), "ran\n");
        let request = json!({
            "apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "spec": {"interactive": false},
        });
        assert_eq!(plugin.runs(), [request]);
    }

    let plugin = LoginPlugin::new(Duration::ZERO, &token(&cluster)).unwrap();
    let mut user = plugin.user();
    user["exec"]["provideClusterInfo"] = true.into();
    Host::new(url_as(&cluster, &user)).expect(&format!("script -qec '{RUN}' /dev/null"), 0, &["ran"]);
    let request = &plugin.runs()[0]["spec"];
    assert_eq!(request["interactive"], true);
    assert_eq!(request["cluster"]["server"], format!("https://{}", cluster.api.address()));
}

#[test]
fn a_failing_plugin_is_a_refused_login_and_shows_no_secret() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let plugin = LoginPlugin::new(Duration::ZERO, &Value::Null).unwrap();
    let is_refused = |user: &Value, reason: &str| {
        let host = Host::new(url_as(&cluster, user));
        for flags in ["--store-down skip", "--store-down run --wait 1s"] {
            let output = host.expect(&format!("leasehold -vv run a {flags} -- touch ran"), 77, &[reason]);
            assert!(!output.contains("hunter2") && !host.path("ran").exists(), "{output}");
        }
    };
    for (script, reason) in [
        ("echo hunter2; echo hunter2 >&2; exit 3", "failed (exit status: 3)"),
        ("sleep 6; exit 1", "failed (exit status: 1)"),
        ("echo hunter2", "did not print an ExecCredential"),
        (r#"echo '{"status": {"token": "hunter2"}}'"#, "refused the credentials"),
        (
            r#"echo '{"status": {"clientCertificateData": "a", "clientKeyData": "hunter2"}}'"#,
            "certificate and key",
        ),
    ] {
        plugin.set_script(script).unwrap();
        is_refused(&plugin.user(), reason);
    }
    let absent = json!({"command": "absent", "args": ["hunter2"], "installHint": "ask the platform team"});
    is_refused(&json!({"exec": absent}), "ask the platform team");
    is_refused(&json!({"exec": {"command": "true", "interactiveMode": "Always"}}), "needs a terminal");
}

#[tokio::test]
async fn a_credential_is_renewed_before_it_expires() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    // Only the second certificate has any rights, so a lease shows that the client has changed to it.
    let plugin =
        LoginPlugin::new(Duration::ZERO, &expiring(cluster.certificate_of("nobody").unwrap(), 30)).unwrap();
    let client = Leasehold::connect(&url_as(&cluster, &plugin.user())).await.unwrap();
    assert!(client.lock("a").try_acquire().await.is_err());
    plugin.issue(Duration::ZERO, &expiring(cluster.certificate_of("leasehold").unwrap(), 50)).unwrap();
    wait::until("the idle client renews its credential", || plugin.runs().len() == 2);

    // The third run outlasts the TTL, and ends before the second credential does.
    plugin.issue(Duration::from_secs(8), &token(&cluster)).unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let lease = client.lock("a").ttl(Duration::from_secs(6)).acquire().await.unwrap();
    wait::until("the credential is renewed again", || plugin.runs().len() == 3);
    assert!(tokio::time::timeout(Duration::from_secs(15), lease.lost()).await.is_err(), "the lease was lost");
    lease.release().await.unwrap();
    assert_eq!(plugin.runs().len(), 3);
}

#[tokio::test]
async fn a_revoked_token_is_replaced_and_a_failure_to_do_so_does_not_fail_open() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let old = token(&cluster);
    let plugins = [(); 3].map(|()| LoginPlugin::new(Duration::ZERO, &old).unwrap());
    let mut clients = Vec::new();
    for plugin in &plugins {
        clients.push(Leasehold::connect(&url_as(&cluster, &plugin.user())).await.unwrap());
    }
    // The first client has sent no request when its token is revoked.
    for client in &clients[1..] {
        client.inspect("a").await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    revoke(&cluster, &old);

    for (plugin, client) in plugins.iter().zip(&clients).take(2) {
        plugin.issue(Duration::from_secs(6), &token(&cluster)).unwrap();
        client.lock("a").attempt().await.unwrap().release().await.unwrap();
        assert_eq!(plugin.runs().len(), 2);
    }
    for script in ["sleep 6; exit 1", "sleep 12; exit 1"] {
        plugins[2].set_script(script).unwrap();
        for _ in 0..2 {
            let held = clients[2].lock("a").fail_open().attempt().await;
            assert!(
                matches!(&held, Err(Error::Store(error)) if error.kind == StoreErrorKind::Denied),
                "{held:?}"
            );
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
}

#[test]
fn kubeconfig_files_are_merged_as_by_kubectl() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let good = cluster.kubeconfig(cluster.api.address(), &token(&cluster)).unwrap();
    let good = good.display();
    let host = Host::new(format!("kubernetes://{NAMESPACE}"));
    std::fs::write(host.path("blank"), "apiVersion: v1\nkind: Config\ncurrent-context: \"\"\n").unwrap();
    std::fs::write(host.path("broken"), "users: [").unwrap();
    for files in [format!("{good}:missing"), format!("missing::blank:{good}")] {
        host.expect(&format!("env KUBECONFIG={files} {RUN}"), 0, &["ran"]);
    }
    host.expect(&format!("env KUBECONFIG=missing:gone {RUN}"), 77, &["missing: No such file"]);
    host.expect(&format!("env KUBECONFIG={good}:broken {RUN}"), 77, &["not valid YAML"]);
}

#[test]
fn a_refusal_that_no_role_would_lift_names_its_cause() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let is_refused = |host: &Host, line: &str, parts: &[&str]| {
        let output = host.expect(line, 77, parts);
        assert!(!output.contains("create role"), "{output}");
    };
    let absent = Host::new(cluster.url_as("absent", cluster.api.address(), &json!({"token": ADMIN})));
    for line in [RUN, "leasehold status a", "leasehold list", "leasehold jobs", "leasehold history a"] {
        is_refused(&absent, line, &["namespaces \"absent\" not found", "kubectl create namespace absent"]);
    }

    let user = json!({"token": cluster.add_namespace("leaving").unwrap()});
    cluster.admin("DELETE", "/api/v1/namespaces/leaving", "").unwrap();
    let trial = r#"{"metadata": {"name": "trial"}}"#;
    let leases = "/apis/coordination.k8s.io/v1/namespaces/leaving/leases?dryRun=All";
    wait::until("the namespace takes no Leases", || cluster.admin("POST", leases, trial).is_err());
    let leaving = Host::new(cluster.url_as("leaving", cluster.api.address(), &user));
    is_refused(&leaving, RUN, &["the namespace leaving is being deleted"]);

    let rule = json!({
        "apiGroups": ["coordination.k8s.io"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["leases"],
    });
    let validation = json!({
        "expression": format!("request.namespace != '{NAMESPACE}'"), "message": "no Leases here", "reason": "Forbidden",
    });
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    let binding = json!({"policyName": "strict", "validationActions": ["Deny"]});
    for (kind, spec) in
        [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)]
    {
        let object = json!({"metadata": {"name": "strict"}, "spec": spec});
        cluster
            .admin("POST", &format!("/apis/admissionregistration.k8s.io/v1/{kind}"), &object.to_string())
            .unwrap();
    }
    wait::until("the policy applies", || cluster.leases("POST", "?dryRun=All", trial).is_err());
    is_refused(&Host::new(cluster.url()), RUN, &["no Leases here", "admission policies"]);
}
