//! One run of a login plug-in, by client-go's `ExecCredential` protocol.

use std::io::{self, IsTerminal as _, Read as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use http::{HeaderValue, Uri};
use kube::config::{ExecConfig, ExecInteractiveMode};
use leasehold_adapter::{Failure, Result};
use leasehold_core::{Clock, StoreErrorKind};
use serde_json::{Value, json};

const TIME_LIMIT: Duration = Duration::from_secs(60);
/// The limit while a person may be logging in.
const INTERACTIVE_TIME_LIMIT: Duration = Duration::from_secs(600);
const MAX_OUTPUT_BYTES: usize = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long the output is read after the exit. An agent that the plug-in has started may keep the pipe open.
const LAST_OUTPUT: Duration = Duration::from_secs(1);
const HELP: &str =
    "its messages are hidden, because they may contain a secret; to see them, run: kubectl auth whoami";

/// What a plug-in has issued. It has no `Debug`, so that it cannot be printed.
pub(crate) struct Credential {
    /// The `Authorization` header.
    pub(crate) header: Option<HeaderValue>,
    pub(crate) identity: Option<Identity>,
    /// How long it was valid when it arrived. If this host's clock says that it had expired, only the server can tell.
    pub(super) lifetime: Option<Duration>,
}

/// A client certificate and its key, in PEM.
#[derive(PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// A plug-in's settings. The arguments and variables may be secret.
#[derive(PartialEq)]
pub(super) struct Program {
    command: String,
    arguments: Vec<String>,
    variables: Vec<(String, String)>,
    api_version: Option<String>,
    mode: ExecInteractiveMode,
    install_hint: Option<String>,
    /// The description of the cluster, if the plug-in asks for it.
    cluster: Option<Value>,
    /// A credential for one server is not sent to another.
    server: Uri,
}

impl Program {
    pub(super) fn new(exec: ExecConfig, server: &Uri) -> Result<Self> {
        let command = exec.command.ok_or_else(|| {
            Failure::new(StoreErrorKind::Denied, "the kubeconfig's login plug-in has no command")
                .help("check the kubeconfig's user with: kubectl auth whoami")
        })?;
        let variables = exec.env.into_iter().flatten();
        let variables = variables.filter_map(|mut entry| entry.remove("name").zip(entry.remove("value")));
        Ok(Self {
            command,
            arguments: exec.args.unwrap_or_default(),
            variables: variables.collect(),
            api_version: exec.api_version,
            mode: exec.interactive_mode.unwrap_or(ExecInteractiveMode::IfAvailable),
            install_hint: exec.install_hint,
            cluster: exec.cluster.map(|cluster| json!(cluster)),
            server: server.clone(),
        })
    }

    /// Creates an error about the plug-in. It is a refused login, because an outage could let work run without its lock.
    pub(super) fn failure(&self, what: &str) -> Failure {
        Failure::new(StoreErrorKind::Denied, format!("the login plug-in {} {what}", self.command)).help(HELP)
    }

    /// Runs the plug-in and waits for it. Unless it insists, it gets the terminal only if it `may_prompt`.
    pub(super) fn run(&self, may_prompt: bool) -> Result<Credential> {
        let is_interactive = self.is_interactive(io::stdin().is_terminal(), may_prompt)?;
        let limit = if is_interactive { INTERACTIVE_TIME_LIMIT } else { TIME_LIMIT };
        let output = self.output(is_interactive, limit)?;
        parse(&output, Clock::system().wall_micros()).map_err(|what| self.failure(what))
    }

    fn is_interactive(&self, has_terminal: bool, may_prompt: bool) -> Result<bool> {
        match self.mode {
            ExecInteractiveMode::Never => Ok(false),
            ExecInteractiveMode::IfAvailable => Ok(has_terminal && may_prompt),
            ExecInteractiveMode::Always if has_terminal => Ok(true),
            ExecInteractiveMode::Always => Err(self
                .failure("needs a terminal, and standard input is not one")
                .help("use a login without interactiveMode: Always, such as a service account's token")),
        }
    }

    fn output(&self, is_interactive: bool, limit: Duration) -> Result<Vec<u8>> {
        let mut request = json!({"apiVersion": self.api_version, "kind": "ExecCredential", "spec": {"interactive": is_interactive}});
        if let Some(cluster) = &self.cluster {
            request["spec"]["cluster"] = cluster.clone();
        }
        let terminal = || if is_interactive { Stdio::inherit() } else { Stdio::null() };
        let mut command = Command::new(&self.command);
        command.args(&self.arguments).envs(self.variables.iter().cloned());
        command.env("KUBERNETES_EXEC_INFO", request.to_string());
        command.stdin(terminal()).stderr(terminal()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|error| self.not_started(&error))?;
        let output = collect(&mut child, limit);
        if matches!(child.try_wait(), Ok(None)) {
            drop(child.kill());
            drop(child.wait());
        }
        output.map_err(|what| self.failure(&what))
    }

    fn not_started(&self, error: &io::Error) -> Failure {
        if error.kind() != io::ErrorKind::NotFound {
            return self
                .failure(&format!("cannot start: {error}"))
                .help("check exec.command in the kubeconfig");
        }
        let hint = self.install_hint.as_deref().map(str::trim);
        let usual = "install it, or write its absolute path in the kubeconfig; cron has a short PATH";
        self.failure("was not found").help(hint.unwrap_or(usual))
    }
}

/// Reads the output until the program exits.
fn collect(child: &mut Child, limit: Duration) -> Result<Vec<u8>, String> {
    let stdout = child.stdout.take().ok_or("has no output")?;
    let chunks = read_in_background(stdout).map_err(|error| format!("cannot be read: {error}"))?;
    let clock = Clock::system();
    let deadline = clock.now().after(limit);
    let mut output = Vec::new();
    loop {
        output.extend(chunks.try_iter().flatten());
        match child.try_wait() {
            _ if output.len() > MAX_OUTPUT_BYTES => return Err("printed more than 1 MiB".to_owned()),
            Ok(Some(status)) if !status.success() => return Err(format!("failed ({status})")),
            // A program that ignores SIGCHLD or reaps all its children leaves no status to check.
            Ok(Some(_)) | Err(_) => break,
            Ok(None) if clock.now() >= deadline => return Err(format!("did not finish within {limit:?}")),
            Ok(None) => std::thread::sleep(POLL_INTERVAL),
        }
    }
    let end = clock.now().after(LAST_OUTPUT);
    while let Ok(chunk) = chunks.recv_timeout(end.since(clock.now())) {
        output.extend(chunk);
    }
    Ok(output)
}

fn read_in_background(stdout: ChildStdout) -> io::Result<Receiver<Vec<u8>>> {
    let (sender, chunks) = mpsc::channel();
    let read = move || {
        let mut stdout = stdout.take(MAX_OUTPUT_BYTES as u64 + 1);
        let mut buffer = [0; 4096];
        loop {
            match stdout.read(&mut buffer) {
                Ok(length @ 1..) if sender.send(buffer[..length].to_vec()).is_ok() => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(_) | Err(_) => return,
            }
        }
    };
    std::thread::Builder::new().name("leasehold-login".to_owned()).spawn(read).map(|_| chunks)
}

/// Parses an `ExecCredential`, in JSON or YAML. The error does not quote it.
fn parse(output: &[u8], wall_micros: u64) -> Result<Credential, &'static str> {
    let reply =
        serde_json::from_slice::<Value>(output).or_else(|_| serde_saphyr::from_slice::<Value>(output));
    let reply = reply.ok().filter(Value::is_object).ok_or("did not print an ExecCredential")?;
    let field = |name: &str| reply["status"][name].as_str().filter(|text| !text.is_empty());
    let identity = match (field("clientCertificateData"), field("clientKeyData")) {
        (Some(certificate), Some(key)) => {
            Some(Identity { certificate: certificate.to_owned(), key: key.to_owned() })
        }
        (None, None) => None,
        _ => return Err("returned only one of a certificate and its key"),
    };
    let header = field("token").map(|token| HeaderValue::try_from(format!("Bearer {token}")));
    let mut header = header.transpose().map_err(|_| "returned a token with invalid characters")?;
    match &mut header {
        Some(header) => header.set_sensitive(true),
        None if identity.is_none() => return Err("returned neither a token nor a certificate"),
        None => {}
    }
    let expiry = field("expirationTimestamp").map(str::parse::<jiff::Timestamp>);
    let expiry = expiry.transpose().map_err(|_| "returned an invalid expirationTimestamp")?;
    let micros_left =
        expiry.and_then(|expiry| u64::try_from(expiry.as_microsecond()).ok()?.checked_sub(wall_micros));
    Ok(Credential { header, identity, lifetime: micros_left.map(Duration::from_micros) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Program {
        let arguments = vec!["-c".to_owned(), script.to_owned()];
        let exec =
            ExecConfig { command: Some("sh".to_owned()), args: Some(arguments), ..ExecConfig::default() };
        Program::new(exec, &Uri::default()).unwrap()
    }

    #[test]
    fn a_credential_is_json_or_yaml_and_may_expire() {
        let json = br#"{"status": {"token": "a", "expirationTimestamp": "1970-01-01T00:01:00Z"}}"#;
        let credential = parse(json, 20_000_000).unwrap();
        assert_eq!(credential.header.unwrap(), "Bearer a");
        assert_eq!(credential.lifetime, Some(Duration::from_secs(40)));
        assert_eq!(parse(json, 61_000_000).unwrap().lifetime, None);
        assert_eq!(parse(b"status:\n  token: b\n", 0).unwrap().header.unwrap(), "Bearer b");
    }

    #[test]
    fn an_unusable_credential_is_explained() {
        for (output, part) in [
            ("hunter2", "did not print"),
            ("{}", "neither"),
            (r#"{"status": {"clientKeyData": "hunter2"}}"#, "only one"),
            (r#"{"status": {"token": "hunter2\n"}}"#, "invalid characters"),
            (r#"{"status": {"token": "a", "expirationTimestamp": "soon"}}"#, "expirationTimestamp"),
        ] {
            assert!(parse(output.as_bytes(), 0).is_err_and(|what| what.contains(part)), "{output}");
        }
    }

    #[test]
    fn only_a_terminal_makes_a_run_interactive() {
        use ExecInteractiveMode::{Always, IfAvailable, Never};
        for (mode, expected) in [
            (Never, [Some(false), Some(false), Some(false)]),
            (IfAvailable, [Some(true), Some(false), Some(false)]),
            (Always, [Some(true), Some(true), None]),
        ] {
            let program = Program { mode, ..shell("") };
            let found = [(true, true), (true, false), (false, true)]
                .map(|(has_terminal, may_prompt)| program.is_interactive(has_terminal, may_prompt).ok());
            assert_eq!(found, expected);
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_failure_quotes_neither_arguments_nor_output() {
        for (script, limit, what) in [
            ("echo hunter2; exit 3", LONG, "failed (exit status: 3)"),
            ("echo hunter2; exec sleep 600", Duration::from_millis(1), "did not finish within 1ms"),
        ] {
            let failure = shell(script).output(false, limit).unwrap_err();
            assert_eq!(failure.message(), format!("the login plug-in sh {what}"));
        }
        assert!(shell("exec yes").output(false, LONG).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn an_agent_that_keeps_the_output_open_is_not_waited_for() {
        // The loop ends when it writes to the closed pipe.
        let output = shell("echo a; while sleep 1; do echo || exit; done &").output(false, LONG).unwrap();
        assert!(output.starts_with(b"a\n"));
    }
}
