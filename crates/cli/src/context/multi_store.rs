//! Finds every store that the matching locks may use, and applies a pause or a resume in each.

use std::sync::Arc;

use leasehold::config::{Config, Pattern, StoreChoice};
use leasehold::{ConfigError, Leasehold};
use leasehold_query::format;
use leasehold_query::patterns::overlap;

use crate::context::connect::{self, NOTHING_DONE};
use crate::context::global::Global;
use crate::context::observer::ClientObserver;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::printer::Printer;

/// Runs `work` in each store, and returns the stores and their results. A store that fails does not stop the others:
/// the failure then lists, under the label `done`, the stores in which the change was made.
pub(crate) async fn for_each_store<T>(
    pattern: &Pattern,
    done: &'static str,
    global: &Global,
    printer: Printer,
    work: impl AsyncFn(&Leasehold, &Config, &StoreChoice) -> Result<T, Failure>,
) -> Result<(Vec<String>, Vec<T>), Failure> {
    let config = settings::config(global)?;
    let mut stores = Vec::new();
    let mut results = Vec::new();
    let mut failures = Vec::new();
    let choices = choices(&config, pattern);
    let several = choices.len() > 1;
    for choice in choices {
        let attempt = async {
            let choice = choice?;
            let store = choice.to_string();
            let opened =
                connect::open(&config, &choice, None, &Arc::new(ClientObserver::new(printer)), printer).await;
            let result = match opened {
                Ok(client) => {
                    let result = work(&client, &config, &choice).await;
                    connect::close(client, choice.timeout.value, printer).await;
                    result
                }
                Err(error) => Err(connect::failure(&error, NOTHING_DONE, false)),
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
    failures.iter().for_each(|failure| printer.error(failure));
    Err(if stores.is_empty() { last } else { last.row(done, format!("in {}", stores.join(", "))) })
}

/// Returns the distinct stores that names matching the pattern may use.
pub(crate) fn choices(config: &Config, pattern: &Pattern) -> Vec<Result<StoreChoice, ConfigError>> {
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

/// Names the stores, if there are several.
pub(crate) fn store_lines(stores: &[String]) -> String {
    let several = stores.iter().filter(|_| stores.len() > 1);
    several.map(|store| format!("  in {}\n", format::store(store))).collect()
}
