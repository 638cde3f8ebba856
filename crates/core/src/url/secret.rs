//! Secrets, and how a store gets the current value of one that is rotated.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;

use super::UrlError;
use super::files::RotatedFile;
use crate::store_support::text_file::without_byte_order_mark;
use crate::{BootTime, Clock};

/// The maximum length of a secret. It leaves room for a cloud provider's token.
pub const MAX_SECRET_BYTES: usize = 16 << 10;
/// How long a fetched secret is reused, so that connections opened together share one fetch.
const REUSE: Duration = Duration::from_secs(5);

/// A string that is never printed, such as a password.
#[derive(Clone)]
pub struct Secret {
    text: String,
    source: Option<Source>,
}

/// Where newer values of a secret come from.
#[derive(Clone)]
enum Source {
    File(RotatedFile),
    Fetched(Arc<AssertUnwindSafe<Fetcher>>),
}

impl Secret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), source: None }
    }

    /// Returns the secret, for sending to the server.
    ///
    /// For a `password_file`, this is the value that was read first. For a `password_command` it is empty,
    /// because the command runs only when a client connects.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Parses a one-line secret. Ignores what editors add: a byte order mark, the line ending and trailing blank
/// lines.
fn one_line(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    let mut lines = without_byte_order_mark(text).split('\n');
    let secret = lines.next()?;
    let secret = secret.strip_suffix('\r').unwrap_or(secret);
    let is_valid = (1..=MAX_SECRET_BYTES).contains(&secret.len()) && !secret.contains('\0');
    (is_valid && lines.all(|line| line.trim().is_empty())).then_some(secret)
}

fn parse_file(file: &RotatedFile, bytes: &[u8], what: &str) -> Result<String, UrlError> {
    one_line(bytes).map(str::to_owned).ok_or_else(|| {
        let message = format!("{file} must contain exactly one line of text");
        UrlError::new(message, format!("put {what} in it, and nothing else"))
    })
}

/// Reads a one-line secret from a file, which [`Login::current`] reads again.
///
/// # Errors
///
/// Fails if the file cannot be read or has other content. The error names `option`, and calls the secret `what`.
pub fn read_secret(option: &str, path: &std::path::Path, what: &str) -> Result<Secret, UrlError> {
    let file = RotatedFile::open(option, path)?;
    Ok(Secret { text: parse_file(&file, &file.last(), what)?, source: Some(Source::File(file)) })
}

type Fetch = dyn Fn() -> Result<Vec<u8>, UrlError> + Send + Sync;

/// Creates a secret whose values come from `fetch`, which runs on its own thread and is abandoned after
/// `limit`. `name` is its name in errors.
pub fn fetched_secret(
    name: &'static str,
    limit: Duration,
    fetch: impl Fn() -> Result<Vec<u8>, UrlError> + Send + Sync + 'static,
) -> Secret {
    let fetcher = Fetcher { name, limit, fetch: Arc::new(fetch), state: watch::Sender::default() };
    Secret { text: String::new(), source: Some(Source::Fetched(Arc::new(AssertUnwindSafe(fetcher)))) }
}

/// Waits for the first value of a [fetched secret](fetched_secret). Needs no runtime.
///
/// # Errors
///
/// Returns the error of the fetch.
pub async fn load_secret(secret: &Secret) -> Result<(), UrlError> {
    match &secret.source {
        Some(Source::Fetched(fetcher)) if !fetcher.has_value() => {
            fetcher.refresh().await;
            fetcher.login().map(drop)
        }
        _ => Ok(()),
    }
}

/// The password for one attempt to log in.
#[derive(Debug)]
pub struct Login {
    /// The newest value that is known.
    pub password: Secret,
    /// Why there may be a newer one.
    stale: Option<UrlError>,
}

impl Login {
    /// Gets the current value of `secret`. If that fails, or takes longer than `patience`, the previous value
    /// is used, because it may still be valid.
    ///
    /// # Errors
    ///
    /// Fails if there is no previous value either.
    pub async fn current(secret: &Secret, patience: Duration) -> Result<Self, UrlError> {
        match &secret.source {
            None => Ok(Self { password: secret.clone(), stale: None }),
            Some(Source::File(file)) => {
                let parse = |bytes: &[u8]| parse_file(file, bytes, "the password");
                let stale = file.reload(|bytes| parse(bytes).map(drop)).err();
                Ok(Self { password: Secret::new(parse(&file.last())?), stale })
            }
            Some(Source::Fetched(fetcher)) => {
                if fetcher.has_value() {
                    // `login` reports a fetch that is still running.
                    drop(tokio::time::timeout(patience, fetcher.refresh()).await);
                } else {
                    fetcher.refresh().await;
                }
                fetcher.login()
            }
        }
    }

    /// Records that a server accepted this login to `secret`.
    pub fn accepted(self, secret: &Secret) {
        self.update(secret, |state| state.standing = Standing::Accepted);
    }

