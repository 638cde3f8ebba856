//! Runs a parser's fuzz property as a unit test, on the fuzz corpus and a few thousand mutations of it.

use std::path::Path;

use fastrand::Rng;

use crate::seed;

/// The number of mutated inputs per round.
const ROUNDS: u64 = 4000;
/// The maximum size of a mutated input.
const MAX_BYTES: usize = 4096;
/// Fragments that tend to break parsers: special characters and boundary numbers.
const FRAGMENTS: &[&str] = &[
    "",
    " ",
    "\n",
    "\r\n",
    "\0",
    "\u{1b}[2J",
    "\u{85}",
    "ß",
    "-",
    "--",
    "%",
    "%2F",
    "%00",
    "/",
    "//",
    ":",
    "@",
    "?",
    "&",
    "=",
    ",",
    "|",
    "[",
    "]",
    "{",
    "}",
    "\"",
    "'",
    "..",
    "0",
    "-1",
    "1.5",
    "4294967295",
    "4294967296",
    "9007199254740993",
    "9223372036854775807",
    "18446744073709551615",
    "99999999999999999999",
];

/// Checks `property`, which panics on a violation, on the seeds in `fuzz/corpus/<target>` and on mutations of
/// them.
///
/// The inputs are deterministic. Set `LEASEHOLD_SEED` for different ones and `LEASEHOLD_ROUNDS` for more.
///
/// # Panics
///
/// Panics if the property does, after printing the input.
pub fn check(target: &str, property: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target);
    let seeds = seeds(&folder);
    if seeds.is_empty() {
        // A published crate does not include the corpus.
        println!("skipped: there are no seeds in {}", folder.display());
        return;
    }
    for input in &seeds {
        check_input(input, property);
    }
    let mut rng = Rng::with_seed(seed::first());
    for _ in 0..seed::rounds(1) * ROUNDS {
        check_input(&mutate(&seeds, &mut rng), property);
    }
}

/// Reads all seeds, sorted by file name.
fn seeds(folder: &Path) -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<_> = files.map(|file| file.path()).collect();
    paths.sort();
    paths.iter().filter_map(|path| std::fs::read(path).ok()).collect()
}

fn check_input(input: &[u8], property: fn(&[u8])) {
    let guard = PrintOnPanic(input);
    property(input);
    std::mem::forget(guard);
}

/// Prints the input if the property panics.
struct PrintOnPanic<'a>(&'a [u8]);

impl Drop for PrintOnPanic<'_> {
    fn drop(&mut self) {
        println!("the input was b\"{}\"", self.0.escape_ascii());
    }
}

/// Returns a random seed with a few mutations.
fn mutate(seeds: &[Vec<u8>], rng: &mut Rng) -> Vec<u8> {
    let one_of = |rng: &mut Rng| seeds[rng.usize(..seeds.len())].clone();
    let mut input = one_of(rng);
    for _ in 0..rng.usize(1..=4) {
        let from = rng.usize(..=input.len());
        let to = rng.usize(from..=input.len().min(from + 16));
        let piece = match rng.u8(..5) {
            0 => Vec::new(),
            1 => vec![rng.u8(..)],
            2 => input[from..to].repeat(2),
            3 => {
                let other = one_of(rng);
                let start = rng.usize(..=other.len());
                other[start..rng.usize(start..=other.len())].to_vec()
            }
            _ => FRAGMENTS[rng.usize(..FRAGMENTS.len())].into(),
        };
        // Half of the time, replace a whole run of digits.
        let digits = |byte: &u8| byte.is_ascii_digit();
        let to =
            if rng.bool() { from + input[from..].iter().take_while(|byte| digits(byte)).count() } else { to };
        input.splice(from..to, piece);
        input.truncate(MAX_BYTES);
    }
    input
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn mutations_are_varied_and_deterministic() {
        let seeds = [b"a 17".to_vec(), b"{\"b\": 2}".to_vec()];
        let all = |seed| {
            let mut rng = Rng::with_seed(seed);
            (0..5000).map(|_| mutate(&seeds, &mut rng)).collect::<Vec<_>>()
        };
        assert_eq!(all(1), all(1));
        let different: std::collections::HashSet<_> = all(1).into_iter().collect();
        assert!(different.len() > 3000, "{}", different.len());
        assert!(different.iter().any(|input| input.starts_with(b"a -1")), "whole numbers must be replaced");
    }

    #[test]
    fn all_inputs_run_and_a_violation_panics() {
        static SEEN: AtomicUsize = AtomicUsize::new(0);
        check("names", |_| _ = SEEN.fetch_add(1, Ordering::Relaxed));
        assert!(SEEN.load(Ordering::Relaxed) > 4000);
        let broken = std::panic::catch_unwind(|| check("names", |input| assert!(!input.contains(&b'a'))));
        assert!(broken.is_err());
    }
}
