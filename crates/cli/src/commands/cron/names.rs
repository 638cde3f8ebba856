//! The names of lines that have none of their own. They are a stored format: if it changed, two versions would each run the job.

use std::collections::BTreeMap;

use leasehold::jobs::idempotent::Fingerprint;

use super::line::Parts;
use crate::context::crontab::shell_words::{Script, Word};
use crate::context::crontab::{self, Problem, problem};

/// Commands that only prepare for a line's program.
const PREPARATIONS: [&str; 9] = [".", "[", "cd", "export", "set", "sleep", "source", "test", "umask"];
const MAX_PROGRAM_BYTES: usize = 40;
const DIGEST_DIGITS: usize = 10;
/// A path component with this many consecutive hex digits is taken for a commit or a timestamp.
const RELEASE_DIGITS: usize = 8;
/// What ends a path in a command, besides white space.
const PATH_ENDS: &str = "\"'`;&|<>()=";

/// Names the unnamed lines of one file.
#[derive(Debug)]
pub(super) struct Names {
    /// For each name without release folders, the whole names of its commands, and the first line with each.
    commands: BTreeMap<String, BTreeMap<String, usize>>,
}

impl Names {
    /// `lines` are all the unnamed lines of the file, with their numbers.
    pub(super) fn new<'a>(lines: impl Iterator<Item = (usize, Parts<'a>)>) -> Self {
        let mut commands = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (number, parts) in lines {
            commands.entry(lasting_name(&parts)).or_default().entry(whole_name(&parts)).or_insert(number);
        }
        Self { commands }
    }

    /// Returns the name of a line in this crontab, and a warning if that will not outlast a deployment.
    pub(super) fn of(&self, crontab: &str, parts: &Parts<'_>) -> (String, Option<Problem>) {
        let whole = whole_name(parts);
        let lasting = lasting_name(parts);
        let rival = self.commands.get(&lasting).into_iter().flatten().find(|(name, _)| **name != whole);
        let Some((_, number)) = rival else { return (format!("{crontab}:{lasting}"), None) };
        let warning = problem(
            format!(
                "it differs from line {number} only in what looks like a release folder, so any change of its paths \
                 makes it a new job"
            ),
            "give each its own name with a comment above it: # leasehold: NAME",
        );
        (format!("{crontab}:{whole}"), Some(warning))
    }
}

/// Returns the name of a command as it is written. Up to 0.1.6, a crontab could lack a name, and its line then had this one.
pub(super) fn whole_name(parts: &Parts<'_>) -> String {
    name_of(&parts.script, &parts.text, parts.input.as_deref())
}

fn lasting_name(parts: &Parts<'_>) -> String {
    let text = without_release_folders(&parts.text);
    let input = parts.input.as_deref().map(without_release_folders);
    name_of(&Script::parse(&text), &text, input.as_deref())
}

/// Returns the base name of the program, and a digest of the command and its input.
fn name_of(script: &Script, text: &str, input: Option<&str>) -> String {
    let content = serde_json::json!([text.trim_end(), input]).to_string();
    let digest = Fingerprint::new("crontab", content.as_bytes()).shortened();
    format!("{}-{}", program_name(script).unwrap_or("job"), &digest[..DIGEST_DIGITS])
}

/// Replaces each release folder with `*`: `cd /app/releases/17 && ./work` becomes `cd /app/releases/* && ./work`.
fn without_release_folders(text: &str) -> String {
    let ends_path = |c: char| c.is_ascii_whitespace() || PATH_ENDS.contains(c);
    let mut result = String::new();
    for piece in text.split_inclusive(ends_path) {
        let path = piece.trim_end_matches(ends_path);
        let mut components: Vec<_> = path.split('/').collect();
        if components.len() > 1 {
            let mut follows_releases = false;
            for component in &mut components {
                let is_release = (follows_releases && !component.is_empty()) || has_release_digits(component);
                follows_releases = *component == "releases";
                if is_release {
                    *component = "*";
                }
            }
        }
        result.push_str(&components.join("/"));
        result.push_str(&piece[path.len()..]);
    }
    result
}

fn has_release_digits(component: &str) -> bool {
    component.split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() >= RELEASE_DIGITS)
}

pub(super) fn is_safe(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Returns `None` wherever a word might be an argument, which may hold a password.
pub(super) fn program_name(script: &Script) -> Option<&str> {
    for command in script.commands.iter().filter(|command| !command.words.is_empty()) {
        let program =
            command.words.iter().find(|word| crontab::assignment(word).is_none() && word.text != "{");
        let is_whole = |word: &Word| !word.text.contains("${") || word.text.contains('}');
        if !command.words.iter().all(is_whole) {
            return None;
        }
        if let Some(Word { text, .. }) = program.filter(|word| !PREPARATIONS.contains(&word.text.as_str())) {
            let name = text.rsplit('/').next().filter(|_| !text.contains(['(', '`']))?;
            return is_safe(name).then(|| &name[..name.len().min(MAX_PROGRAM_BYTES)]);
        }
        if !["&&", "||", ";"].contains(&command.operator.as_str()) {
            return None;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_release_folders_are_ignored() {
        for (command, expected) in [
            ("cd /app/releases/17 && ./work", "cd /app/releases/* && ./work"),
            ("bash -c 'cd releases/v1.2;./work'", "bash -c 'cd releases/*;./work'"),
            ("DIR=releases/2027-01-02T10:00 ./work", "DIR=releases/* ./work"),
            ("\"/opt/app-3F9A1C0B/bin/work\">/log/20270102", "\"/opt/*/bin/work\">/log/*"),
            ("/opt/3f9a1c0/work --tenant 12345678", "/opt/3f9a1c0/work --tenant 12345678"),
            ("ls releases/ pre-releases/1 größe/é", "ls releases/ pre-releases/1 größe/é"),
        ] {
            assert_eq!(without_release_folders(command), expected);
        }
    }
}
