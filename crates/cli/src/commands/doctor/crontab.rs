//! The crontab check of `doctor`: finds mistakes in lines that run leasehold.
//! Cron reports such failures only by mail, if at all.

mod once;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use leasehold::{Check, Code};

use super::shell_words::{Word, commands};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::runner::plan::options::OptionArgs;

/// The name of the check.
const NAME: &str = "cron";
const PROGRAM: &str = "leasehold";
/// Cron's default `PATH`.
const PATH: &str = "/usr/bin:/bin";
/// Crontab locations, and whether their lines have a user field. A user's crontab is named after the user
/// instead.
const TABLES: [(&str, bool); 4] = [
    ("etc/crontab", true),
    ("etc/cron.d", true),
    ("var/spool/cron/crontabs", false),
    ("var/spool/cron", false),
];
/// Wrapper programs that run another command.
const BEFORE: [&str; 12] = [
    "chronic",
    "env",
    "exec",
    "flock",
    "ionice",
    "nice",
    "nohup",
    "setsid",
    "sudo",
    "systemd-cat",
    "time",
    "timeout",
];
/// Shell keywords that can precede a command.
const GRAMMAR: [&str; 8] = ["!", "{", "do", "else", "elif", "if", "then", "while"];

/// The parsed arguments of a `run` or `lead`.
pub(crate) struct Invocation {
    pub(crate) global: Global,
    pub(crate) name: OsString,
    /// `None` for `lead`.
    pub(crate) options: Option<OptionArgs>,
}

/// Parses a command line. Returns `None` if it is valid but neither a `run` nor a `lead`.
pub(crate) type Parser = fn(&[OsString]) -> Result<Option<Invocation>, Failure>;

/// Facts about this machine and the current user.
#[derive(Debug, Clone)]
pub(crate) struct Here<'a> {
    /// The file system root: `/`, except in tests.
    pub(crate) root: &'a Path,
    /// The path of this executable.
    pub(crate) program: &'a Path,
    /// The current user, if a multi-host store is set only in that user's environment, which cron does not
    /// see.
    pub(crate) only_told: Option<&'a str>,
    pub(crate) parser: Parser,
}

/// Returns a warning per problem, or one passing check if there is none. Returns nothing if no line runs
/// leasehold.
pub(crate) fn checks(here: &Here<'_>) -> Vec<Check> {
    let mut lines = 0_usize;
    let mut found = Vec::new();
    for (path, names_user) in tables(here.root) {
        // An unreadable crontab belongs to another user.
        let Ok(text) = std::fs::read(&path) else { continue };
        let shown = Path::new("/").join(path.strip_prefix(here.root).unwrap_or(&path));
        let user = path.file_name().filter(|_| !names_user).and_then(|name| name.to_str());
        for (line, faults) in self::lines(&String::from_utf8_lossy(&text), user, here) {
            lines += 1;
            found.extend(faults.into_iter().map(|Fault { says, fix }| {
                Check::warning(NAME, Code::CRON, format!("{} line {line}: {says}", shown.display()), fix)
            }));
        }
    }
    match (lines, found.is_empty()) {
        (1, true) => vec![Check::ok(NAME, "1 crontab line runs leasehold; no problems found")],
        (2.., true) => {
            vec![Check::ok(NAME, format!("{lines} crontab lines run leasehold; no problems found"))]
        }
        _ => found,
    }
}

/// Lists the existing crontab files, each once.
fn tables(root: &Path) -> Vec<(PathBuf, bool)> {
    let mut all = Vec::new();
    for (place, names_user) in TABLES {
        let place = root.join(place);
        if place.is_file() {
            all.push((place, names_user));
        } else if let Ok(entries) = std::fs::read_dir(&place) {
            let mut files: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
            files.retain(|path| path.is_file() && !is_left_over(path));
            files.sort();
            all.extend(files.into_iter().map(|path| (path, names_user)));
        }
    }
    all
}

/// Returns whether a file is an editor or package manager backup, which cron ignores too.
fn is_left_over(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with('.') || name.ends_with('~') || name.contains(".dpkg-") || name.contains(".rpm")
}

