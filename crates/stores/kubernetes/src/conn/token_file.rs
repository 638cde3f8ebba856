//! A token in a file, which kubelet or an operator replaces. `kube` cannot use a file that ends in a newline.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use http::HeaderValue;
use kube::config::AuthInfo;
use leasehold_adapter::{Failure, Result};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::text_file::read_text;
use leasehold_core::{BootTime, StoreErrorKind};

/// The interval at which client-go reads the file.
const MAX_AGE: Duration = Duration::from_secs(60);

pub(super) struct TokenFile {
    path: PathBuf,
    /// The `Authorization` header, and when the file was last tried.
    header: Mutex<(HeaderValue, BootTime)>,
}

impl TokenFile {
    /// Takes the token file out of `login`, unless other credentials take precedence.
    pub(super) async fn take(login: &mut AuthInfo, now: BootTime) -> Result<Option<Self>> {
        let has_other = login.auth_provider.is_some() || login.password.is_some() || login.token.is_some();
        let Some(path) = login.token_file.take().filter(|_| !has_other).map(PathBuf::from) else {
            return Ok(None);
        };
        let header = Mutex::new((read(path.clone()).await?, now));
        Ok(Some(Self { path, header }))
    }

    /// Returns the `Authorization` header. It keeps the previous token while the file is unusable.
    pub(super) async fn header(&self, now: BootTime) -> HeaderValue {
        let cached = || self.header.lock().ignore_poison();
        if now.since(cached().1) >= MAX_AGE {
            cached().1 = now;
            if let Ok(header) = read(self.path.clone()).await {
                cached().0 = header;
            }
        }
        cached().0.clone()
    }
}

async fn read(path: PathBuf) -> Result<HeaderValue> {
    let unusable = |reason: String| {
        Failure::new(
            StoreErrorKind::Denied,
            format!("cannot use the token file {}: {reason}", path.display()),
        )
        .help("check tokenFile in the kubeconfig, or automountServiceAccountToken in the pod")
    };
    let file = path.clone();
    let text = tokio::task::spawn_blocking(move || std::fs::File::open(file).and_then(read_text)).await;
    let text = text.unwrap_or_else(|error| Err(error.into())).map_err(|error| unusable(error.to_string()))?;
    let token = text.trim();
    let header = HeaderValue::try_from(format!("Bearer {token}")).ok().filter(|_| !token.is_empty());
    let mut header = header.ok_or_else(|| unusable("it must contain one token".to_owned()))?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_token_is_trimmed_and_read_again_after_a_minute() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let start = BootTime::default();
        std::fs::write(&file, "\u{feff}one\r\n").unwrap();
        let mut login =
            AuthInfo { token_file: Some(file.path().display().to_string()), ..AuthInfo::default() };
        let token = TokenFile::take(&mut login, start).await.unwrap().unwrap();
        for (text, seconds, expected) in [("two", 59, "one"), ("two\n", 60, "two"), ("", 120, "two")] {
            std::fs::write(&file, text).unwrap();
            let header = token.header(start.after(Duration::from_secs(seconds))).await;
            assert_eq!(header, format!("Bearer {expected}"));
        }
    }
}
