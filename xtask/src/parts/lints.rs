//! The parts that check the source without running it.

use crate::command::CommandLine;
use crate::context::Session;
use crate::servers::{on_path, provide_environment};
use crate::{Result, book, deny, structure};

/// The benchmark's programs in other languages.
const PEERS: &str = "testing/bench/peers";
/// The example of an HTTP client in Go.
const GO_CLIENT: &str = "examples/http/go";

pub(super) fn fmt(session: &mut Session<'_>) -> Result<()> {
    session.run_checked(&CommandLine::cargo("fmt --all --check"))?;
    if !on_path("gofmt") {
        session.notes.push("gofmt is not installed, so Go files are not checked".to_owned());
        return Ok(());
    }
    // `gofmt` succeeds even if it prints differences.
    let script = format!(
        "differences=$(gofmt -d {PEERS} {GO_CLIENT} 2>&1); echo \"$differences\"; [ -z \"$differences\" ]"
    );
    session.run_checked(&CommandLine::new("sh").args(["-c", &script])).map(drop)
}

/// These download the libraries that the benchmark compares.
pub(super) fn peers(session: &mut Session<'_>) -> Result<()> {
    let out = format!("-Dout={}", session.context.target().join("xtask/peers").display());
    let maven = ["--batch-mode", "--quiet", "--strict-checksums", &out];
    for (folder, tool, args) in [("go", "go", &["vet", "./..."][..]), ("java", "mvn", &maven)] {
        if on_path(tool) {
            let dir = session.context.root().join(PEERS).join(folder);
            session.run_checked(&CommandLine::new(tool).args(args.iter().copied()).current_dir(&dir))?;
        } else {
            session.notes.push(format!("{tool} is not installed, so {PEERS}/{folder} is not checked"));
        }
    }
    if on_path("go") {
        let client = session.context.root().join(GO_CLIENT);
        session.run_checked(&CommandLine::new("go").args(["vet", "./..."]).current_dir(&client))?;
    }
    Ok(())
}

pub(super) fn structure(session: &mut Session<'_>) -> Result<()> {
    session.problems.extend(structure::check(&session.context.workspace)?);
    Ok(())
}

pub(super) fn deny(session: &mut Session<'_>) -> Result<()> {
    session.problems.extend(deny::check(session.context.root())?);
    Ok(())
}

pub(super) fn book(session: &mut Session<'_>) -> Result<()> {
    let target = session.context.target();
    match book::provide_mdbook(target) {
        Ok(mdbook) => {
            let html = target.join("book/html");
            book::build(&mdbook, session.context.root(), &html)?;
            session.problems.extend(book::links::check(&html)?);
        }
        Err(error) => session.skipped.push(error.to_string()),
    }
    Ok(())
}

pub(super) fn clippy(session: &mut Session<'_>) -> Result<()> {
    let everything = "--workspace --all-targets --all-features";
    // The README's first command builds this, and shows its warnings to every new user.
    let quick_start = "--package leasehold-cli --no-default-features --features sqlite";
    let portable = session.context.portable.then_some("--cfg=leasehold_portable");
    for selection in [everything, quick_start] {
        let clippy = CommandLine::cargo(&format!("clippy {selection} --keep-going -- -D warnings"));
        session.run_checked(&clippy.args(portable))?;
    }
    Ok(())
}

pub(super) fn advisories(session: &mut Session<'_>) -> Result<()> {
    let prefix = provide_environment(session.context.target(), None, &["cargo-deny=0.19.0"])?;
    let deny = CommandLine::new(&prefix.join("bin/cargo-deny").to_string_lossy());
    session.run_checked(&deny.args(["--workspace", "--all-features", "check", "advisories"])).map(drop)
}

pub(super) fn docs(session: &mut Session<'_>) -> Result<()> {
    let doc = CommandLine::cargo("doc --no-deps --all-features --workspace --lib --keep-going");
    session.run_checked(&doc.env("RUSTDOCFLAGS", "-D warnings")).map(drop)
}
