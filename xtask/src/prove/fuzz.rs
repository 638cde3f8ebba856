//! `prove fuzz`: fuzzes names, URLs, files, command lines and server responses.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{Proof, own_settings};
use crate::Result;

/// Default duration per target, in seconds.
const USUAL: u64 = 60;
/// Maximum input length.
const MOST_BYTES: &str = "-max_len=4096";
/// Enables coverage instrumentation, and `cfg(fuzzing)`, which makes the property checks public.
const FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
     -Cllvm-args=-sanitizer-coverage-trace-compares";

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let folder = proof.root().join("fuzz");
    let target = proof.workspace.target_directory.join("fuzz");
    let triple = host()?;
    let mut build = Command::new("cargo");
    // An explicit `--target` keeps the flags away from build scripts, which would fail to link.
    build
        .args(["build", "--quiet", "--release", "--target", &triple, "--manifest-path"])
        .arg(folder.join("Cargo.toml"));
    build.arg("--target-dir").arg(&target).env("RUSTFLAGS", FLAGS);
    if !proof.run(&mut build)? {
        return Err("the fuzzer does not build; it needs a C++ compiler".into());
    }
    let program = target.join(triple).join("release").join("leasehold-fuzz");
    let mut targets: Vec<String> = Vec::new();
    for entry in fs::read_dir(folder.join("corpus"))? {
        targets.push(entry?.file_name().to_string_lossy().into_owned());
    }
    targets.retain(|name| proof.only.is_empty() || proof.only.contains(name));
    targets.sort();
    let at_once = std::thread::available_parallelism()?.get();
    let mut good = !targets.is_empty();
    let mut all: u64 = 0;
    for some in targets.chunks(at_once) {
        let mut started = Vec::new();
        for name in some {
            started.push((name, start(proof, &program, &target, &folder, name)?));
        }
        for (name, child) in started {
            let output = child.wait_with_output()?;
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            let fact = |name: &str| {
                said.lines().find_map(|line| line.strip_prefix(name)).unwrap_or("?").trim().to_owned()
            };
            let (inputs, new) = (fact("stat::number_of_executed_units:"), fact("stat::new_units_added:"));
            all += inputs.parse::<u64>().unwrap_or_default();
            let verdict = if output.status.success() { "holds" } else { "BROKEN" };
            proof.say(&format!(
                "{name:10} {verdict}   {inputs} inputs, {new} of them reached something new"
            ))?;
            if !output.status.success() {
                good = false;
                let told = said.lines().filter(|line| !line.starts_with('#') && !line.starts_with("INFO"));
                let told: Vec<&str> = told.take(40).collect();
                proof.say(&told.join("\n"))?;
            }
        }
    }
    let seconds = proof.seconds.unwrap_or(USUAL);
    proof.say(&format!("in all: {all} inputs to {} targets, {seconds} s each", targets.len()))?;
    Ok(good)
}

fn start(
    proof: &Proof,
    program: &Path,
    target: &Path,
    folder: &Path,
    name: &str,
) -> Result<std::process::Child> {
    let found = target.join("found").join(name);
    fs::create_dir_all(&found)?;
    let mut fuzzer = Command::new(program);
    own_settings().for_each(|name| _ = fuzzer.env_remove(name));
    fuzzer.env("LEASEHOLD_FUZZ", name).arg(MOST_BYTES).arg("-print_final_stats=1");
    fuzzer.arg(format!("-max_total_time={}", proof.seconds.unwrap_or(USUAL)));
    fuzzer.arg(format!("-seed={}", proof.seed % u64::from(u32::MAX)));
    // Failing inputs are saved under this prefix.
    fuzzer.arg(format!("-artifact_prefix={}/broken-{name}-", target.display()));
    // New inputs go to the first directory. The second is read-only.
    fuzzer.arg(found).arg(folder.join("corpus").join(name));
    Ok(fuzzer.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?)
}

/// Returns rustc's host triple.
fn host() -> Result<String> {
    let output = Command::new("rustc").arg("-vV").output()?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let host = said.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).ok_or_else(|| "rustc does not say what this machine is".into())
}
