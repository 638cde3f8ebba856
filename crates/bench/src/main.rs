//! Measures, and writes down what came of it.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use leasehold_bench::field::Effort;
use leasehold_bench::{parts, subjects};
use leasehold_harness::puppet::Trouble;

/// How fast locks are taken and given back: by us, by others, and by a bare socket.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    part: Option<Part>,
    /// How many laps each runs, in turns with the others
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How long one is, in milliseconds
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// Measures only these parts, and writes no page
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Where to write the page and its pictures
    #[arg(long)]
    out: Option<PathBuf>,
    /// What the page says of the run: commit, date and machine
    #[arg(long, default_value = "")]
    about: String,
}

#[derive(Debug, Subcommand)]
enum Part {
    /// Is measured
    #[command(hide = true)]
    Play {
        what: String,
        url: String,
        #[arg(long)]
        one_thread: bool,
    },
}

fn main() -> Result<(), Trouble> {
    let Arguments { part, rounds, millis, only, out, about } = Arguments::parse();
    if let Some(Part::Play { what, url, one_thread }) = part {
        return subjects::play(&what, &url, one_thread);
    }
    let tables = parts::measure(Effort { rounds, millis, parts: 1 }, &only)?;
    if let Some(out) = out.filter(|_| only.is_empty()) {
        leasehold_bench::page::write(&out, &about, &tables)?;
    }
    Ok(())
}
