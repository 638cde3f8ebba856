//! Finds the option that a misspelled name probably means.

/// Returns the known name that is at most two edits from `name`, or else one that `name` contains.
pub(super) fn closest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let name: String = name.chars().take(40).collect::<String>().to_ascii_lowercase();
    let scored = known.iter().map(|known| (strsim::levenshtein(&name, &known.to_ascii_lowercase()), *known));
    let near = scored.filter(|(edits, known)| *edits <= 2 && edits * 2 < known.len()).min();
    let contained = || known.iter().copied().find(|known| known.len() > 3 && name.contains(known));
    near.map(|(_, known)| known).or_else(contained)
}
