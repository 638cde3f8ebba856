//! Mistakes that leave a program valid, but probably wrong. Each is refused before the harm, or gets a warning,
//! which is an error if the client is strict.
//!
//! Each language notices a mistake, and logs or raises what it is given. The texts and all decisions are here.

mod catalogue;
pub mod keys;
mod refusal;

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_core::ConfigError;

pub use self::catalogue::{Mistake, Outcome};
pub use self::refusal::{CommitVeto, Moment, Situation};

const SLOTS_PER_BUCKET: usize = 8;
const FREE_SLOT: u64 = 0;

type Bucket = [AtomicU64; SLOTS_PER_BUCKET];

/// The hashes of the mistakes and places that have had their warning. It has no mutex, which a fork could leave locked.
///
/// A full bucket forgets one of its places. So a program with thousands of mistakes may get a warning again, but it
/// never misses one.
#[derive(Debug)]
pub struct Warned<const BUCKETS: usize = 512>([Bucket; BUCKETS]);

/// A place in a program, which gets one warning for each mistake.
#[derive(Debug, Clone, Copy)]
pub struct Place<'a> {
    buckets: &'a [Bucket],
    identity: &'a str,
}

impl<const BUCKETS: usize> Warned<BUCKETS> {
    /// Creates a record without any place.
    #[must_use]
    pub const fn new() -> Self {
        Self([const { [const { AtomicU64::new(FREE_SLOT) }; SLOTS_PER_BUCKET] }; BUCKETS])
    }

    /// Returns the place that `identity` stands for, such as a file and a line. No warning shows that text.
    #[must_use]
    pub fn place<'a>(&'a self, identity: &'a str) -> Place<'a> {
        Place { buckets: &self.0, identity }
    }

    /// Lets each place have its warnings again.
    pub fn clear(&self) {
        for slot in self.0.iter().flatten() {
            slot.store(FREE_SLOT, Ordering::Relaxed);
        }
    }
}

impl<const BUCKETS: usize> Default for Warned<BUCKETS> {
    fn default() -> Self {
        Self::new()
    }
}

impl Place<'_> {
    /// Records a mistake at this place, and returns whether it is new.
    fn record(self, mistake: Mistake) -> bool {
        let entry = hash((mistake.name(), self.identity)).max(FREE_SLOT + 1);
        let [low, high, victim, ..] = entry.to_le_bytes();
        let bucket = &self.buckets[usize::from(u16::from_le_bytes([low, high])) % self.buckets.len()];
        for slot in bucket {
            match slot.compare_exchange(FREE_SLOT, entry, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return true,
                Err(occupant) if occupant == entry => return false,
                Err(_) => {}
            }
        }
        bucket[usize::from(victim) % SLOTS_PER_BUCKET].swap(entry, Ordering::Relaxed) != entry
    }
}

impl Mistake {
    /// Returns an error if the situation calls for one, every time. Otherwise it returns the [`warning`](Self::warning).
    pub fn report(
        self,
        situation: Situation<'_>,
        place: Option<Place<'_>>,
        details: &[(&str, &str)],
    ) -> Result<Option<String>, ConfigError> {
        self.refuse(situation, details)?;
        Ok(self.warning(place, details))
    }

    /// Returns the text to log, unless the place has had this warning. Without a place, it warns every time.
    ///
    /// `details` are pairs of a name and a value. Every warning of a mistake, in any language, comes from here.
    #[must_use]
    pub fn warning(self, place: Option<Place<'_>>, details: &[(&str, &str)]) -> Option<String> {
        if place.is_some_and(|place| !place.record(self)) {
            return None;
        }
        Some(self.text(details))
    }

    /// Returns the message of the warning and of the error.
    pub(crate) fn text(self, details: &[(&str, &str)]) -> String {
        let text = render(self.template(), details);
        let line = details.iter().find(|(name, line)| *name == "at" && !text.contains(line));
        let prefix = line.map(|(_, line)| format!("{line}: ")).unwrap_or_default();
        format!("{prefix}{text} ({})", self.code())
    }
}

/// Writes a template of the catalogue, which describes the syntax.
fn render(template: &str, details: &[(&str, &str)]) -> String {
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, choice, after)) = split_enclosed(rest, '[', ']') {
        text += &fill(before, details).0;
        let (preferred, fallback) = choice.split_once('|').unwrap_or((choice, ""));
        text += &match fill(preferred, details) {
            (filled, true) => filled,
            (_, false) => fill(fallback, details).0,
        };
        rest = after;
    }
    text + &fill(rest, details).0
}

/// Replaces each `{name}` by its detail, or else by `?`. Also returns whether all of them were given.
fn fill(part: &str, details: &[(&str, &str)]) -> (String, bool) {
    let mut text = String::new();
    let mut is_complete = true;
    let mut rest = part;
    while let Some((before, wanted, after)) = split_enclosed(rest, '{', '}') {
        let detail = details.iter().find(|(name, _)| *name == wanted);
        is_complete &= detail.is_some();
        text += before;
        text += detail.map_or("?", |(_, value)| value);
        rest = after;
    }
    (text + rest, is_complete)
}

fn split_enclosed(text: &str, open: char, close: char) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once(open)?;
    let (inside, after) = rest.split_once(close)?;
    Some((before, inside, after))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests;
