//! Reads the auth file. Only the digests of its secrets are kept, and no error quotes the file.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use leasehold::config::Pattern;
use leasehold::{Code, ConfigError};
use serde::Deserialize;

use super::Right;

const MAX_BYTES: u64 = 1 << 20;
const MIN_SECRET_LENGTH: usize = 16;
const FORM: &str =
    "write, for each token:\n[[token]]\nname = \"ci\"\nsecret = \"…\"\nread = [\"*\"]\nlock = [\"deploy:*\"]";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Contents {
    #[serde(default)]
    token: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    secret: String,
    #[serde(default)]
    read: Vec<String>,
    #[serde(default)]
    lock: Vec<String>,
    #[serde(default)]
    admin: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) name: String,
    pub(super) digest: [u8; 32],
    pub(super) rights: Vec<(Right, Pattern)>,
}

/// The tokens by the digest of their secret, so that the time of a lookup says nothing about a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tokens(HashMap<[u8; 32], Arc<Token>>);

impl Tokens {
    pub(super) fn read(path: &Path) -> Result<Self, ConfigError> {
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text));
        let tokens = match read {
            Ok(length) if length as u64 > MAX_BYTES => Err("it is larger than 1 MiB".to_owned()),
            Ok(_) => Self::parse(text.trim_start_matches('\u{feff}')),
            Err(error) => Err(error.to_string()),
        };
        tokens.map_err(|problem| {
            ConfigError::new(format!("cannot use the auth file {}: {problem}", path.display()))
                .code(Code::CONFIG)
                .help(FORM)
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let Contents { token: entries } = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!(
                "invalid syntax, or an unknown or missing key, at line {}",
                before.matches('\n').count() + 1
            )
        })?;
        let mut tokens = HashMap::new();
        for (Entry { name, secret, read, lock, admin }, number) in entries.into_iter().zip(1..) {
            let invalid = |problem: &str| format!("token {number} {problem}");
            if name.is_empty() || name.len() > 64 || name.contains(char::is_control) {
                return Err(invalid("needs a name of 1 to 64 bytes"));
            }
            let secret = secret.trim();
            if secret.len() < MIN_SECRET_LENGTH || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(invalid("needs a secret of at least 16 ASCII characters, without spaces"));
            }
            let mut rights = Vec::new();
            for (right, patterns) in [(Right::Read, read), (Right::Lock, lock), (Right::Admin, admin)] {
                for pattern in patterns {
                    rights.push((
                        right,
                        Pattern::parse(&pattern).map_err(|_| invalid("has an invalid pattern"))?,
                    ));
                }
            }
            let digest = digest(secret);
            if tokens.insert(digest, Arc::new(Token { name, digest, rights })).is_some() {
                return Err(invalid("has the secret of an earlier one"));
            }
        }
        Ok(Self(tokens))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, digest: &[u8; 32]) -> Option<Arc<Token>> {
        self.0.get(digest).cloned()
    }
}

pub(super) fn digest(secret: &str) -> [u8; 32] {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, secret.as_bytes()).as_ref());
    digest
}

pub(super) fn is_public(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.permissions().mode() & 0o004 != 0)
}
