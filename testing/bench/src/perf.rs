//! Samples system-wide CPU use with `perf` during a benchmark.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

use leasehold_harness::BoxError;

/// The label for the subject's processes.
pub const CLIENTS: &str = "clients";
/// The label for all other processes. On an idle machine, that is the server.
pub const SERVER: &str = "server";
/// The label for idle time.
pub const IDLE: &str = "idle";
/// The label for kernel code, in place of a program or library name.
pub const KERNEL: &str = "kernel";

/// Sample counts by process group, program or library, and function.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<[String; 3], u32>);

impl Samples {
    /// Samples while `work` runs. `clients` are the subject's process ids. Returns `None` if `perf` is
    /// missing or may not profile all processes.
    ///
    /// # Errors
    ///
    /// Returns an error if `work` fails, or if `perf` fails after starting.
    pub fn during<T>(
        clients: &[u32],
        work: impl FnOnce() -> Result<T, BoxError>,
    ) -> Result<Option<(Self, T)>, BoxError> {
        let folder = tempfile::tempdir()?;
        let perf = |args: &str| {
            let mut perf = Command::new("perf");
            perf.args(args.split(' ')).current_dir(&folder).stdin(Stdio::piped()).stdout(Stdio::piped());
            perf
        };
        // `perf` records while `cat` runs: from its first echo until its input is closed.
        let Ok(mut recording) = perf("record -q -N -B -a -e cpu-clock -F 997 -o samples cat").spawn() else {
            return Ok(None);
        };
        let (mut to, mut from) = recording.stdin.take().zip(recording.stdout.take()).ok_or("no pipes")?;
        let done = to.write_all(b"?").and_then(|()| from.read_exact(&mut [0])).is_ok().then(work);
        drop(to);
        recording.wait()?;
        let Some(done) = done.transpose()? else { return Ok(None) };
        let output = perf("script -i samples -F pid,ip,sym,dso").output()?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into());
        }
        Ok(Some((Self::parse(&String::from_utf8_lossy(&output.stdout), clients), done)))
    }

    fn parse(output: &str, clients: &[u32]) -> Self {
        let mut samples = Self::default();
        for place in output.lines().filter_map(|line| place(line, clients)) {
            *samples.0.entry(place.map(str::to_owned)).or_default() += 1;
        }
        samples
    }

    /// Returns the fraction of samples under the path `within`.
    #[must_use]
    pub fn part(&self, within: &[&str]) -> f64 {
        self.below(within).iter().map(|(_, part)| part).sum()
    }

    /// Returns the fraction of samples for each child of `within`, largest first.
    #[must_use]
    pub fn below(&self, within: &[&str]) -> Vec<(&str, f64)> {
        let all = f64::from(self.0.values().sum::<u32>());
        let mut parts: BTreeMap<&str, f64> = BTreeMap::new();
        for (place, count) in &self.0 {
            if let Some(next) = place.get(within.len()).filter(|_| place[..within.len()] == *within) {
                *parts.entry(next).or_default() += f64::from(*count) / all;
            }
        }
        let mut parts: Vec<_> = parts.into_iter().collect();
        parts.sort_by(|one, other| other.1.total_cmp(&one.1));
        parts
    }
}

/// Reads `PID ADDRESS FUNCTION (FILE)`.
fn place<'a>(line: &'a str, clients: &[u32]) -> Option<[&'a str; 3]> {
    let (pid, rest) = line.trim().split_once(' ')?;
    let (function, file) = rest.trim().split_once(' ')?.1.strip_suffix(')')?.rsplit_once(" (")?;
    let who = match pid.parse().ok()? {
        0 => IDLE,
        pid if clients.contains(&pid) => CLIENTS,
        _ => SERVER,
    };
    let file = match file.rsplit('/').next()? {
        "[kernel.kallsyms]" => KERNEL,
        file if file.starts_with("perf-") => "JIT-compiled",
        file => file,
    };
    Some([who, file, function])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_process_and_file_name() {
        let output = "    0  ffff halt ([kernel.kallsyms])\n7   7f <A as B>::c (/a/b/ours)\n7 ffff send ([kernel.kallsyms])\n\
                    8  55 main (/bin/theirs)";
        let samples = Samples::parse(output, &[7]);
        assert_eq!(samples.below(&[]), [(CLIENTS, 0.5), (IDLE, 0.25), (SERVER, 0.25)]);
        assert_eq!(samples.below(&[CLIENTS]), [(KERNEL, 0.25), ("ours", 0.25)]);
        assert_eq!(samples.below(&[CLIENTS, "ours"]), [("<A as B>::c", 0.25)]);
    }
}
