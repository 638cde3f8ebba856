//! `prove fuzz`: fuzzes names, URLs, files, command lines and server responses.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::job::{Job, leasehold_env_vars};
use crate::{Result, shell};

/// Default duration per target, in seconds.
const DEFAULT_SECONDS: u64 = 60;
/// Maximum input length.
const MAX_LEN_FLAG: &str = "-max_len=4096";
/// Enables coverage instrumentation, and `cfg(fuzzing)`, which makes the property checks public.
const RUSTFLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
     -Cllvm-args=-sanitizer-coverage-trace-compares";

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let dir = job.root().join("fuzz");
    let target = job.workspace.target_directory.join("fuzz");
    let triple = host_triple()?;
    let mut build = shell::cargo("build --quiet --release");
    // An explicit `--target` keeps the flags away from build scripts, which would fail to link.
    build.args(["--target", &triple, "--manifest-path"]).arg(dir.join("Cargo.toml"));
    build.arg("--target-dir").arg(&target).env("RUSTFLAGS", RUSTFLAGS);
    if !job.set_up(|| build.current_dir(job.root()).status())?.success() {
        return Err("the fuzzer does not build; it needs a C++ compiler".into());
    }
    let program = target.join(triple).join("release").join("leasehold-fuzz");
    let mut targets: Vec<String> = Vec::new();
    for entry in fs::read_dir(dir.join("corpus"))? {
        targets.push(entry?.file_name().to_string_lossy().into_owned());
    }
    targets.retain(|name| job.only.is_empty() || job.only.contains(name));
    targets.sort();
    let parallelism = std::thread::available_parallelism()?.get();
    let mut passed = !targets.is_empty();
    let mut total: u64 = 0;
    for batch in targets.chunks(parallelism) {
        let mut children = Vec::new();
        for name in batch {
            children.push((name, start(job, &program, &target, &dir, name)?));
        }
        for (name, child) in children {
            let output = child.wait_with_output()?;
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            let stat = |name: &str| {
                text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or("?").trim().to_owned()
            };
            let inputs = stat("stat::number_of_executed_units:");
            let new = stat("stat::new_units_added:");
            total += inputs.parse::<u64>().unwrap_or_default();
            let verdict = if output.status.success() { "passed" } else { "FAILED" };
            job.log(&format!("{name:10} {verdict}   {inputs} inputs, {new} with new coverage"))?;
            if !output.status.success() {
                passed = false;
                let excerpt = text.lines().filter(|line| !line.starts_with('#') && !line.starts_with("INFO"));
                let excerpt: Vec<&str> = excerpt.take(40).collect();
                job.log(&excerpt.join("\n"))?;
            }
        }
    }
    let seconds = job.seconds.unwrap_or(DEFAULT_SECONDS);
    job.log(&format!("in all: {total} inputs to {} targets, {seconds} s each", targets.len()))?;
    Ok(passed)
}

fn start(job: &Job, program: &Path, target: &Path, dir: &Path, name: &str) -> Result<std::process::Child> {
    let new_corpus = target.join("found").join(name);
    fs::create_dir_all(&new_corpus)?;
    let mut fuzzer = Command::new(program);
    leasehold_env_vars().for_each(|name| _ = fuzzer.env_remove(name));
    fuzzer.env("LEASEHOLD_FUZZ", name).arg(MAX_LEN_FLAG).arg("-print_final_stats=1");
    fuzzer.arg(format!("-max_total_time={}", job.seconds.unwrap_or(DEFAULT_SECONDS)));
    fuzzer.arg(format!("-seed={}", job.seed % u64::from(u32::MAX)));
    // Failing inputs are saved under this prefix.
    fuzzer.arg(format!("-artifact_prefix={}/broken-{name}-", target.display()));
    // New inputs go to the first directory. The second is read-only.
    fuzzer.arg(new_corpus).arg(dir.join("corpus").join(name));
    Ok(fuzzer.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?)
}

/// Returns rustc's host triple.
fn host_triple() -> Result<String> {
    let output = Command::new("rustc").arg("-vV").output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let host_triple = text.lines().find_map(|line| line.strip_prefix("host: "));
    host_triple.map(str::to_owned).ok_or_else(|| "rustc printed no host triple".into())
}
