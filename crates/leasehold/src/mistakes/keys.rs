//! Finds idempotent keys and fingerprints that make different requests count as one.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use leasehold_core::ConfigError;

use super::{Mistake, hash};

/// Bounds the memory of a program that declares a function for each request.
const REMEMBERED_FORMS: usize = 1024;
/// What `{:?}` writes for an empty `Option`.
const RUST: Words<'_> = Words { absent: &["None"], object: None };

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

/// A mistake that a check has found, with the arguments for [`Mistake::warning`].
#[derive(Debug)]
pub struct Finding {
    /// What is wrong.
    pub mistake: Mistake,
    /// The identity of the function.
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

/// Returns the error for a key of Rust's own API that has an absent part.
pub(crate) fn refusal_of_key(key: &str, function: &str) -> Option<ConfigError> {
    let finding = check_parts(key, Function { identity: function, label: function }, RUST)?;
    let details: Vec<_> = finding.details.iter().map(|(name, value)| (*name, value.as_str())).collect();
    Some(finding.mistake.refusal(&details))
}

/// Finds a fingerprint that has an object without a text. An absent part may be an optional field.
#[must_use]
pub fn check_fingerprint(fingerprint: &str, function: Function<'_>, words: Words<'_>) -> Option<Finding> {
    let object = find_object(fingerprint, words.object?)?;
    Some(Finding::new(Mistake::ObjectFingerprint, function).with("part", object))
}

/// Returns whether `word` occurs without a letter or a digit next to it.
pub(crate) fn has_word(text: &str, word: &str) -> bool {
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

/// The function that was the first to be declared with each form of a key. Forms and identities are kept only as hashes.
#[derive(Debug, Default)]
pub struct Declarations {
    users: HashMap<u64, User>,
    oldest_first: VecDeque<u64>,
}

#[derive(Debug)]
struct User {
    identity: u64,
    label: String,
}

impl Declarations {
    /// Records a declaration, and finds another function with the same keys. `form` is equal for two that compute them alike.
    pub fn check(&mut self, form: &str, function: Function<'_>) -> Option<Finding> {
        let key = hash(form);
        let identity = hash(function.identity);
        match self.users.entry(key) {
            Entry::Occupied(first) if first.get().identity == identity => None,
            Entry::Occupied(first) => {
                Some(Finding::new(Mistake::SharedKey, function).with("other", &first.get().label))
            }
            Entry::Vacant(entry) => {
                entry.insert(User { identity, label: function.label.to_owned() });
                if self.oldest_first.len() == REMEMBERED_FORMS
                    && let Some(oldest) = self.oldest_first.pop_front()
                {
                    self.users.remove(&oldest);
                }
                self.oldest_first.push_back(key);
                None
            }
        }
    }
}
