//! Generates the book's list of commands from `--help`.

use std::path::Path;

use super::files_below;
use crate::Result;

/// The page to which the list is appended.
pub(super) const PAGE: &str = "docs/reference/cli.md";

/// Runs `leasehold` with these arguments, and returns its output.
pub(crate) type Run<'a> = &'a dyn Fn(&[&str]) -> Result<String>;

/// Returns the help of the program and of each command, as Markdown.
pub(super) fn list(run: Run<'_>) -> Result<String> {
    let main = run(&["--help"])?;
    let mut list = format!("\n## leasehold\n\n{}", block(&main));
    for name in names(run)? {
        let args: Vec<&str> = name.split(' ').chain(["--help"]).collect();
        list += &format!("\n## {name}\n\n{}", block(&without_shared(&run(&args)?, &main)));
    }
    Ok(list)
}

/// Returns the visible commands. Each has a man page.
fn names(run: Run<'_>) -> Result<Vec<String>> {
    let pages = tempfile::tempdir()?;
    run(&["man", "--quiet", "--dir", &pages.path().to_string_lossy()])?;
    let name = |page: &String| {
        let stem = Path::new(page).file_stem()?.to_str()?;
        Some(stem.strip_prefix("leasehold-")?.replace('-', " "))
    };
    let mut names: Vec<String> = files_below(pages.path())?.iter().filter_map(name).collect();
    names.sort();
    Ok(names)
}

/// Removes the options that all commands have, which appear once, at the top.
fn without_shared(help: &str, main: &str) -> String {
    let is_shared = |paragraph: &str| main.split("\n\n").any(|shared| shared.trim() == paragraph.trim());
    let own: Vec<&str> = help.split("\n\n").filter(|paragraph| !is_shared(paragraph)).collect();
    own.join("\n\n")
}

fn block(text: &str) -> String {
    format!("```text\n{}\n```\n", text.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_each_command_without_the_shared_options() {
        let run = |args: &[&str]| match args {
            ["man", .., directory] => {
                for page in ["leasehold.1", "leasehold-config-show.1"] {
                    std::fs::write(Path::new(directory).join(page), "")?;
                }
                Ok(String::new())
            }
            ["--help"] => Ok("Locks\n\n  --json\n".to_owned()),
            ["config", "show", "--help"] => Ok("Show it\n\n  --all\n\n  --json\n".to_owned()),
            other => Err(format!("unexpected {other:?}").into()),
        };
        assert_eq!(
            list(&run).unwrap(),
            "\n## leasehold\n\n```text\nLocks\n\n  --json\n```\n\n## config show\n\n```text\nShow it\n\n  --all\n```\n"
        );
    }
}
