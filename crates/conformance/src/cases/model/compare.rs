//! Compares a store's responses with the model's: tokens by order, and times to within rounding.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::{Entry, Grant, LockName, Renewal, Result, Snapshot, State, Token};

use crate::{Check, Failure, ensure};

/// The tolerance for times. Stores keep whole milliseconds and the model keeps nanoseconds.
const TOLERANCE: Duration = Duration::from_millis(2);

fn same_time(what: &str, actual: Duration, model: Duration) -> Check {
    ensure!(actual.abs_diff(model) <= TOLERANCE, "{what} is {actual:?}, but the model has {model:?}");
    Ok(())
}

/// The last token granted for each lock, by the store and by the model.
#[derive(Debug, Default)]
pub(crate) struct TokenTracker(HashMap<LockName, (Token, Token)>);

impl TokenTracker {
    /// Checks that a new grant's token increased in both. The two tokens need not be equal.
    pub(crate) fn granted(&mut self, name: &LockName, actual: &Grant, model: &Grant) -> Check {
        if let Some((last, last_model)) = self.0.get(name) {
            ensure!(actual.token > *last, "{:?} does not rise above {last:?}", actual.token);
            ensure!(
                model.token > *last_model,
                "the model's {:?} does not rise above {last_model:?}",
                model.token
            );
        }
        let last = |grant: &Grant| grant.token.after(grant.tokens.saturating_sub(1)).unwrap_or(grant.token);
        self.0.insert(name.clone(), (last(actual), last(model)));
        Ok(())
    }
}

/// Compares two claim states, and returns a label for the state.
pub(crate) fn states(actual: &State, model: &State) -> Check<&'static str> {
    match (actual, model) {
        (State::Granted(actual), State::Granted(model)) => {
            same_time("the ttl of a grant", actual.ttl, model.ttl)?;
            Ok("granted")
        }
        (State::Waiting { ahead: actual, .. }, State::Waiting { ahead: model, .. }) => {
            let counted = actual.is_none() || model.is_none() || actual == model;
            ensure!(counted, "{actual:?} are ahead, but the model has {model:?}");
            Ok("waiting")
        }
        (State::Closed(actual), State::Closed(model)) => {
            same_time("the remaining cooldown", actual.left, model.left)?;
            ensure!(
                (&actual.by, &actual.note) == (&model.by, &model.note),
                "{actual:?}, but the model has {model:?}"
            );
            Ok("closed")
        }
        (State::Spent, State::Spent) => Ok("spent"),
        (State::Refused { .. }, State::Refused { .. }) => Ok("refused"),
        (actual, model) => Err(Failure::new(format!("{actual:?}, but the model has {model:?}"))),
    }
}

/// Compares the responses to a batch of renewals, and returns a label for each.
pub(crate) fn renewals(
    actual: Vec<Result<Renewal>>,
    model: Vec<Result<Renewal>>,
) -> Check<Vec<&'static str>> {
    ensure!(actual.len() == model.len(), "{} responses to {} renewals", actual.len(), model.len());
    let both = actual.into_iter().zip(model);
    both.map(|(actual, model)| match (actual?, model?) {
        (Renewal::Kept { ttl: actual, .. }, Renewal::Kept { ttl: model, .. }) => {
            same_time("the ttl of a renewal", actual, model)?;
            Ok("kept")
        }
        (Renewal::Lost, Renewal::Lost) => Ok("lost"),
        (actual, model) => Err(Failure::new(format!("{actual:?}, but the model has {model:?}"))),
    })
    .collect()
}

/// Compares two snapshots of one lock.
pub(crate) fn snapshots(actual: &Snapshot, model: &Snapshot) -> Check {
    // No `..`: a new field must be compared or explicitly ignored.
    let Snapshot { name, holders, waiters, closed, cursor: _, server_time: _ } = actual;
    ensure!(*name == model.name, "{name}, but the model has {}", model.name);
    entries("holders", holders, &model.holders)?;
    // The store and the model could share a bug, so also check the admission rule directly.
    let taken: u64 = holders.iter().map(|entry| u64::from(entry.lock_mode.take())).sum();
    let fits = holders.iter().all(|entry| taken <= u64::from(entry.lock_mode.of()));
    ensure!(fits, "{name} violates the admission rule: {holders:?}");
    entries("waiters", waiters, &model.waiters)?;
    match (closed, &model.closed) {
        (None, None) => Ok(()),
        (Some(actual), Some(model)) => {
            states(&State::Closed(actual.clone()), &State::Closed(model.clone())).map(drop)
        }
        (actual, model) => {
            Err(Failure::new(format!("the cooldown is {actual:?}, but the model has {model:?}")))
        }
    }
}

fn entries(what: &str, actual: &[Entry], model: &[Entry]) -> Check {
    ensure!(actual.len() == model.len(), "{what} are {actual:?}, but the model has {model:?}");
    for (actual, model) in actual.iter().zip(model) {
        entry(actual, model).map_err(|failure| failure.during(format!("{what}: {}", actual.owner.tag)))?;
    }
    Ok(())
}

fn entry(actual: &Entry, model: &Entry) -> Check {
    let Entry {
        id,
        owner,
        lock_mode,
        upgrade_to,
        mode_sequence,
        note,
        token,
        tenure,
        age,
        renewed,
        renewals,
        left,
        ttl,
    } = actual;
    let same = (id, owner, lock_mode, note) == (&model.id, &model.owner, &model.lock_mode, &model.note);
    ensure!(same, "{actual:?}, but the model has {model:?}");
    ensure!(
        (upgrade_to, mode_sequence) == (&model.upgrade_to, &model.mode_sequence),
        "{actual:?}, but the model has {model:?}"
    );
    ensure!(token.is_some() == model.token.is_some(), "{actual:?}, but the model has {model:?}");
    // A store that renews without writing cannot count every renewal.
    let counted = *renewals <= model.renewals;
    ensure!(*tenure == model.tenure && counted, "{actual:?}, but the model has {model:?}");
    same_time("the age", *age, model.age)?;
    same_time("the last renewal", *renewed, model.renewed)?;
    same_time("the remaining time", *left, model.left)?;
    same_time("the ttl", *ttl, model.ttl)
}
