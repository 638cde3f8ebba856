//! A login plug-in for a kubeconfig, which records its runs.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

const API_VERSION: &str = "client.authentication.k8s.io/v1";

/// A plug-in whose behaviour a test can change between its runs.
#[derive(Debug)]
pub struct LoginPlugin(TempDir);

impl LoginPlugin {
    /// Creates a plug-in that takes `delay`, and then issues `status`, such as `{"token": ".."}`.
    ///
    /// # Errors
    ///
    /// Fails if its files cannot be written.
    pub fn new(delay: Duration, status: &Value) -> io::Result<Self> {
        let plugin = Self(TempDir::new()?);
        plugin.issue(delay, status).map(|()| plugin)
    }

    /// Returns the kubeconfig user of a plug-in that issues the token which `program` prints.
    #[must_use]
    pub fn user_around(program: &Path) -> Value {
        let reply = credential(&json!({"token": "%s"}));
        user(&format!(r#"token=$("$0") && printf '{reply}' "$token""#), program)
    }

    /// Returns the kubeconfig user.
    #[must_use]
    pub fn user(&self) -> Value {
        user(r#"cd "$0" && printf '%s\n' "$KUBERNETES_EXEC_INFO" >> runs && . ./script"#, self.0.path())
    }

    /// Makes later runs take `delay`, and then issue `status`.
    ///
    /// # Errors
    ///
    /// Fails if its files cannot be written.
    pub fn issue(&self, delay: Duration, status: &Value) -> io::Result<()> {
        self.set_script(&format!("sleep {}; printf %s '{}'", delay.as_secs_f64(), credential(status)))
    }

    /// Makes later runs execute this shell script.
    ///
    /// # Errors
    ///
    /// Fails if its files cannot be written.
    pub fn set_script(&self, script: &str) -> io::Result<()> {
        let new = self.0.path().join("new");
        std::fs::write(&new, script)?;
        std::fs::rename(new, self.0.path().join("script"))
    }

    /// Returns the `ExecCredential` that each run has been given.
    #[must_use]
    pub fn runs(&self) -> Vec<Value> {
        let runs = std::fs::read_to_string(self.0.path().join("runs")).unwrap_or_default();
        runs.lines().map(|line| serde_json::from_str(line).unwrap_or_default()).collect()
    }
}

fn credential(status: &Value) -> Value {
    json!({"apiVersion": API_VERSION, "kind": "ExecCredential", "status": status})
}

fn user(script: &str, argument: &Path) -> Value {
    let arguments = json!(["-c", script, argument]);
    json!({"exec": {"apiVersion": API_VERSION, "command": "/bin/sh", "args": arguments, "interactiveMode": "IfAvailable"}})
}
