//! The part that builds development packages for other systems, and uses them outside the checkout.

mod macos;
mod sandbox;
mod systems;
mod usage;

use std::path::PathBuf;

use super::programs::text;
use crate::Result;
use crate::command::{CommandLine, Exit, interrupted};
use crate::context::Session;
use crate::package::Job;
use crate::package::target::{
    LINUX_ARM, LINUX_X86, MAC_ARM, MAC_X86, MUSL_X86, QEMU_ARM, QEMU_X86, Target, WINDOWS,
};
use crate::servers::{Requirement, provide_environment};
use sandbox::Sandbox;

/// One package on one system.
struct Check {
    name: &'static str,
    packages: Vec<Job>,
    needs: &'static [Requirement],
    run: fn(&mut Sandbox<'_, '_>, &[PathBuf]) -> Result<()>,
}

fn checks() -> Vec<Check> {
    let check = |name, packages, needs, run| Check { name, packages, needs, run };
    let on_macos = |target| vec![Job::Wheel(target), Job::Jar(vec![target])];
    vec![
        check("workflows", Vec::new(), &[], workflows),
        check("sources", vec![Job::Sdist, Job::Crates], &[], usage::sources),
        check("static-native", vec![Job::Static(MUSL_X86)], &[], usage::archive),
        check("wheel-glibc-2.17", vec![Job::Wheel(LINUX_X86)], &[QEMU_X86], |sandbox, packages| {
            let python = systems::python_on_old_glibc(sandbox)?;
            usage::wheel(sandbox, &python, &packages[0])
        }),
        check("wheel-arm", vec![Job::Wheel(LINUX_ARM)], &[QEMU_ARM], |sandbox, packages| {
            let python = systems::python_on_arm(sandbox)?;
            usage::wheel(sandbox, &python, &packages[0])
        }),
        check("wheel-wine", vec![Job::Wheel(WINDOWS)], &[systems::WINE], |sandbox, packages| {
            let python = systems::under_wine(sandbox, "python.exe")?;
            usage::wheel(sandbox, &python, &packages[0])
        }),
        check("jar-native", vec![Job::Jar(vec![LINUX_X86])], &[], |sandbox, packages| {
            let java = sandbox.command(&text(&sandbox::locate("java")?));
            usage::jar(sandbox, &java, &packages[0])
        }),
        // With a second library, so that the jar has to choose.
        check("jar-wine", vec![Job::Jar(vec![LINUX_X86, WINDOWS])], &[systems::WINE], |sandbox, packages| {
            let java = systems::under_wine(sandbox, "Library/lib/jvm/bin/java.exe")?;
            usage::jar(sandbox, &java, &packages[0])
        }),
        check("macos-arm", on_macos(MAC_ARM), &[macos::OBJDUMP], |sandbox, packages| {
            macos::inspect(sandbox, packages, "ARM64")
        }),
        check("macos-x86-64", on_macos(MAC_X86), &[macos::OBJDUMP], |sandbox, packages| {
            macos::inspect(sandbox, packages, "X86_64")
        }),
    ]
}

pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    if Target::host()? != LINUX_X86 {
        session.skipped.push("the emulated systems need x86-64 Linux with glibc".to_owned());
        return Ok(());
    }
    let filter = &session.context.filter;
    let mut selected = checks();
    selected.retain(|check| filter.is_empty() || filter.iter().any(|text| check.name.contains(text)));
    if selected.is_empty() {
        let names: Vec<_> = checks().iter().map(|check| check.name).collect();
        return Err(format!("no check matches the filter; there are {}", names.join(", ")).into());
    }
    for check in selected.iter().take_while(|_| !interrupted()) {
        let to_build = check.packages.iter().flat_map(|package| package.requirements(LINUX_X86));
        let missing = Requirement::missing(to_build.chain(check.needs));
        if !missing.is_empty() {
            session.tally.skipped += 1;
            session.skipped.extend(missing);
        } else if let Err(error) = run_check(session, check) {
            session.tally.failed += 1;
            let name = check.name;
            session.problems.push(format!(
                "{name}: {error}\nto run it again:\n  cargo xtask test platforms --filter {name}"
            ));
        } else {
            session.tally.passed += 1;
            session.notes.push(format!("{} passed", check.name));
        }
    }
    Ok(())
}

fn run_check(session: &mut Session<'_>, check: &Check) -> Result<()> {
    let mut packages = Vec::new();
    for job in &check.packages {
        packages.extend(build(session, &package_command(job)?)?);
    }
    (check.run)(&mut Sandbox::new(session)?, &packages)
}

/// Returns `cargo xtask package --dev` for one job.
pub(super) fn package_command(job: &Job) -> Result<CommandLine> {
    Ok(CommandLine::new(&text(&std::env::current_exe()?)).args(["package", "--dev"]).args(job.args()))
}

/// Runs a [`package_command`], and returns the files that it built.
pub(super) fn build(session: &mut Session<'_>, command: &CommandLine) -> Result<Vec<PathBuf>> {
    let outcome = session.capture(command)?;
    // Maven resets the colours even in batch mode, and ends without a newline.
    let output = outcome.output.replace("\x1b[0m", "");
    let paths = output.lines().filter_map(|line| line.strip_prefix("built ")?.rsplit_once(" ("));
    let packages: Vec<_> = paths.map(|(path, _size)| session.context.root().join(path)).collect();
    if outcome.exit != Exit::Success || packages.is_empty() {
        session.fail(command, "", &outcome.output);
        return Err("its package was not built".into());
    }
    Ok(packages)
}

fn workflows(sandbox: &mut Sandbox<'_, '_>, _: &[PathBuf]) -> Result<()> {
    let context = sandbox.session.context;
    let prefix = provide_environment(context.target(), None, &["actionlint=1.7.12"])?;
    let files = std::fs::read_dir(context.root().join(".github/workflows"))?;
    let files = files.map(|entry| Ok(text(&entry?.path()))).collect::<Result<Vec<_>>>()?;
    sandbox.run(&sandbox.command(&text(&prefix.join("bin/actionlint"))).args(files)).map(drop)
}
