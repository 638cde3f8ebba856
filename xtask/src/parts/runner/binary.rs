//! Test executables: building them and listing their tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cargo_metadata::{Message, Target};

use super::plan::Test;
use super::targets;
use crate::Result;
use crate::command::{CommandLine, Exit};
use crate::context::{Session, run_captured};

/// Listing a conformance suite may start a server.
const LIST_TIME_LIMIT: Duration = Duration::from_secs(120);
/// The crates that start servers.
const SERVER_CRATES: [&str; 2] = ["leasehold-harness", "leasehold-testbed"];

/// A test or example executable.
#[derive(Debug)]
pub(crate) struct TestBinary {
    pub(crate) manifest_path: PathBuf,
    pub(crate) target: Target,
    executable: PathBuf,
}

impl TestBinary {
    /// Runs a `cargo test --no-run` command and returns what it built. `None` if the build failed.
    pub(crate) fn build(session: &mut Session<'_>, cargo: &CommandLine) -> Result<Option<Vec<Self>>> {
        let cargo = cargo.clone().args(["--message-format", "json-render-diagnostics"]);
        let Some(path) = session.save_stdout(&cargo, "artifacts.json")? else { return Ok(None) };
        let mut binaries = Vec::new();
        for message in Message::parse_stream(std::fs::read(path)?.as_slice()) {
            if let Message::CompilerArtifact(built) = message?
                && let Some(executable) = built.executable
                && (built.profile.test || built.target.is_example())
            {
                let manifest_path = built.manifest_path.into();
                let executable = executable.into();
                binaries.push(Self { manifest_path, target: built.target, executable });
            }
        }
        binaries.sort_by(|a, b| (&a.manifest_path, &a.target.name).cmp(&(&b.manifest_path, &b.target.name)));
        Ok(Some(binaries))
    }

    fn package(&self) -> &Path {
        self.manifest_path.parent().unwrap_or(Path::new("."))
    }

    /// The executable, with the working directory and variables that cargo would give it.
    pub(crate) fn command(&self) -> CommandLine {
        let command = CommandLine::new(&self.executable.to_string_lossy()).current_dir(self.package());
        command.hidden_env("CARGO_MANIFEST_DIR", &self.package().to_string_lossy())
    }

    /// The tests that are not ignored, and those that `--portable` ignores. An example counts as one test.
    pub(super) fn tests(&self, session: &mut Session<'_>) -> Result<Vec<Test>> {
        let mut members = session.context.workspace.members();
        let package = members.find(|package| package.manifest_path == self.manifest_path);
        let package = package.ok_or("Cargo built a test outside the workspace")?;
        let prefix = targets::id_prefix(package, &self.target);
        if self.target.is_example() {
            return Ok(vec![Test::new(format!("{prefix}{}", self.target.name), self.command())]);
        }
        // The variable tells the conformance suite that each test has its own process.
        let base = self.command().env("NEXTEST", "1").hidden_env("LEASEHOLD_TEST_COUNTS_SKIPS", "1");
        // With a filter, only tests that may start a server wait for the downloads.
        let starts_servers = SERVER_CRATES.iter().any(|name| {
            package.name == *name || package.dependencies.iter().any(|other| other.name == *name)
        });
        let needs_tools = starts_servers || session.context.filter.is_empty();
        let base = if needs_tools { base.prepend_path(session.context.tools().bin_dir()) } else { base };
        let mut names = |extra_args: &[&str]| -> Result<BTreeSet<String>> {
            let list = base.clone().args(["--list", "--format", "terse"]).args(extra_args.iter().copied());
            let listed = run_captured(&list.clone().timeout(LIST_TIME_LIMIT), session.context.root())?;
            if listed.exit != Exit::Success {
                session.fail(&list, "cannot list the tests\n", &listed.output);
            }
            let names = listed.output.lines().filter_map(|command| command.strip_suffix(": test"));
            Ok(names.map(str::to_owned).collect())
        };
        let all = names(&[])?;
        let ignored = names(&["--ignored"])?;
        let test = |name: &String| Test {
            names: vec![name.clone()],
            ..Test::new(format!("{prefix}{name}"), base.clone())
        };
        let mut tests: Vec<_> = all.difference(&ignored).map(test).collect();
        if session.context.portable && !ignored.is_empty() {
            // A list has no reasons. A run prints them, and runs no ignored test.
            let run = base.clone().args(&ignored).args(["--exact"]).timeout(LIST_TIME_LIMIT);
            for (name, what) in linux_only(&run_captured(&run, session.context.root())?.output) {
                tests.push(Test { linux_only: Some(what.to_owned()), ..test(&name.to_owned()) });
            }
        }
        Ok(tests)
    }
}

/// Finds the tests with `ignore = "Linux only: WHAT"` in libtest's output.
fn linux_only(output: &str) -> impl Iterator<Item = (&str, &str)> {
    output.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... ignored, Linux only: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_linux_only_tests_are_named() {
        let output = "test a::b ... ignored, Linux only: cgroups\ntest c ... ignored, a measurement\ntest d ... ignored\n";
        assert_eq!(linux_only(output).collect::<Vec<_>>(), [("a::b", "cgroups")]);
    }
}
