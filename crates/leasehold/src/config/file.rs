//! The schema and parser of a configuration file.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use leasehold_core::store_support::text_file::read_text;
use leasehold_core::{Code, ConfigError, StoreUrl};
use serde::Deserialize;
use serde::de::{self, Deserializer};

use super::choice::{
    Descendants, OnBusy, OnFail, OnInterrupt, OnLost, OnPaused, OnceAfter, Scope, SignalScope, StoreDown,
    Wait,
};
use super::duration::{DurationValue, HistoryKeep};
use super::error::with_source;
use super::log_to::LogTo;
use super::pattern::Pattern;
use super::{Origin, Setting};
use crate::sys::{self, Access};

/// The contents of one file. An unknown key is an error that lists the valid keys, so a misspelled `ttl`
/// cannot silently fall back to the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Contents {
    pub(super) store: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) scope: Option<Scope>,
    pub(super) timeout: Option<DurationValue>,
    /// Named `stores` because the TOML key `store` cannot be both a string and a table.
    #[serde(default)]
    pub(super) stores: BTreeMap<String, StoreTable>,
    #[serde(default)]
    pub(super) run: LockOptions,
    #[serde(default, rename = "lock")]
    pub(super) rules: Vec<Rule>,
}

/// A named store: one `[stores.NAME]` table.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StoreTable {
    pub(super) url: String,
    pub(super) password_file: Option<PathBuf>,
    pub(super) password_env: Option<String>,
    pub(super) password_command: Option<String>,
    pub(super) timeout: Option<DurationValue>,
}

impl std::fmt::Debug for StoreTable {
    /// Omits the URL and the command, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { url: _, password_file, password_env, password_command: _, timeout } = self;
        f.debug_struct("StoreTable")
            .field("password_file", password_file)
            .field("password_env", password_env)
            .field("timeout", timeout)
            .finish_non_exhaustive()
    }
}

/// Defines both tables from one list of keys, because serde cannot reject unknown keys through `flatten`.
macro_rules! lock_tables {
    ($($key:ident: $type:ty,)+) => {
        /// The lock options of `[run]` and of each `[[lock]]` rule.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(super) struct LockOptions {
            $(pub(super) $key: Option<$type>,)+
        }

        /// A `[[lock]]` rule, which applies to all matching names.
        #[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(super) struct Rule {
            #[serde(rename = "match")]
            pub(super) pattern: Pattern,
            pub(super) store: Option<String>,
            $($key: Option<$type>,)+
        }

        impl Rule {
            pub(super) fn options(&self) -> LockOptions {
                LockOptions { $($key: self.$key.clone(),)+ }
            }
        }
    };
}

lock_tables! {
    ttl: DurationValue,
    wait: Wait,
    fair: bool,
    grace: DurationValue,
    busy: OnBusy,
    paused: OnPaused,
    store_down: StoreDown,
    note: String,
    at_least: DurationValue,
    once: String,
    once_key: String,
    once_after: OnceAfter,
    once_keep: DurationValue,
    once_tolerance: DurationValue,
    respect_pauses: bool,
    no_history: bool,
    history_keep: HistoryKeep,
    tz: String,
    overdue: DurationValue,
    on_fail: OnFail,
    only_errors: bool,
    on_lost: OnLost,
    descendants: Descendants,
    at_most: DurationValue,
    shared: bool,
    slots: NonZeroU32,
    also: Vec<String>,
    log: LogTo,
    on_interrupt: OnInterrupt,
    signal_scope: SignalScope,
    stop_grace: DurationValue,
    standby: DurationValue,
    retries: u32,
    retry_delay: DurationValue,
}

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(|error| de::Error::custom(error.message))
    }
}

/// A parsed configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) contents: Contents,
    /// Whether only this user and root can have written it, so that it may name a command.
    pub(super) is_trusted: bool,
}

impl File {
    /// Returns `value` as the setting `key` of this file.
    pub(super) fn setting<T>(&self, key: impl Into<String>, value: T) -> Setting<T> {
        Setting { value, origin: self.origin(key) }
    }

    pub(super) fn origin(&self, key: impl Into<String>) -> Origin {
        Origin::File { path: self.path.clone(), key: key.into() }
    }

    /// Reads a file, or returns `None` if it does not exist.
    ///
    /// An unreadable file is an error, because skipping it could silently select a different store.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, ConfigError> {
        let shown = path.display();
        let unreadable = |error: std::io::Error| {
            ConfigError::new(format!("cannot read the configuration file {shown}: {error}")).help(
                "make the file readable by this user, or remove it; ignoring it could select the \
                         wrong store",
            )
        };
        let file = match std::fs::File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound && path.is_symlink() => {
                let message =
                    format!("the configuration file {shown} is a link to a file that does not exist");
                return Err(ConfigError::new(message).help("create that file, or remove the link"));
            }
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            Err(error) => return Err(unreadable(error)),
        };
        // Check the open file instead of the path, so that it cannot be replaced between the check and the
        // read.
        let Access { is_trusted, is_world_readable } = sys::access(&file).map_err(unreadable)?;
        let text = read_text(file).map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => {
                ConfigError::new(format!("the configuration file {shown} is over 1 MiB"))
            }
            ErrorKind::InvalidData => {
                ConfigError::new(format!("the configuration file {shown} is not UTF-8 text"))
            }
            _ => unreadable(error),
        })?;
        let contents = parse(&text).map_err(|error| {
            let place = error.line.map_or_else(String::new, |line| format!(" line {line}"));
            let help = error.help.as_deref().unwrap_or("leasehold explain config   lists all keys");
            ConfigError::new(format!("{shown}{place}: {}", error.message)).help(help)
        })?;
        contents.check(path, is_world_readable)?;
        Ok(Some(Self { path: path.to_owned(), contents, is_trusted }))
    }
}

