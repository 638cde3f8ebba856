//! Tests that every command line in `docs/recipes` is accepted by the parser.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use leasehold::config::{Config, Overrides};

use crate::cli::args::Command;
use crate::cli::usage::{self, Parsed};
use crate::output::error::Failure;
use crate::runner::plan::Plan;

/// Shell operators that separate commands.
const OPERATORS: [&str; 5] = ["|", "||", "&&", ";", "&"];

fn recipes_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/recipes")
}

/// Collects all files recursively, as paths relative to `directory`.
fn files(directory: &Path, relative: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory.join(relative)).unwrap() {
        let entry = entry.unwrap();
        let path = relative.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() { files(directory, &path, found) } else { found.push(path) }
    }
}

/// Extracts a page's code blocks and inline code spans, one span per line.
fn code(page: &str) -> String {
    let mut code = String::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 1 {
            code.push_str(part);
        } else {
            part.split('`')
                .skip(1)
                .step_by(2)
                .for_each(|span| code.push_str(&format!("\n{}\n", span.replace('\n', " "))));
        }
    }
    code
}

/// Splits a line into shell words. Returns `None` for an unclosed quote.
fn words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            (_, Some(open)) if letter == open => quote = None,
            ('\'' | '"', None) => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            ('\\', None | Some('"')) => word.get_or_insert_default().push(letters.next()?),
            (_, None) if letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// Finds the `leasehold` command lines in a text and splits them into words.
fn command_lines(text: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    // Argument arrays in YAML and JSON.
    for (at, _) in text.match_indices("[\"leasehold\"") {
        found.push(serde_json::Deserializer::from_str(&text[at..]).into_iter().next().unwrap().unwrap());
    }
    let text = text.replace("\\\n", " ");
    for line in text.lines().filter(|line| !line.trim_start().starts_with('#')) {
        found.extend(find_command(line));
    }
    found
}

fn find_command(line: &str) -> Option<Vec<String>> {
    let words = words(line)?;
    let is_leasehold =
        |word: &String| word.trim_start_matches(['+', '@']).rsplit('/').next() == Some("leasehold");
    if let Some(at) = words.iter().position(is_leasehold) {
        let rest = words[at + 1..].iter().take_while(|word| !OPERATORS.contains(&word.as_str()));
        let words: Vec<String> = std::iter::once("leasehold".to_owned()).chain(rest.cloned()).collect();
        // If a path follows, the line copies the binary instead of running it.
        return words.get(1).is_some_and(|word| !word.starts_with('/')).then_some(words);
    }
    // A command line quoted inside another: `sh '..'`.
    words
        .iter()
        .filter(|word| word.contains("leasehold ") && *word != line)
        .find_map(|word| find_command(word))
}

/// Validates a command line as far as possible without a store.
fn check(words: &[String]) -> Result<(), Failure> {
    let mut words: Vec<OsString> = words.iter().map(OsString::from).collect();
    if words.len() == 2 {
        // The text only mentions the subcommand by name.
        words.push("--help".into());
    }
    let Parsed::Command(cli) = usage::parse(&words)? else { return Ok(()) };
    let config = Config::load(Overrides { store: Some("memory:".to_owned()), ..Overrides::default() })?;
    match cli.command {
        Some(Command::Run(args)) => Plan::new(*args, &cli.global, &config).map(drop),
        Some(Command::Lead(args)) => Plan::for_leader(args.into_run(), &cli.global, &config).map(drop),
        _ => Ok(()),
    }
}

#[test]
fn recipe_command_lines_are_valid() {
    let directory = recipes_directory();
    let mut paths = Vec::new();
    files(&directory, Path::new(""), &mut paths);
    let mut without_commands = BTreeSet::new();
    for path in paths {
        let text = std::fs::read_to_string(directory.join(&path)).unwrap();
        let lines =
            command_lines(&if path.extension().is_some_and(|end| end == "md") { code(&text) } else { text });
        for line in &lines {
            // The scheduler gives such a line its period, and the tests of `leasehold cron` check it.
            let is_scheduled = path == Path::new("scheduler/crontab");
            if !is_scheduled && let Err(failure) = check(line) {
                panic!("{}: {}\n{}", path.display(), line.join(" "), failure.message);
            }
        }
        if lines.is_empty() {
            without_commands.insert(path);
        }
    }
    assert_eq!(
        without_commands,
        BTreeSet::from(["kubernetes/role.yaml".into(), "systemd/report.timer".into()]),
        "files without a command line"
    );
}

/// A job that stops running alerts only if it has a limit.
#[test]
fn recipe_jobs_are_monitored() {
    let directory = recipes_directory();
    let mut paths = Vec::new();
    files(&directory, Path::new(""), &mut paths);
    let mut count = 0;
    for path in paths {
        let text = std::fs::read_to_string(directory.join(&path)).unwrap();
        let is_page = path.extension().is_some_and(|end| end == "md");
        for line in command_lines(&if is_page { code(&text) } else { text }) {
            let has = |word: &str| line.iter().any(|found| found == word);
            if has("run")
                && has("--")
                && (has("--once")
                    || has("--at-least")
                    || ["cron", "scheduler"].iter().any(|it| path.starts_with(it)))
            {
                assert!(has("--overdue"), "{}: {}", path.display(), line.join(" "));
                count += 1;
            }
        }
    }
    assert!(count > 0, "no jobs were found");
}

#[test]
fn recipe_config_files_are_valid() {
    let directory = recipes_directory();
    let mut paths = Vec::new();
    files(&directory, Path::new(""), &mut paths);
    let scratch = tempfile::tempdir().unwrap();
    let mut count = 0;
    for path in paths {
        let text = std::fs::read_to_string(directory.join(&path)).unwrap();
        for block in text.split("```toml\n").skip(1) {
            let file = scratch.path().join("config.toml");
            std::fs::write(&file, block.split("```").next().unwrap()).unwrap();
            let config = Config::load(Overrides { config: Some(file), ..Overrides::default() });
            assert!(config.is_ok(), "{}: {}", path.display(), config.unwrap_err().message);
            count += 1;
        }
    }
    assert!(count > 0, "no TOML blocks were found");
}

#[test]
fn extracts_command_lines_from_each_file_format() {
    let words = |text: &str| -> Vec<String> {
        command_lines(text).iter().map(|words| words[1..].join(" ")).collect()
    };
    assert_eq!(words("ExecStart=/usr/bin/leasehold run a \\\n  -- b"), ["run a -- b"]);
    assert_eq!(words("command: [\"leasehold\", \"lead\",\n  \"a b\"]"), ["lead a b"]);
    assert_eq!(words("sh 'leasehold status \"$X\" | cat'"), ["status $X"]);
    assert_eq!(words("# leasehold none\nCOPY /usr/bin/leasehold /usr/bin/\n"), [""; 0]);
    assert_eq!(
        words(&code("a `leasehold list` b\n```\n0 2 * * * leasehold top\n```\nleasehold none")),
        ["list", "top"]
    );
    assert!(check(&["leasehold", "run", "a", "--tll", "3s", "--", "b"].map(str::to_owned)).is_err());
    assert!(
        check(&["leasehold", "lead", "a", "--ttl", "3s", "--grace", "3s", "--", "b"].map(str::to_owned))
            .is_err()
    );
    assert!(check(&["leasehold", "leed"].map(str::to_owned)).is_err());
}