/// Returns the number and problems of each line that runs leasehold. If `user` is `None`, lines have a user
/// field.
pub(crate) fn lines(text: &str, user: Option<&str>, here: &Here<'_>) -> Vec<(usize, Vec<Fault>)> {
    let mut table = Table { path: PATH.to_owned(), has_store: false, zones: once::Zones::default() };
    let mut lines = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        let text = text.trim();
        if text.starts_with('#') || table.is_variable(text) {
            continue;
        }
        let faults = Job::read(text, user).and_then(|job| job.faults(&table, here));
        lines.extend(faults.map(|faults| (line, faults)));
    }
    lines
}

/// The environment that a crontab has set so far.
struct Table {
    path: String,
    has_store: bool,
    zones: once::Zones,
}

impl Table {
    /// Applies a variable assignment. Returns `false` if the line is not one.
    fn is_variable(&mut self, line: &str) -> bool {
        let Some((name, value)) = line.split_once('=') else { return false };
        let bare = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
        let (name, value) = (bare(name), bare(value));
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return false;
        }
        self.zones.set(&name, &value);
        match name.as_str() {
            "PATH" => self.path = value,
            "LEASEHOLD_STORE" | "LEASEHOLD_CONFIG" => self.has_store = true,
            _ => {}
        }
        true
    }
}

/// A crontab line that runs a command.
struct Job<'a> {
    schedule: &'a str,
    user: Option<&'a str>,
    command: &'a str,
}

/// A problem with a line, and its fix.
pub(crate) struct Fault {
    pub(crate) says: String,
    pub(crate) fix: String,
}

fn fault(says: impl Into<String>, fix: impl Into<String>) -> Fault {
    Fault { says: says.into(), fix: fix.into() }
}

impl<'a> Job<'a> {
    /// Parses a line. If `user` is `None`, the line has a user field.
    fn read(line: &'a str, user: Option<&'a str>) -> Option<Self> {
        let next = |text: &'a str| text.split_once([' ', '\t']).map(|(word, rest)| (word, rest.trim_start()));
        let mut rest = line;
        for _ in 0..if line.starts_with('@') { 1 } else { 5 } {
            rest = next(rest)?.1;
        }
        let schedule = line.strip_suffix(rest)?.trim_end();
        match user {
            Some(_) => Some(Self { schedule, user, command: rest }),
            None => next(rest).map(|(user, command)| Self { schedule, user: Some(user), command }),
        }
    }

    /// Returns the line's problems, or `None` if it does not run leasehold.
    fn faults(&self, table: &Table, here: &Here<'_>) -> Option<Vec<Fault>> {
        let cut = self.command.match_indices('%').any(|(at, _)| !self.command[..at].ends_with('\\'));
        let line = self.command.replace("\\%", "%");
        let all = commands(&line);
        let mut runs = all.iter().filter_map(|words| Some((words, program(words)?))).peekable();
        runs.peek()?;
        if cut {
            // Cron truncates the command, so further checks would be misleading.
            return Some(vec![fault("cron ends the command at its first %", r"write \% for each")]);
        }
        let mut faults = Vec::new();
        for (words, at) in runs {
            let (before, words) = words.split_at(at);
            let has_path = before.iter().any(|word| word.text == "sudo") || line.contains("PATH=");
            faults.extend(not_found(&words[0].text, &table.path, here).filter(|_| !has_path));
            faults.extend(misread(words, here.parser));
            let mut zones = table.zones.clone();
            for (name, value) in before.iter().filter_map(|word| word.text.split_once('=')) {
                zones.set(name, value);
            }
            faults.extend(once::fault(self.schedule, words, &zones, here.parser));
            let says_where = table.has_store || line.contains("LEASEHOLD_") || names_store(words);
            if here.only_told.is_some_and(|user| self.user == Some(user)) && !says_where {
                faults.push(fault(
                    "cron does not see your LEASEHOLD_STORE, so the job locks on this machine only",
                    "set LEASEHOLD_STORE above the line, or the store in /etc/leasehold/config.toml",
                ));
            }
        }
        Some(faults)
    }
}