/// A parse error in a configuration file.
#[derive(Debug)]
pub(super) struct ParseError {
    pub(super) line: Option<usize>,
    pub(super) message: String,
    pub(super) help: Option<String>,
}

pub(super) fn parse(text: &str) -> Result<Contents, ParseError> {
    toml::from_str(text).map_err(|error| {
        // Use only the message and line number. The error's `Display` quotes the line, which may contain a
        // password.
        let line = error.span().map(|span| text[..span.start.min(text.len())].matches('\n').count() + 1);
        let old_table = text.lines().any(|line| line.trim_start().starts_with("[store."));
        let help = old_table.then(|| {
            "define a store in a [stores.NAME] table, and select it with store = \"NAME\"".to_owned()
        });
        let failed = line.and_then(|line| text.lines().nth(line - 1)).unwrap_or_default();
        let help = help.or_else(|| {
            let has_backslash = failed.split_once('"').is_some_and(|(_, value)| value.contains('\\'));
            let is_escape = ["escape", "unicode"].iter().any(|word| error.message().contains(word));
            (has_backslash && is_escape).then(|| "put a path with backslashes in single quotes".to_owned())
        });
        let help = help.or_else(|| {
            let is_max_hold = error.message().starts_with("unknown field `max_hold`");
            is_max_hold
                .then(|| "a job's time limit is at_most; only a program can give a lock max_hold".to_owned())
        });
        ParseError { line, message: redact_credentials(&error.message().trim().replace('\n', "; ")), help }
    })
}

/// Redacts URL credentials. A message quotes the URL if it appears where a table is expected.
fn redact_credentials(message: &str) -> String {
    let message = leasehold_core::redact(message);
    // The quoted value may also be a login without a scheme.
    match (message.find(['"', '`']), message.rfind('@')) {
        (Some(quote), Some(at)) if quote < at => format!("{}***{}", &message[..=quote], &message[at..]),
        _ => message,
    }
}

impl Contents {
    /// Validates the constraints that the types cannot express.
    pub(super) fn check(&self, path: &Path, world_readable: bool) -> Result<(), ConfigError> {
        let shown = path.display();
        for (name, table) in &self.stores {
            let invalid = |message: String| ConfigError::new(format!("{shown} [stores.{name}]: {message}"));
            if name.contains(':') || name.is_empty() {
                return Err(invalid(
                    "invalid store name: it must not be empty or contain a colon, which marks a URL"
                        .to_owned(),
                ));
            }
            let url = url_from(path, &format!("[stores.{name}]"), &table.url)?;
            if url.has_secret() && world_readable {
                return Err(invalid("the URL has a password, and all users may read the file".to_owned())
                    .code(Code::READABLE_SECRET)
                    .help(format!("{}   or move the password to a password_file", sys::hide_command(path))));
            }
            let passwords = [
                url.password.is_some(),
                table.password_file.is_some(),
                table.password_env.is_some(),
                table.password_command.is_some(),
            ];
            if passwords.into_iter().filter(|given| *given).count() > 1 {
                return Err(invalid("the password is given twice".to_owned()).help("give it once"));
            }
            if let Some(file) = &table.password_file
                && !file.is_absolute()
            {
                return Err(invalid(format!("password_file {} is a relative path", file.display()))
                    .help("use an absolute path"));
            }
        }
        // Trimming the pattern could move a lock to another store than the one in which other clients look.
        let mut patterns = self.rules.iter().map(|rule| rule.pattern.as_str());
        if let Some(pattern) = patterns.find(|pattern| pattern.trim() != *pattern) {
            let message = format!(
                "{shown}: match = {pattern:?} has surrounding spaces, so it does not match {:?}",
                pattern.trim()
            );
            return Err(ConfigError::new(message).help(
                "remove the spaces to apply the rule, or remove the rule; ? matches a space in a name",
            ));
        }
        let mut tables = self.rules.iter().map(Rule::options).chain([self.run.clone()]);
        if tables.any(|options| options.once.is_some() && options.once_key.is_some()) {
            return Err(
                ConfigError::new(format!("{shown}: a table has both once and once_key")).help("keep one")
            );
        }
        let store = self.store.as_deref().map(|text| ("store", text));
        let of_rules =
            self.rules.iter().filter_map(|rule| rule.store.as_deref().map(|text| ("[[lock]] store", text)));
        let is_url = |text: &str| text.contains(':') || text.parse::<StoreUrl>().is_ok();
        for (key, text) in store.into_iter().chain(of_rules).filter(|(_, text)| is_url(text)) {
            let url = url_from(path, key, text)?;
            if url.has_secret() && world_readable {
                let message =
                    format!("{shown} {key}: the URL has a password, and all users may read the file");
                return Err(ConfigError::new(message).code(Code::READABLE_SECRET).help(format!(
                    "{}   or use a [stores.NAME] with a password_file",
                    sys::hide_command(path)
                )));
            }
        }
        Ok(())
    }
}

