//! Decides who may call the server, and what each caller may do.

pub(crate) mod log;
pub(crate) mod origin;
mod owner;
mod permissions;
mod token_file;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, header};
use leasehold::config::Pattern;
use leasehold::{Code, ConfigError};
use leasehold_query::patterns::is_name;
use tokio::sync::watch;

use self::owner::ServerOwner;
use self::token_file::{Token, Tokens};
use crate::net::Peer;
use crate::options::{Action, Log};
use crate::problem::{Problem, Result};

/// Carries the token if a proxy uses `Authorization` for a login of its own.
const TOKEN_HEADER: &str = "leasehold-token";
const RELOAD_INTERVAL: Duration = Duration::from_millis(250);

/// What a token allows on a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    Read,
    Lock,
    Admin,
    Output,
    Trigger,
}

impl Action {
    /// Returns the right that a token needs for it.
    pub(crate) fn right(self) -> Right {
        match self {
            Self::Break | Self::Pause => Right::Admin,
            Self::Output => Right::Output,
            Self::Trigger => Right::Trigger,
        }
    }
}

impl Right {
    /// A right that a later version has added is never part of an older one, so an upgrade gives no token more.
    fn includes(self, other: Self) -> bool {
        self == other || other == Self::Read || (self, other) == (Self::Admin, Self::Lock)
    }
}

/// The bearer tokens of a server. Without an auth file, it serves only its owner.
#[derive(Debug)]
pub(crate) struct Access {
    file: Option<PathBuf>,
    /// Whether the file was a regular one at the start. A pipe can be read only once.
    is_reloadable: bool,
    tokens: watch::Sender<Tokens>,
    owner: ServerOwner,
}

impl Access {
    pub(crate) fn open(file: Option<PathBuf>, log: &dyn Log) -> Result<Self, ConfigError> {
        let owner = ServerOwner::of_process();
        let mut tokens = Tokens::default();
        let is_reloadable = file.as_ref().is_some_and(|file| file.is_file());
        if let Some(file) = &file {
            tokens = Tokens::read(file, &owner)?;
            if tokens.is_empty() {
                log.warn("the auth file has no tokens, so every request that needs one is refused");
            } else {
                permissions::check_readers(file)?;
            }
        }
        Ok(Self { file, is_reloadable, tokens: watch::Sender::new(tokens), owner })
    }

    pub(crate) fn is_owner_only(&self) -> bool {
        self.file.is_none()
    }

    /// Keeps reading the file, so that tokens can be added and revoked without a restart.
    pub(crate) async fn reload(&self, log: &dyn Log) {
        let Some(file) = self.file.as_ref().filter(|_| self.is_reloadable) else { return };
        let mut last_warning = None;
        let mut last_read = None;
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            // A file that is being saved may be empty or cut short, so a change counts once two reads agree.
            let read = Tokens::read_again(file, &self.owner).map_err(|error| error.message);
            if last_read.replace(read.clone()).as_ref() != Some(&read) {
                continue;
            }
            let warning = match read {
                Ok(read) => self.replace_tokens(read, file),
                Err(error) => Some(format!("the previous tokens stay in use: {error}")),
            };
            if let Some(text) = &warning
                && warning != last_warning
            {
                log.warn(text);
            }
            last_warning = warning;
        }
    }

    /// Returns a warning if all users can read the new tokens. It is too late to hide them, and to refuse the file would
    /// keep a revoked token valid.
    fn replace_tokens(&self, read: Tokens, file: &Path) -> Option<String> {
        let is_empty = read.is_empty();
        self.tokens.send_if_modified(|tokens| std::mem::replace(tokens, read) != *tokens);
        if is_empty {
            return None;
        }
        let error = permissions::check_readers(file).err()?;
        Some(format!("{}; run chmod o-r on it, and replace its secrets", error.message))
    }

    /// Returns a receiver that is notified when the tokens change.
    pub(crate) fn reloads(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.tokens.subscribe()
    }

    /// Identifies the sender of a request.
    pub(crate) fn caller(&self, headers: &HeaderMap, peer: &Peer) -> Result<Caller> {
        if self.is_owner_only() {
            self.owner.admit(headers, peer)?;
        }
        self.bearer(headers)
    }

    /// Checks a request for the metrics. Without an auth file anybody may read them, because Prometheus has its own user.
    pub(crate) fn admit_scraper(&self, headers: &HeaderMap) -> Result<()> {
        self.bearer(headers)?.require_all(Right::Read, &Pattern::parse("*")?)
    }

    fn bearer(&self, headers: &HeaderMap) -> Result<Caller> {
        let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let bearer = authorization.and_then(|value| value.split_once(' '));
        let secret = bearer
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, secret)| secret.trim());
        let own = headers.get(TOKEN_HEADER).and_then(|value| value.to_str().ok());
        self.find(own.map(str::trim).or(secret).map(token_file::digest))
    }

    /// Returns the current rights of a caller whose request is still open.
    pub(crate) fn refresh(&self, caller: &Caller) -> Result<Caller> {
        self.find(caller.0.as_ref().map(|token| token.digest))
    }

    fn find(&self, digest: Option<[u8; 32]>) -> Result<Caller> {
        if self.is_owner_only() {
            return Ok(Caller(None));
        }
        let token = digest.and_then(|digest| self.tokens.borrow().get(&digest));
        let token = token.ok_or_else(|| {
            Problem::new(StatusCode::UNAUTHORIZED, Code::FORBIDDEN, "the request has no valid token").hint(
                "send the header `Authorization: Bearer SECRET`, or `Leasehold-Token: SECRET` if a proxy has a login of its own",
            )
        })?;
        // Even an empty list or an error would tell it about the store.
        if token.rights.is_empty() {
            return Err(Problem::forbidden("this token has no rights")
                .hint("add a pattern to `read`, `lock` or `admin` in the server's auth file"));
        }
        Ok(Caller(Some(token)))
    }
}