/// Returns the index of the word that invokes leasehold, if any.
fn program(words: &[Word]) -> Option<usize> {
    let is_setting = |text: &str| {
        text.split_once('=')
            .is_some_and(|(name, _)| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
    };
    let first = words.iter().position(|word| !is_setting(&word.text) && !GRAMMAR.contains(&&*word.text))?;
    let file = |word: &Word| word.text.rsplit('/').next().map(str::to_owned).unwrap_or_default();
    let runs_another = BEFORE.contains(&&*file(&words[first]));
    let mut candidates = words.iter().enumerate().skip(first).take(if runs_another { usize::MAX } else { 1 });
    candidates.find(|(_, word)| file(word) == PROGRAM).map(|(at, _)| at)
}

/// Returns a problem if cron would not find the executable.
fn not_found(word: &str, path: &str, here: &Here<'_>) -> Option<Fault> {
    let there = |path: &str| here.root.join(path.trim_start_matches('/')).exists();
    let program = here.program.display();
    let folder = here.program.parent().unwrap_or(here.program).display();
    let says = if word.starts_with('/') {
        if there(word) {
            return None;
        }
        format!("{word} does not exist; leasehold is in {folder}")
    } else if word.contains('/') || path.split(':').any(|folder| there(&format!("{folder}/{PROGRAM}"))) {
        return None;
    } else {
        format!("`{word}` has no path; cron searches {path}, but it is in {folder}")
    };
    Some(fault(says, format!("write {program}")))
}

/// Returns a problem if leasehold would reject the arguments.
fn misread(words: &[Word], parser: Parser) -> Option<Fault> {
    let ours = words.split(|word| word.text == "--").next().unwrap_or_default();
    let is_open = ours.iter().any(|word| word.is_open);
    let failure = match parse(words, parser) {
        Ok(Some(Invocation { global, name, .. })) => settings::name(&name, global.raw_name).err()?,
        Ok(None) => return None,
        Err(failure) => failure,
    };
    // A value that the shell expands at run time may be valid.
    if is_open && !matches!(failure.code, Code::FLAG | Code::DASHES) {
        return None;
    }
    let Failure { code, message, rows, hint, .. } = failure;
    let meant = rows.into_iter().find(|(label, _)| *label == "you mean").map(|(_, line)| line);
    Some(fault(message, meant.or(hint).unwrap_or_else(|| format!("leasehold explain {code}"))))
}

fn parse(words: &[Word], parser: Parser) -> Result<Option<Invocation>, Failure> {
    let arguments = words[1..].iter().map(|word| word.text.as_str());
    parser(&std::iter::once(PROGRAM).chain(arguments).map(OsString::from).collect::<Vec<_>>())
}

/// Returns whether the arguments select a store or a config file.
fn names_store(words: &[Word]) -> bool {
    let typed = words.iter().map(|word| word.text.as_str()).take_while(|word| *word != "--");
    typed
        .skip(1)
        .any(|word| word.starts_with("-s") || word.starts_with("--store") || word.starts_with("--config"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use leasehold::Health;

    use super::*;

    /// Returns the findings for these crontabs on a machine with leasehold in /usr/local/bin.
    fn said(tables: &[(&str, &str)], only_told: Option<&str>) -> Vec<(String, Option<String>)> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in tables.iter().chain(&[("usr/local/bin/leasehold", "")]) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let program = Path::new("/usr/local/bin/leasehold");
        let found = checks(&Here {
            root: root.path(),
            program,
            only_told,
            parser: crate::cli::usage::parse_invocation,
        });
        for check in &found {
            let code = (check.health == Health::Warning).then_some(Code::CRON);
            assert_eq!((check.name, check.code), (NAME, code), "{check:?}");
        }
        found.into_iter().map(|check| (check.says, check.fix)).collect()
    }

    /// Returns the warning for one line, if any.
    fn of(command: &str) -> Option<String> {
        let line = format!("PATH=/usr/local/bin:/bin\n0 2 * * * root {command}\n");
        let found = said(&[("etc/cron.d/app", &line)], None);
        assert!(found.len() <= 1, "{found:?}");
        let (says, fix) = found.into_iter().next()?;
        let says = says.strip_prefix("/etc/cron.d/app line 2: ")?.to_owned();
        Some(format!("{says} | {}", fix.unwrap()))
    }

    #[test]
    fn lines_that_are_well_are_counted_and_others_are_none_of_ours() {
        assert_eq!(said(&[], None), []);
        let none = "# leasehold run a\n\n@daily root test -x /usr/bin/leasehold\n5 4 * * * root rm -r /var/lib/leasehold\n";
        assert_eq!(
            said(&[("etc/crontab", none), ("etc/cron.d/x.dpkg-old", "@daily root leasehold")], None),
            []
        );
        let one = "@daily /usr/local/bin/leasehold run a --once \"$(date +\\%F)\" -- ./x > /dev/null 2>&1\n";
        let one = said(&[("var/spool/cron/crontabs/alice", one)], None);
        assert_eq!(one, [("1 crontab line runs leasehold; no problems found".to_owned(), None)]);
    }

    #[test]
    fn a_program_that_cron_does_not_find_is_told_with_its_place() {
        let tables = [
            ("etc/crontab", "SHELL=/bin/sh\n\n* * * * * root cd /opt && leasehold run a -- ./x\n"),
            ("var/spool/cron/bob", "0 2 * * * nice -n 5 /opt/leasehold run a -- ./x\n"),
        ];
        let write = Some("write /usr/local/bin/leasehold".to_owned());
        assert_eq!(
            said(&tables, None),
            [
                (
                    "/etc/crontab line 3: `leasehold` has no path; cron searches /usr/bin:/bin, but it is in \
                     /usr/local/bin"
                        .to_owned(),
                    write.clone()
                ),
                (
                    "/var/spool/cron/bob line 1: /opt/leasehold does not exist; leasehold is in /usr/local/bin"
                        .to_owned(),
                    write
                )
            ]
        );
        assert_eq!(of("leasehold run a -- ./x"), None, "where PATH has its folder");
    }

    #[test]
    fn a_line_is_held_to_our_own_parser() {
        for (line, expected) in [
            (
                "leasehold run a --ttl 2m ./x --fast",
                "missing -- before the command | leasehold run a --ttl 2m -- ./x --fast",
            ),
            ("leasehold run a --at-lest 5s -- ./x", "unknown flag --at-lest; did you mean --at-least? | "),
            ("A=b leasehold run a --ttl 2 -- ./x; true", "--ttl 2: missing unit: write 2s, 2m or 2h | "),
            (
                "leasehold run 'a b' -- ./x",
                "\"a b\" is not a lock name: blank at position 2 | a-b   or   a:b",
            ),
            (
                "leasehold run a --once \"$(date +%F)\" -- ./x",
                r"cron ends the command at its first % | write \% for each",
            ),
        ] {
            let told = of(line).unwrap_or_else(|| panic!("{line} is well"));
            assert!(told.starts_with(expected), "{line}: {told}");
        }
        for fine in [
            "leasehold run \"job:$HOST\" --ttl $TTL -- ./x",
            "leasehold status a",
            "leasehold run a -c 'x y'",
        ] {
            assert_eq!(of(fine), None, "{fine}");
        }
    }

    #[test]
    fn a_store_that_only_a_shell_knows_is_told() {
        let line = "0 2 * * * root /usr/local/bin/leasehold run a -- ./x\n";
        let told = |table: &str, user| said(&[("etc/crontab", table)], user).remove(0).0;
        assert!(told(line, Some("root")).contains("cron does not see your LEASEHOLD_STORE"));
        for (table, user) in [
            (line.to_owned(), None),
            (line.to_owned(), Some("alice")),
            (format!("LEASEHOLD_STORE=redis://h\n{line}"), Some("root")),
            (line.replace("run a", "run a -s redis://h"), Some("root")),
        ] {
            assert!(told(&table, user).ends_with("no problems found"), "{table}");
        }
    }
}
