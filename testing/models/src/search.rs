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
const WALKED: usize = 30_000_000;

/// A model that can be searched.
pub trait Searched:
    Model<
        State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
        Action: Clone + Debug + PartialEq + Send + Sync,
    > + Clone
    + Send
    + Sync
    + 'static
{
}

impl<M> Searched for M where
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
pub struct Effort {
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
    spent: Arc<Spent>,
}

/// Search totals so far.
#[derive(Debug, Default)]
struct Spent {
    worlds: AtomicUsize,
    states: AtomicUsize,
    steps: AtomicUsize,
    mutants: AtomicUsize,
    found: AtomicUsize,
}

impl Effort {
    /// Returns this budget, limited to `steps` random steps.
    #[must_use]
    pub fn at_most(&self, steps: usize) -> Self {
        Self { steps: self.steps.min(steps), ..self.clone() }
    }

    /// Returns this budget, limited to the steps of a mutant search. For rare states in large configurations.
    #[must_use]
    pub fn as_for_a_mutant(&self) -> Self {
        self.at_most(WALKED)
    }

    /// Returns a one-line summary of the search totals.
    #[must_use]
    pub fn spent(&self) -> String {
        let Spent { worlds, states, steps, mutants, found } = &*self.spent;
        let [worlds, states, steps, mutants, found] =
            [worlds, states, steps, mutants, found].map(|count| count.load(Ordering::Relaxed));
        format!(
            "{worlds} worlds, {states} unique states searched and {steps} steps walked; {found} of {mutants} broken protocols \
             found"
        )
    }

    /// Searches a small configuration breadth-first, and returns whether it passed.
    pub fn search<M: Searched>(&self, model: &str, what: &str, world: M) -> bool {
        if self.mutant.is_some() {
            return true;
        }
        let properties = world.properties();
        // Most steps lead to a known state. Stateright treats zero as unbounded, which would exhaust memory.
        let most = (self.states * 4).max(1);
        let began = Clock::system().now();
        let search = world.checker().target_state_count(most).spawn_bfs().join();
        let far = search.unique_state_count() >= self.states || search.is_done();
        self.spent.worlds.fetch_add(1, Ordering::Relaxed);
        self.spent.states.fetch_add(search.unique_state_count(), Ordering::Relaxed);
        judge((model, what, began), &search, properties, &[]) && far
    }

    /// Walks a large configuration at random. Returns whether it is safe and reached all of `must_see`.
    pub fn walk<M: Searched>(&self, model: &str, what: &str, world: M, must_see: &[&str]) -> bool {
        if self.mutant.is_some() {
            return true;
        }
        let properties = world.properties();
        let world = world.checker().target_state_count(self.steps.max(1));
        let began = Clock::system().now();
        let walk = world.spawn_simulation(self.seed, UniformChooser).join();
        self.spent.worlds.fetch_add(1, Ordering::Relaxed);
        self.spent.steps.fetch_add(walk.state_count(), Ordering::Relaxed);
        judge((model, what, began), &walk, properties, must_see)
    }

    /// Walks a mutant's configuration at random, and returns whether the mutant was detected.
    pub fn finds<M: Searched>(&self, mutant: impl Debug, world: M) -> bool {
        if self.mutant.as_ref().is_some_and(|name| *name != format!("{mutant:?}")) {
            return true;
        }
        let properties = world.properties();
        let world = world.checker().finish_when(HasDiscoveries::AnyFailures);
        let world = world.timeout(Duration::from_secs(self.patience)).target_state_count(WALKED);
        let walk = world.spawn_simulation(self.seed, UniformChooser).join();
        let steps = walk.state_count();
        let mut wrong = properties.iter().filter(|property| property.expectation == Expectation::Always);
        let found = wrong.find(|property| walk.discovery(property.name).is_some());
        match found {
            Some(property) => {
                println!("  {mutant:?}: found after {steps} steps: not true that {}", property.name)
            }
            None => println!("  {mutant:?}: NOT FOUND in {steps} steps"),
        }
        self.spent.mutants.fetch_add(1, Ordering::Relaxed);
        self.spent.found.fetch_add(found.is_some().into(), Ordering::Relaxed);
        found.is_some()
    }
}

/// Prints the findings. Returns whether the model is safe and reached all of `must_see`.
fn judge<M: Searched>(
    (model, what, began): (&str, &str, BootTime),
    checker: &impl Checker<M>,
    properties: Vec<Property<M>>,
    must_see: &[&str],
) -> bool {
    println!(
        "{model}: {what}: {} unique states, {} steps in {} s",
        checker.unique_state_count(),
        checker.state_count(),
        Clock::system().now().since(began).as_secs()
    );
    let mut sound = true;
    for property in properties {
        let always = property.expectation == Expectation::Always;
        match checker.discovery(property.name) {
            Some(path) if always => {
                sound = false;
                println!("  NOT TRUE: {}\n{path}", property.name);
            }
            None if must_see.contains(&property.name) => {
                sound = false;
                println!("  NEVER SEEN: {}", property.name);
            }
            None if !always => println!("  not so far: {}", property.name),
            _ => println!("  {}", property.name),
        }
    }
    sound
}
