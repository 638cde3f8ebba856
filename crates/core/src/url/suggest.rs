//! Finds the option that a misspelled name probably means.

/// Returns the known name that is at most two edits from `name`, or else one that `name` contains.
pub(super) fn closest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let name: String = name.chars().take(40).collect::<String>().to_ascii_lowercase();
    let scored = known.iter().map(|known| (distance(&name, &known.to_ascii_lowercase()), *known));
    let near = scored.filter(|(edits, known)| *edits <= 2 && edits * 2 < known.len()).min();
    let contained = || known.iter().copied().find(|known| known.len() > 3 && name.contains(known));
    near.map(|(_, known)| known).or_else(contained)
}

/// Returns the Levenshtein distance in bytes.
fn distance(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for a in from.bytes() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (index, b) in to.bytes().enumerate() {
            let best = (diagonal + usize::from(a != b)).min(row[index] + 1).min(row[index + 1] + 1);
            diagonal = std::mem::replace(&mut row[index + 1], best);
        }
    }
    row[to.len()]
}
