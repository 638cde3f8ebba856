//! Posts to the webhook. Its URL is a secret, so no error names any part of it.

use std::error::Error;
use std::time::Duration;

use leasehold::{Code, ConfigError};
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};

use super::message::Message;
use crate::options::NotifyUrl;

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Webhook {
    client: Client,
    url: NotifyUrl,
}

impl Webhook {
    pub(super) fn new(url: &NotifyUrl) -> Result<Self, ConfigError> {
        // reqwest uses the process's provider. This fails only if there already is one.
        drop(rustls::crypto::ring::default_provider().install_default());
        let builder = Client::builder()
            .user_agent(concat!("leasehold/", env!("CARGO_PKG_VERSION")))
            .timeout(TIMEOUT)
            .pool_max_idle_per_host(0)
            // A redirect may turn the POST into a GET, whose success would hide the loss.
            .redirect(Policy::none());
        // Plain HTTP must work on a system without certificates.
        let builder = if url.0.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
        let client = builder.build().map_err(|error| {
            ConfigError::new(format!("--notify-url: {}", describe(error, &url.0)))
                .code(Code::VALUE)
                .help("install the system's CA certificates, or name a file of them in SSL_CERT_FILE")
        })?;
        Ok(Self { client, url: url.clone() })
    }

    /// Makes one attempt, and returns why it failed.
    pub(super) async fn post(&self, message: &Message) -> Result<(), String> {
        let request = self.client.post(self.url.0.clone()).header(CONTENT_TYPE, "application/json");
        let request =
            request.header("Idempotency-Key", &message.id).body(serde_json::json!(message).to_string());
        match request.send().await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(format!("the webhook responded with {}", response.status())),
            Err(error) if error.is_timeout() => {
                Err(format!("the webhook did not respond within {}s", TIMEOUT.as_secs()))
            }
            Err(error) => Err(describe(error, &self.url.0)),
        }
    }
}

/// Returns an error's root cause. That of a wrong certificate names the host.
fn describe(error: reqwest::Error, url: &Url) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    url.host_str().map_or_else(|| cause.clone(), |host| cause.replace(host, "***"))
}
