//! `leasehold man`: generates man pages from the command-line parser.

use std::path::{Path, PathBuf};

use clap::{Args, Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use leasehold::Code;

use crate::cli::args::Cli;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

pub(crate) const MAN_HELP: &str = "\
Examples:
  leasehold man | man -l -
  leasehold man --dir /usr/share/man/man1     write one page per command";

#[derive(Debug, Clone, Args)]
pub(crate) struct ManArgs {
    /// Write one page per command to this directory instead of printing one
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// Prints the main page, or writes all pages to a directory.
pub(crate) fn man(args: &ManArgs, printer: Printer) -> Result<u8, Failure> {
    let Some(dir) = &args.dir else {
        print(&page(&root_command()).1);
        return Ok(exit::OK);
    };
    let pages = pages();
    for (file, text) in &pages {
        write(&dir.join(file), text)?;
    }
    printer.info(format_args!("{} pages written to {}", pages.len(), dir.display()));
    Ok(exit::OK)
}

/// Returns the file name and content of every page.
pub(crate) fn pages() -> Vec<(String, String)> {
    let mut pages = Vec::new();
    collect(&root_command(), &mut pages);
    pages
}

fn root_command() -> Command {
    let mut parser = unhide_flags(Cli::command().disable_help_subcommand(true));
    parser.build();
    parser
}

/// Unhides the flags that the short help omits.
fn unhide_flags(command: Command) -> Command {
    command.mut_args(|flag| flag.hide_short_help(false)).mut_subcommands(unhide_flags)
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|error| {
        Failure::usage(Code::VALUE, format!("--dir: cannot write {}: {error}", path.display()))
            .hint("name an existing directory that you can write to")
    })
}

fn collect(command: &Command, pages: &mut Vec<(String, String)>) {
    pages.push(page(command));
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        collect(command, pages);
    }
}

/// Returns the file name and content of one command's page.
fn page(command: &Command) -> (String, String) {
    let source = format!("leasehold {}", env!("CARGO_PKG_VERSION"));
    let man = Man::new(command.clone()).source(source).manual("Leasehold");
    let mut page = Vec::new();
    // Writing to memory cannot fail.
    drop(man.render_title(&mut page).and_then(|()| man.render_name_section(&mut page)));
    let usage = command.clone().render_usage().to_string();
    write_section(
        &mut page,
        "SYNOPSIS",
        usage.lines().map(|line| line.trim_start_matches("Usage:").trim_start()),
    );
    drop(man.render_options_section(&mut page));
    if command.get_subcommands().any(|command| !command.is_hide_set()) {
        drop(man.render_subcommands_section(&mut page));
    }
    if let Some(after_help) = command.get_after_help() {
        write_section(&mut page, "MORE", after_help.to_string().lines());
    }
    (man.get_filename(), String::from_utf8_lossy(&page).into_owned())
}

/// Writes a section in no-fill mode, to preserve its columns and examples.
fn write_section<'a>(page: &mut Vec<u8>, title: &str, lines: impl Iterator<Item = &'a str>) {
    let mut roff = Roff::new();
    roff.control("SH", [title]).control("nf", []);
    for line in lines {
        roff.text([roman(line)]);
    }
    roff.control("fi", []);
    drop(roff.to_writer(page));
}