/// The sender of a request. It has no token if the server has no auth file.
#[derive(Debug, Clone)]
pub(crate) struct Caller(Option<Arc<Token>>);

impl Caller {
    /// Returns the name of the caller's token.
    pub(crate) fn user(&self) -> Option<&str> {
        self.0.as_ref().map(|token| token.name.as_str())
    }

    /// Returns bytes that differ between tokens, and that other callers do not know.
    pub(crate) fn identity(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |token| &token.digest)
    }

    fn has(&self, right: Right, matches: impl Fn(&Pattern) -> bool) -> bool {
        self.0.as_ref().is_none_or(|token| {
            token.rights.iter().any(|(own, pattern)| own.includes(right) && matches(pattern))
        })
    }

    /// Returns the patterns of the names on which the caller has this right. That is only `*` if it has it on all.
    pub(crate) fn patterns(&self, right: Right) -> Vec<&str> {
        let Some(token) = &self.0 else { return vec!["*"] };
        let granted = token.rights.iter().filter(|(own, _)| own.includes(right));
        let patterns: BTreeSet<_> = granted.map(|(_, pattern)| pattern.as_str()).collect();
        let has_all = patterns.iter().any(|pattern| pattern.chars().all(|c| c == '*'));
        if has_all { vec!["*"] } else { patterns.into_iter().collect() }
    }

    pub(crate) fn has_anywhere(&self, right: Right) -> bool {
        self.has(right, |_| true)
    }

    pub(crate) fn may_read(&self, name: &str) -> bool {
        self.has(Right::Read, |pattern| pattern.matches(name))
    }

    /// Returns whether the caller may read any lock that a pause with this pattern affects.
    pub(crate) fn may_see_pause(&self, paused: &str) -> bool {
        self.has(Right::Read, |pattern| leasehold_query::patterns::overlap(pattern.as_str(), paused))
    }

    pub(crate) fn require(&self, right: Right, name: &str) -> Result<()> {
        if self.has(right, |pattern| pattern.matches(name)) { Ok(()) } else { Err(denied(right, name)) }
    }

    /// Requires a right on every name that `names` matches.
    pub(crate) fn require_all(&self, right: Right, names: &Pattern) -> Result<()> {
        // A `*` covers any wildcard, but a `?` would also match the character `*`.
        let covers =
            |own: &Pattern| own.matches(names.as_str()) && (is_name(names) || !own.as_str().contains('?'));
        if self.has(right, covers) { Ok(()) } else { Err(denied(right, names.as_str())) }
    }
}

fn denied(right: Right, name: &str) -> Problem {
    let right = format!("{right:?}").to_lowercase();
    Problem::forbidden(format!("this token has no {right} right on {name}"))
        .hint(format!("add a pattern to `{right}` in the server's auth file"))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;
    use std::sync::Mutex;

    use super::*;

    const SECRET: &str = "0123456789abcdef";

    #[derive(Debug, Default)]
    struct Warnings(Mutex<Vec<String>>);

    impl Log for Warnings {
        fn notice(&self, _: &str) {}

        fn warn(&self, text: &str) {
            self.0.lock().unwrap().push(text.to_owned());
        }
    }

    fn write(path: &Path, text: &str) {
        fs::write(path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_can_be_revoked_if_the_file_was_missing_just_after_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens.toml");
        write(&path, &format!("[[token]]\nname = 'ci'\nsecret = '{SECRET}'\nlock = ['*']"));
        let log = Warnings::default();
        let access = Access::open(Some(path.clone()), &log).unwrap();
        let is_valid = || access.find(Some(token_file::digest(SECRET))).is_ok();

        // Some editors remove a file before they write it again.
        fs::remove_file(&path).unwrap();
        let edit = async {
            tokio::time::sleep(RELOAD_INTERVAL * 4).await;
            assert!(is_valid());
            write(&path, "");
            tokio::time::sleep(RELOAD_INTERVAL * 4).await;
        };
        tokio::select! {
            () = access.reload(&log) => panic!("the server has stopped reading the file"),
            () = edit => {}
        }

        assert!(!is_valid());
        let warnings = log.0.lock().unwrap();
        assert!(warnings[0].starts_with("the previous tokens stay in use"), "{warnings:?}");
    }
}
