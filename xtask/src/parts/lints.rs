//! The parts that check the source without running it.

use crate::command::CommandLine;
use crate::context::Session;
use crate::{Result, deny, structure};

pub(super) fn fmt(session: &mut Session<'_>) -> Result<()> {
    session.run_checked(&CommandLine::cargo("fmt --all --check")).map(drop)
}

pub(super) fn structure(session: &mut Session<'_>) -> Result<()> {
    session.problems.extend(structure::check(&session.context.workspace)?);
    Ok(())
}

pub(super) fn deny(session: &mut Session<'_>) -> Result<()> {
    session.problems.extend(deny::check(session.context.root())?);
    Ok(())
}

pub(super) fn clippy(session: &mut Session<'_>) -> Result<()> {
    let clippy =
        CommandLine::cargo("clippy --workspace --all-targets --all-features --keep-going -- -D warnings");
    session.run_checked(&clippy).map(drop)
}

pub(super) fn docs(session: &mut Session<'_>) -> Result<()> {
    let doc = CommandLine::cargo("doc --no-deps --all-features --workspace --lib --keep-going");
    session.run_checked(&doc.env("RUSTDOCFLAGS", "-D warnings")).map(drop)
}
