//! Finds idempotent keys and fingerprints that make different requests count as one.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use super::{Mistake, hash};

const REMEMBERED_KEYS: usize = 1024;

/// What a language writes into a text for a value that does not belong there.
#[derive(Debug, Clone, Copy)]
pub struct Words<'a> {
    /// The words for an absent value, such as `None`.
    pub absent: &'a [&'a str],
    /// The text for any object, with `*` for the name of its class, such as `[object *]`.
    pub object: Option<&'a str>,
}

/// The work of a call.
#[derive(Debug, Clone, Copy)]
pub struct Function<'a> {
    /// What is equal for two calls of the same function, and only for them.
    pub identity: &'a str,
    /// What a warning calls the function.
    pub label: &'a str,
}

/// A text or an integer from which a key was computed.
#[derive(Debug)]
pub struct Argument {
    /// The argument as a key would contain it.
    pub text: String,
    /// Its value, if it is an integer.
    pub number: Option<i64>,
}

/// A mistake that a check has found, with the arguments for [`Mistake::warning`].
#[derive(Debug)]
pub struct Finding {
    /// What is wrong.
    pub mistake: Mistake,
    /// The identity of the function, or of the pair of functions.
    pub place: String,
    /// The details, of which none quotes the key, because it may have personal data.
    pub details: Vec<(&'static str, String)>,
}

impl Finding {
    fn new(mistake: Mistake, function: Function<'_>) -> Self {
        let details = vec![("function", function.label.to_owned())];
        Self { mistake, place: function.identity.to_owned(), details }
    }

    fn with(mut self, name: &'static str, value: &str) -> Self {
        self.details.push((name, value.to_owned()));
        self
    }
}

/// Finds a part of a key that is absent, an object, or empty at its end.
#[must_use]
pub fn check_parts(key: &str, function: Function<'_>, words: Words<'_>) -> Option<Finding> {
    let word = words.absent.iter().copied().find(|word| has_word(key, word));
    let part = word.or_else(|| find_object(key, words.object?));
    if part.is_none() && !key.ends_with(':') {
        return None;
    }
    let mut absent = words.absent.join(", ");
    if words.object.is_some() {
        absent += ", an object";
    }
    let finding = Finding::new(Mistake::AbsentKeyPart, function).with("absent", &absent);
    match part {
        Some(part) if part != absent => Some(finding.with("part", part)),
        _ => Some(finding),
    }
}

/// Finds a fingerprint that is absent as a whole, or has an object. An absent part may be an optional field.
#[must_use]
pub fn check_fingerprint(fingerprint: &str, function: Function<'_>, words: Words<'_>) -> Option<Finding> {
    if words.absent.contains(&fingerprint) {
        return Some(Finding::new(Mistake::AbsentFingerprint, function).with("absent", fingerprint));
    }
    let object = find_object(fingerprint, words.object?)?;
    Some(Finding::new(Mistake::AbsentFingerprint, function).with("part", object))
}

/// Finds two arguments that a key has only joined or added: for 7 and 21, `charge:721` or `charge:28`.
#[must_use]
pub fn check_arguments(key: &str, function: Function<'_>, arguments: &[Argument]) -> Option<Finding> {
    for (first_index, first) in arguments.iter().enumerate() {
        for (second_index, second) in arguments.iter().enumerate() {
            if first_index != second_index && run_together(key, first, second) {
                return Some(Finding::new(Mistake::JoinedArguments, function));
            }
        }
    }
    None
}

fn run_together(key: &str, first: &Argument, second: &Argument) -> bool {
    if first.text.is_empty() || second.text.is_empty() {
        return false;
    }
    if has_word(key, &first.text) && has_word(key, &second.text) {
        return false;
    }
    let sum = first.number.zip(second.number).and_then(|(first, second)| first.checked_add(second));
    has_word(key, &format!("{}{}", first.text, second.text))
        || sum.is_some_and(|sum| has_word(key, &sum.to_string()))
}

/// Returns whether `word` occurs without a letter or a digit next to it.
fn has_word(text: &str, word: &str) -> bool {
    // Occurrences may overlap, so `match_indices` would miss some.
    text.contains(word)
        && text.char_indices().any(|(start, _)| {
            let (before, rest) = text.split_at(start);
            rest.strip_prefix(word).is_some_and(|after| {
                !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
            })
        })
}

/// Returns the first part of `text` that has the form of [`Words::object`].
fn find_object<'a>(text: &'a str, form: &str) -> Option<&'a str> {
    let (prefix, suffix) = form.split_once('*')?;
    text.match_indices(prefix).find_map(|(start, _)| {
        let class = &text[start + prefix.len()..];
        let after_class = class.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
        if after_class.len() == class.len() {
            return None;
        }
        let after = after_class.strip_prefix(suffix)?;
        Some(&text[start..text.len() - after.len()])
    })
}

/// The function that was the first to use each of the latest keys. Keys and identities are kept only as hashes.
#[derive(Debug, Default)]
pub struct RecentKeys {
    users: HashMap<u64, User>,
    oldest_first: VecDeque<u64>,
}

#[derive(Debug)]
struct User {
    identity: u64,
    label: String,
}

impl RecentKeys {
    /// Records the use of a key, and finds another function that has used it with the same `client`.
    pub fn check(&mut self, client: i64, key: &str, function: Function<'_>) -> Option<Finding> {
        let key = hash((client, key));
        let identity = hash(function.identity);
        match self.users.entry(key) {
            Entry::Occupied(first) if first.get().identity == identity => None,
            Entry::Occupied(first) => {
                let other = first.get();
                let place = format!("{} {}", identity.min(other.identity), identity.max(other.identity));
                let finding = Finding::new(Mistake::SharedKey, function).with("other", &other.label);
                Some(Finding { place, ..finding })
            }
            Entry::Vacant(entry) => {
                entry.insert(User { identity, label: function.label.to_owned() });
                if self.oldest_first.len() == REMEMBERED_KEYS
                    && let Some(oldest) = self.oldest_first.pop_front()
                {
                    self.users.remove(&oldest);
                }
                self.oldest_first.push_back(key);
                None
            }
        }
    }

    /// Lets any function use a key whose result has been removed.
    pub fn forget(&mut self, client: i64, key: &str) {
        let key = hash((client, key));
        if self.users.remove(&key).is_some() {
            self.oldest_first.retain(|other| *other != key);
        }
    }
}
