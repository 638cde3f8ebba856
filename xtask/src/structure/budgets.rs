//! The README and the guides stay short. Words are counted as `wc -w` counts them.

use crate::Result;
use crate::sources::Files;

const README: &str = "README.md";
const SUMMARY: &str = "docs/SUMMARY.md";
/// The guides are the chapters that the table of contents lists before this heading.
const REFERENCE_HEADING: &str = "\n# Reference\n";

const README_WORDS: usize = 900;
const GUIDE_WORDS: usize = 1_100;
const ALL_GUIDES_WORDS: usize = 20_000;

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    problems.extend(over_budget(README, words(files, README)?, README_WORDS));
    let mut total = 0;
    for guide in guides(super::required(files, SUMMARY)?)? {
        let count = words(files, &guide)?;
        problems.extend(over_budget(&guide, count, GUIDE_WORDS));
        total += count;
    }
    problems.extend(over_budget("all guides together", total, ALL_GUIDES_WORDS));
    Ok(problems)
}

/// Returns the paths of the guides.
fn guides(summary: &str) -> Result<Vec<String>> {
    let Some((before_reference, _)) = summary.split_once(REFERENCE_HEADING) else {
        return Err(format!("{SUMMARY} has no heading `{}`", REFERENCE_HEADING.trim()).into());
    };
    let chapters = before_reference.lines().filter(|line| line.trim_start().starts_with("- ["));
    let pages = chapters.filter_map(|line| line.trim_end().rsplit_once("](")?.1.strip_suffix(')'));
    Ok(pages.map(|page| format!("docs/{page}")).collect())
}

fn words(files: &Files, path: &str) -> Result<usize> {
    Ok(super::required(files, path)?.split_whitespace().count())
}

fn over_budget(subject: &str, count: usize, limit: usize) -> Option<String> {
    if count <= limit {
        return None;
    }
    Some(format!("{subject}: {count} words, the limit is {limit}; move exceptions to the reference"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a manual with a README and guides of these lengths, and a long reference page.
    fn problems(readme: usize, guides: &[usize]) -> Vec<String> {
        let text = |count: usize| "word\n".repeat(count);
        let mut files = crate::sources::fixture(&[(README, &text(readme)), ("docs/rules.md", &text(5_000))]);
        let mut summary = "# Summary\n\n[Overview](../README.md)\n\n# Start\n\n".to_owned();
        for (index, count) in guides.iter().enumerate() {
            summary.push_str(&format!("- [Guide]({index}.md)\n"));
            files.insert(format!("docs/{index}.md"), text(*count));
        }
        files.insert(SUMMARY.to_owned(), summary + "\n# Reference\n\n- [Rules](rules.md)\n");
        let problems = check(&files).unwrap();
        problems.iter().map(|problem| problem.split(',').next().unwrap().to_owned()).collect()
    }

    #[test]
    fn pages_may_reach_their_limits() {
        assert_eq!(problems(900, &[1_100]), [""; 0]);
        assert_eq!(problems(900, &[1_000; 20]), [""; 0]);
    }

    #[test]
    fn reports_a_long_readme_a_long_guide_and_too_many_words_in_all() {
        assert_eq!(problems(901, &[10, 1_101]), ["README.md: 901 words", "docs/1.md: 1101 words"]);
        assert_eq!(problems(10, &[1_000; 21]), ["all guides together: 21000 words"]);
    }

    #[test]
    fn a_table_of_contents_without_a_reference_is_an_error() {
        assert!(guides("# Summary\n\n- [Guide](a.md)\n").is_err());
    }
}