    /// Records that the server refused this login to `secret`. Returns the reason if the password may have
    /// been out of date, in which case a later attempt may succeed.
    #[must_use]
    pub fn refused(self, secret: &Secret) -> Option<UrlError> {
        self.update(secret, |state| {
            let is_final = self.stale.is_none() || state.standing == Standing::Refused;
            state.standing = if is_final { Standing::Refused } else { Standing::Outdated };
            state.fetched_at = None;
        });
        self.stale
    }

    /// Changes the state of a fetched secret, unless it has another value by now.
    fn update(&self, secret: &Secret, change: impl FnOnce(&mut State)) {
        let Some(Source::Fetched(fetcher)) = &secret.source else { return };
        fetcher.state.send_modify(|state| {
            if state.value.as_ref() == Some(&self.password) {
                change(state);
            }
        });
    }
}

/// Runs one fetch at a time. A fetch outlives the connection attempt that started it, so one that is slower
/// than the request timeout still serves a later attempt.
struct Fetcher {
    name: &'static str,
    limit: Duration,
    fetch: Arc<Fetch>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    is_running: bool,
    value: Option<Secret>,
    /// When `value` arrived, unless it has been refused since.
    fetched_at: Option<BootTime>,
    /// The error of the latest fetch.
    error: Option<UrlError>,
    standing: Standing,
    /// Whether `value` replaced one that a server had refused.
    follows_refusal: bool,
}

/// What servers have made of a fetched value. An attempt that reaches no server changes nothing.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Untried,
    Accepted,
    /// It was refused when the source may have had a newer one.
    Outdated,
    /// It was refused although it was current, or it replaced a refused value and has yet to be accepted. Another fetch
    /// is then no reason to hope, so a refusal is final.
    Refused,
}

impl Fetcher {
    fn has_value(&self) -> bool {
        self.state.borrow().value.is_some()
    }

    fn login(&self) -> Result<Login, UrlError> {
        let state = self.state.borrow();
        let running = || UrlError::new(format!("{} is still running", self.name), "try again");
        let unfinished = state.error.clone().or_else(|| state.is_running.then(running));
        let Some(password) = state.value.clone() else { return Err(unfinished.unwrap_or_else(running)) };
        let stale = match state.standing {
            Standing::Refused => None,
            // The value is being reused, and may have been rotated since it worked.
            Standing::Accepted if !state.follows_refusal => unfinished.or_else(|| {
                Some(UrlError::new(format!("{} may have a newer password", self.name), "try again"))
            }),
            Standing::Untried | Standing::Accepted | Standing::Outdated => unfinished,
        };
        Ok(Login { password, stale })
    }

    /// Starts a fetch unless one is running or has just succeeded, and waits for it.
    async fn refresh(&self) {
        let starts = self.state.send_if_modified(|state| {
            let is_recent = state.fetched_at.is_some_and(|at| Clock::system().now().since(at) < REUSE);
            !is_recent && !std::mem::replace(&mut state.is_running, true)
        });
        if starts {
            let name = self.name;
            let limit = self.limit;
            let fetch = self.fetch.clone();
            let state = self.state.clone();
            if let Err(error) = spawn(move || finish(&state, fetch_within(name, limit, fetch))) {
                finish(&self.state, Err(error));
            }
        }
        // This cannot fail, because `self` holds a sender.
        drop(self.state.subscribe().wait_for(|state| !state.is_running).await);
    }
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), UrlError> {
    let spawned = thread::Builder::new().name("leasehold-secret".to_owned()).spawn(work);
    spawned.map(drop).map_err(|error| {
        UrlError::new(format!("cannot start a thread to get the password: {error}"), "check `ulimit -u`")
    })
}

fn fetch_within(name: &str, limit: Duration, fetch: Arc<Fetch>) -> Result<Secret, UrlError> {
    let (sender, receiver) = mpsc::channel();
    spawn(move || drop(sender.send(fetch())))?;
    let bytes = receiver.recv_timeout(limit).map_err(|error| match error {
        mpsc::RecvTimeoutError::Timeout => UrlError::new(
            format!("{name} did not finish within {limit:?}"),
            "check what it is waiting for, or raise the timeout setting",
        ),
        mpsc::RecvTimeoutError::Disconnected => {
            UrlError::new(format!("{name} panicked"), "return an error instead")
        }
    })??;
    one_line(&bytes).map(Secret::new).ok_or_else(|| {
        let message = format!("{name} must produce exactly one line of text, of at most 16 KiB");
        UrlError::new(message, "make it produce the password, and nothing else")
    })
}

