//! Finds the listed job that an unknown name probably means.

use leasehold::config::{Config, StoreChoice};
use leasehold::jobs::list;
use leasehold::{Leasehold, LockName};
use leasehold_query::format;

const MAX_TYPOS: usize = 2;
/// A name may have one typo for every so many characters.
const LENGTH_PER_TYPO: usize = 3;
/// What separates the parts of a name, as in `app:backup.sh-3f9a1c0b7d`.
const SEPARATORS: [char; 5] = [':', '.', '-', '_', '/'];

/// Returns a question such as `did you mean the job report?`. `store` is the client's. It is only a hint, so a list that
/// cannot be read gives none.
pub(crate) async fn suggest(
    client: &Leasehold,
    config: &Config,
    store: &StoreChoice,
    name: &str,
) -> Option<String> {
    let listed = list::names(client, config, Some(&store.url)).await.ok()?;
    suggest_among(&listed, name)
}

/// Like [`suggest`], for a list that has been read.
pub(crate) fn suggest_among<'a>(
    listed: impl IntoIterator<Item = &'a LockName>,
    name: &str,
) -> Option<String> {
    let job = closest(&Vec::from_iter(listed.into_iter().map(LockName::as_str)), name)?;
    Some(format::sanitize(&format!("did you mean the job {}?", format::quoted(job.as_ref()))))
}

/// Returns the job with the fewest typos, or else the shortest that has the name as a part.
fn closest<'a>(jobs: &[&'a str], name: &str) -> Option<&'a str> {
    if jobs.contains(&name) {
        return None;
    }
    let name = name.to_lowercase();
    let allowed = MAX_TYPOS.min(name.chars().count() / LENGTH_PER_TYPO);
    let with_typos = jobs.iter().map(|job| (strsim::osa_distance(&name, &job.to_lowercase()), *job));
    if let Some((_, job)) = with_typos.filter(|(typos, _)| *typos <= allowed).min() {
        return Some(job);
    }
    jobs.iter().copied().filter(|job| has_part(&job.to_lowercase(), &name)).min_by_key(|job| job.len())
}

fn has_part(job: &str, part: &str) -> bool {
    job.match_indices(part).any(|(start, _)| {
        let before = &job[..start];
        let after = &job[start + part.len()..];
        (before.is_empty() || before.ends_with(SEPARATORS))
            && (after.is_empty() || after.starts_with(SEPARATORS))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_a_job_for_a_typo_or_a_part_of_its_name() {
        let jobs = ["app:backup.sh-3f9a1c0b7d", "db", "report", "report:daily", "sync"];
        for (name, expected) in [
            ("reprot", Some("report")),
            ("REPORT", Some("report")),
            ("report-daily", Some("report:daily")),
            ("daily", Some("report:daily")),
            ("backup.sh", Some("app:backup.sh-3f9a1c0b7d")),
            ("report", None),
            ("port", None),
            ("da", None),
            ("sign", None),
            ("order:17", None),
        ] {
            assert_eq!(closest(&jobs, name), expected, "{name}");
        }
    }
}