/// Parses a store URL from a file. Rejects relative paths, which would depend on the working directory.
fn url_from(path: &Path, key: &str, text: &str) -> Result<StoreUrl, ConfigError> {
    let shown = path.display();
    let url: StoreUrl = text
        .parse()
        .map_err(|error| with_source(&format_args!("{shown} {key}"), ConfigError::from(error)))?;
    let relative = url.hosts.is_empty() && !url.path.is_empty() && !Path::new(&url.path).is_absolute();
    if relative {
        return Err(ConfigError::new(format!("{shown} {key}: the path {} is relative", url.path))
            .code(Code::URL)
            .help("use an absolute path"));
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_text(text: &str) -> String {
        let error = parse(text).err().unwrap();
        format!("{:?} {} {}", error.line, error.message, error.help.unwrap_or_default())
    }

    #[test]
    fn example_file_parses() {
        let contents = parse(crate::config::EXAMPLE).ok().unwrap();
        assert_eq!(contents.store.as_deref(), Some("main"));
        assert_eq!(contents.stores.len(), 2);
        assert_eq!(contents.rules[1].pattern.as_str(), "payment:*");
        assert_eq!(contents.rules[0].options().wait, Some(Wait::Forever));
    }

    #[test]
    fn errors_name_the_line_and_valid_keys() {
        let message = error_text("namespace = 'prod'\nstoer = 'x'\n");
        assert!(
            message.contains("Some(2)") && message.contains("stoer") && message.contains("`store`"),
            "{message}"
        );
        let message = error_text("[run]\nttl = 30\n");
        assert!(message.contains("missing unit: write 30s, 30m or 30h"), "{message}");
        let message = error_text("[[lock]]\nttl = '30s'\n");
        assert!(message.contains("match"), "{message}");
        let message = error_text("[[lock]]\nmatch = 'a'\nat_lest = '3s'\n");
        assert!(message.contains("at_lest") && message.contains("`ttl`"), "{message}");
        for text in [r#"store = "sqlite:C:\Users\x.db""#, r#"store = "sqlite:C:\data\x.db""#] {
            assert!(error_text(text).ends_with("in single quotes"), "{}", error_text(text));
        }
        let message = error_text("[[lock]]\nmatch = 'a'\nmax_hold = '3s'\n");
        assert!(message.contains("a job's time limit is at_most"), "{message}");
        let message = error_text("scope = 'world'");
        assert!(message.contains("write host or fleet"), "{message}");
        let message = error_text("store = 'main'\n[store.main]\nurl = 'memory:'\n");
        assert!(message.contains("[stores.NAME]"), "{message}");
        let message = error_text("[stores.a]\nurl = 'redis://u:hunter2@h'\ncolour = 'red'\n");
        assert!(!message.contains("hunter2"), "{message}");
        let message = error_text("[stores]\nmain = 'redis://u:hunter2@h'\n");
        assert!(!message.contains("hunter2") && message.contains("***@h"), "{message}");
    }

    #[cfg(unix)]
    #[test]
    fn world_readable_password_is_rejected() {
        use std::os::unix::fs::PermissionsExt;

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        let write = |text: &str, mode: u32| {
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        write("[stores.main]\nurl = 'redis://u:hunter2@h'\n", 0o644);
        let error = File::read(&path).unwrap_err();
        assert_eq!(error.code, Code::READABLE_SECRET);
        assert!(!format!("{error} {error:?}").contains("hunter2"));
        write("store = 'redis://u:hunter2@h'\n", 0o644);
        assert_eq!(File::read(&path).unwrap_err().code, Code::READABLE_SECRET);
        write("store = 'redis://u:hunter2@h'\n", 0o640);
        assert!(File::read(&path).unwrap().is_some());
        for bad in [
            "[stores.a]\nurl = 'sqlite:locks.db'\n",
            "[stores.a]\nurl = 'redis://h'\npassword_file = 'secret'\n",
            "[stores.a]\nurl = 'redis://u:p@h'\npassword_env = 'P'\n",
            "[stores.a]\nurl = 'redis://h'\npassword_env = 'P'\npassword_command = 'true'\n",
            "store = 'redis://h?colour=red'\n",
            "store = 'redis://h?password_command=true'\n",
        ] {
            write(bad, 0o600);
            assert!(File::read(&path).is_err(), "{bad}");
        }
        assert!(File::read(&folder.path().join("none")).unwrap().is_none());
    }
}