fn finish(state: &watch::Sender<State>, result: Result<Secret, UrlError>) {
    state.send_modify(|state| match result {
        Ok(value) => {
            let follows_refusal = matches!(state.standing, Standing::Outdated | Standing::Refused);
            *state = State {
                value: Some(value),
                fetched_at: Some(Clock::system().now()),
                standing: if follows_refusal { Standing::Refused } else { Standing::Untried },
                follows_refusal,
                ..State::default()
            };
        }
        Err(error) => {
            state.is_running = false;
            state.error = Some(error);
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// Logs in and is refused. Returns the password, and why it may have been out of date.
    async fn refused(secret: &Secret, patience: Duration) -> (String, Option<String>) {
        let login = Login::current(secret, patience).await.unwrap();
        (login.password.expose().to_owned(), login.refused(secret).map(|error| error.to_string()))
    }

    #[tokio::test]
    async fn file_is_read_again_and_its_last_value_outlives_it() {
        let path = std::env::temp_dir().join(format!("leasehold-rotated-{}", std::process::id()));
        std::fs::write(&path, "old\n").unwrap();
        let secret = read_secret("password_file", &path, "the password").unwrap();
        std::fs::write(&path, "new\n").unwrap();
        assert_eq!(refused(&secret, LONG).await, ("new".to_owned(), None));
        std::fs::write(&path, "").unwrap();
        assert!(matches!(refused(&secret, LONG).await, (password, Some(_)) if password == "new"));
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(refused(&secret, LONG).await, (password, Some(_)) if password == "new"));
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn pipe_is_read_only_once() {
        use std::io::Write as _;
        use std::os::fd::AsRawFd as _;

        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"piped\n").unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        let secret = read_secret("password_file", path.as_ref(), "the password").unwrap();
        assert_eq!(refused(&secret, LONG).await, ("piped".to_owned(), None));
    }

    /// Returns a secret with the value "first", and a sender of the values that its later fetches wait for.
    async fn fed_secret() -> (Secret, mpsc::Sender<&'static str>) {
        let (values, source) = mpsc::channel::<&str>();
        let source = Mutex::new(source);
        let fetch = move || Ok(source.lock().unwrap().recv().unwrap_or_default().into());
        let secret = fetched_secret("it", LONG, fetch);
        values.send("first").unwrap();
        load_secret(&secret).await.unwrap();
        keep_recent(&secret);
        (secret, values)
    }

    /// Keeps the value from being fetched again, however slowly the test runs.
    fn keep_recent(secret: &Secret) {
        let Some(Source::Fetched(fetcher)) = &secret.source else { panic!("it is fetched") };
        fetcher.state.send_modify(|state| state.fetched_at = Some(Clock::system().now().after(LONG)));
    }

    #[tokio::test]
    async fn slow_fetch_serves_a_later_login() {
        let (secret, values) = fed_secret().await;
        Login::current(&secret, LONG).await.unwrap().accepted(&secret);
        assert_eq!(refused(&secret, Duration::ZERO).await.0, "first");
        let stale = Some("it is still running".to_owned());
        assert_eq!(refused(&secret, Duration::ZERO).await, ("first".to_owned(), stale));
        values.send("second").unwrap();
        assert_eq!(refused(&secret, LONG).await, ("second".to_owned(), None));
    }

    #[tokio::test]
    async fn attempt_at_a_dead_address_leaves_a_refusal_final() {
        let (secret, _values) = fed_secret().await;
        drop(Login::current(&secret, LONG).await.unwrap());
        assert_eq!(refused(&secret, LONG).await, ("first".to_owned(), None));
    }

    #[tokio::test]
    async fn slow_fetch_does_not_excuse_a_refused_value() {
        let (secret, _values) = fed_secret().await;
        for _ in 0..2 {
            assert_eq!(refused(&secret, Duration::ZERO).await, ("first".to_owned(), None));
        }
    }

    #[tokio::test]
    async fn refusal_of_an_accepted_value_is_final_only_the_second_time() {
        let (secret, values) = fed_secret().await;
        for expected in [Some("it may have a newer password".to_owned()), None] {
            Login::current(&secret, LONG).await.unwrap().accepted(&secret);
            keep_recent(&secret);
            assert_eq!(refused(&secret, LONG).await.1, expected);
            values.send("second").unwrap();
        }
    }

    #[tokio::test]
    async fn failed_first_fetch_is_an_error_without_its_output() {
        let error = async |secret: Secret| load_secret(&secret).await.unwrap_err().to_string();
        let two_lines = error(fetched_secret("it", LONG, || Ok(b"hunter2\nmore".to_vec()))).await;
        assert!(two_lines.contains("one line") && !two_lines.contains("hunter2"), "{two_lines}");
        assert_eq!(error(fetched_secret("it", LONG, || panic!("expected"))).await, "it panicked");
        let hangs = || loop {
            thread::park();
        };
        let timed_out = error(fetched_secret("it", Duration::from_millis(1), hangs)).await;
        assert_eq!(timed_out, "it did not finish within 1ms");
    }
}
