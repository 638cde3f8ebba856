//! Runs the model checker and reports the results.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clap::Args;
use leasehold_core::{BootTime, Clock};
use stateright::{Checker, Expectation, HasDiscoveries, Model, Property, UniformChooser};

/// Maximum random steps when searching for a mutant.
const MAX_MUTANT_STEPS: usize = 30_000_000;

/// A model that can be searched.
pub trait Searchable:
    Model<
        State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
        Action: Clone + Debug + PartialEq + Send + Sync,
    > + Clone
    + Send
    + Sync
    + 'static
{
}

impl<M> Searchable for M where
    M: Model<
            State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
            Action: Clone + Debug + PartialEq + Send + Sync,
        > + Clone
        + Send
        + Sync
        + 'static
{
}

/// The search budget.
#[derive(Debug, Clone, Args)]
pub struct Budget {
    /// Unique states to search in a small configuration.
    #[arg(long, default_value_t = 200_000)]
    pub states: usize,
    /// Random steps to take in a large configuration.
    #[arg(long, default_value_t = 1_000_000)]
    pub steps: usize,
    /// The seed of the walks.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Timeout for detecting a mutant, in seconds.
    #[arg(long, default_value_t = 120)]
    pub patience: u64,
    /// Checks only this mutant, and skips the correct models.
    #[arg(long)]
    pub mutant: Option<String>,
    #[arg(skip)]
    totals: Arc<Totals>,
}

/// Search totals so far.
#[derive(Debug, Default)]
struct Totals {
    worlds: AtomicUsize,
    states: AtomicUsize,
    steps: AtomicUsize,
    mutants: AtomicUsize,
    found: AtomicUsize,
}

impl Budget {
    /// Returns this budget, limited to `steps` random steps.
    #[must_use]
    pub fn with_max_steps(&self, steps: usize) -> Self {
        Self { steps: self.steps.min(steps), ..self.clone() }
    }

    /// Returns this budget, limited to the steps of a mutant search. For rare states in large configurations.
    #[must_use]
    pub fn with_mutant_limit(&self) -> Self {
        self.with_max_steps(MAX_MUTANT_STEPS)
    }

    /// Returns a one-line summary of the search totals.
    #[must_use]
    pub fn totals(&self) -> String {
        let Totals { worlds, states, steps, mutants, found } = &*self.totals;
        let [worlds, states, steps, mutants, found] =
            [worlds, states, steps, mutants, found].map(|count| count.load(Ordering::Relaxed));
        format!(
            "{worlds} worlds, {states} unique states searched and {steps} steps walked; {found} of {mutants} broken protocols \
             found"
        )
    }

    /// Searches a small configuration breadth-first, and returns whether it passed.
    pub fn search<M: Searchable>(&self, model: &str, description: &str, config: M) -> bool {
        if self.mutant.is_some() {
            return true;
        }
        let properties = config.properties();
        // Most steps lead to a known state. Stateright treats zero as unbounded, which would exhaust memory.
        let max_steps = (self.states * 4).max(1);
        let started = Clock::system().now();
        let search = config.checker().target_state_count(max_steps).spawn_bfs().join();
        let reached_target = search.unique_state_count() >= self.states || search.is_done();
        self.totals.worlds.fetch_add(1, Ordering::Relaxed);
        self.totals.states.fetch_add(search.unique_state_count(), Ordering::Relaxed);
        report((model, description, started), &search, properties, &[]) && reached_target
    }

    /// Walks a large configuration at random. Returns whether it is safe and reached all of `required`.
    pub fn walk<M: Searchable>(&self, model: &str, description: &str, config: M, required: &[&str]) -> bool {
        if self.mutant.is_some() {
            return true;
        }
        let properties = config.properties();
        let config = config.checker().target_state_count(self.steps.max(1));
        let started = Clock::system().now();
        let walk = config.spawn_simulation(self.seed, UniformChooser).join();
        self.totals.worlds.fetch_add(1, Ordering::Relaxed);
        self.totals.steps.fetch_add(walk.state_count(), Ordering::Relaxed);
        report((model, description, started), &walk, properties, required)
    }

    /// Walks a mutant's configuration at random, and returns whether the mutant was detected.
    pub fn detects<M: Searchable>(&self, mutant: impl Debug, config: M) -> bool {
        if self.mutant.as_ref().is_some_and(|name| *name != format!("{mutant:?}")) {
            return true;
        }
        let properties = config.properties();
        let config = config.checker().finish_when(HasDiscoveries::AnyFailures);
        let config = config.timeout(Duration::from_secs(self.patience)).target_state_count(MAX_MUTANT_STEPS);
        let walk = config.spawn_simulation(self.seed, UniformChooser).join();
        let steps = walk.state_count();
        let mut safety = properties.iter().filter(|property| property.expectation == Expectation::Always);
        let found = safety.find(|property| walk.discovery(property.name).is_some());
        match found {
            Some(property) => {
                println!("  {mutant:?}: found after {steps} steps: not true that {}", property.name)
            }
            None => println!("  {mutant:?}: NOT FOUND in {steps} steps"),
        }
        self.totals.mutants.fetch_add(1, Ordering::Relaxed);
        self.totals.found.fetch_add(found.is_some().into(), Ordering::Relaxed);
        found.is_some()
    }
}

/// Prints the findings. Returns whether the model is safe and reached all of `required`.
fn report<M: Searchable>(
    (model, description, started): (&str, &str, BootTime),
    checker: &impl Checker<M>,
    properties: Vec<Property<M>>,
    required: &[&str],
) -> bool {
    println!(
        "{model}: {description}: {} unique states, {} steps in {} s",
        checker.unique_state_count(),
        checker.state_count(),
        Clock::system().now().since(started).as_secs()
    );
    let mut passed = true;
    for property in properties {
        let always = property.expectation == Expectation::Always;
        match checker.discovery(property.name) {
            Some(path) if always => {
                passed = false;
                println!("  NOT TRUE: {}\n{path}", property.name);
            }
            None if required.contains(&property.name) => {
                passed = false;
                println!("  NEVER SEEN: {}", property.name);
            }
            None if !always => println!("  not so far: {}", property.name),
            _ => println!("  {}", property.name),
        }
    }
    passed
}
