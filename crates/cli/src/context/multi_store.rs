//! Applies a pause or a resume in every store that the matching locks may use.

use std::sync::Arc;

use leasehold::config::{Config, Pattern, StoreChoice};
use leasehold::{ConfigError, Leasehold};

use super::NOTHING_DONE;
use crate::args::Global;
use crate::failure::Failure;
use crate::listener::Listener;
use crate::talk::Talk;
use crate::{hold, settings};

/// Runs `work` in each store, and returns the stores and their results. A store that fails does not stop the others:
/// the failure then lists, under the label `done`, the stores in which the change was made.
pub(super) async fn in_each<T>(
    pattern: &Pattern,
    done: &'static str,
    global: &Global,
    talk: Talk,
    work: impl AsyncFn(&Leasehold) -> Result<T, Failure>,
) -> Result<(Vec<String>, Vec<T>), Failure> {
    let config = settings::config(global)?;
    let (mut stores, mut results, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    let choices = choices(&config, pattern);
    let several = choices.len() > 1;
    for choice in choices {
        let attempt = async {
            let choice = choice?;
            let store = choice.to_string();
            let opened = hold::open(&config, &choice, None, &Arc::new(Listener::new(talk)), talk).await;
            let result = match opened {
                Ok(client) => {
                    let result = work(&client).await;
                    hold::close(client, choice.timeout.value, talk).await;
                    result
                }
                Err(error) => Err(hold::failure(&error, NOTHING_DONE, false)),
            };
            match result {
                Ok(result) => Ok::<_, Failure>((store, result)),
                Err(mut failure) => {
                    for (_, effect) in
                        failure.rows.iter_mut().filter(|(label, _)| several && *label == "effect")
                    {
                        *effect = format!("in {store}: {effect}");
                    }
                    Err(failure)
                }
            }
        };
        match attempt.await {
            Ok((store, result)) => {
                stores.push(store);
                results.push(result);
            }
            Err(failure) => failures.push(failure),
        }
    }
    let Some(last) = failures.pop() else { return Ok((stores, results)) };
    failures.iter().for_each(|failure| talk.fail(failure));
    Err(if stores.is_empty() { last } else { last.row(done, format!("in {}", stores.join(", "))) })
}

/// Returns the distinct stores that names matching the pattern may use.
fn choices(config: &Config, pattern: &Pattern) -> Vec<Result<StoreChoice, ConfigError>> {
    if pattern.prefix() == pattern.as_str() {
        return vec![config.store(Some(pattern.as_str()))];
    }
    let mut choices = Vec::new();
    let mut add = |choice: Result<StoreChoice, ConfigError>| {
        let is_known = |known: &Result<StoreChoice, ConfigError>| match (known, &choice) {
            (Ok(known), Ok(choice)) => known.url == choice.url,
            _ => false,
        };
        if !choices.iter().any(is_known) {
            choices.push(choice);
        }
    };
    let mut covered = false;
    for (rule, choice) in config.rule_stores() {
        if !covered && overlap(rule.as_str(), pattern.as_str()) {
            add(choice);
            // Only a `*` of the rule can match a wildcard of the pattern, so the rule takes every name.
            covered = !rule.as_str().contains('?') && rule.matches(pattern.as_str());
        }
    }
    if !covered {
        add(config.store(None));
    }
    choices
}

/// Whether some name matches both patterns.
fn overlap(a: &str, b: &str) -> bool {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    // `rest[i][j]`: whether `a[i..]` and `b[j..]` overlap.
    let mut rest = vec![vec![false; b.len() + 2]; a.len() + 2];
    for i in (0..=a.len()).rev() {
        for j in (0..=b.len()).rev() {
            rest[i][j] = match (a.get(i), b.get(j)) {
                (None, None) => true,
                (Some('*'), _) | (_, Some('*')) => rest[i + 1][j] || rest[i][j + 1],
                (Some(x), Some(y)) => (x == y || *x == '?' || *y == '?') && rest[i + 1][j + 1],
                _ => false,
            };
        }
    }
    rest[0][0]
}
