//! The steps that several parts need, such as a build or an installation. Each is done once in a run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::Result;

/// Whether each step has succeeded, by its name.
#[derive(Debug, Default)]
pub(crate) struct Steps(Mutex<BTreeMap<String, Arc<Mutex<bool>>>>);

impl Steps {
    /// Runs a step unless it has succeeded before, and returns whether it has succeeded now.
    ///
    /// A part waits while another runs the same step. A failed step runs again, so that each part reports the failure.
    pub(crate) fn once(&self, name: &str, step: impl FnOnce() -> Result<bool>) -> Result<bool> {
        let state = self.state(name)?;
        let mut has_succeeded = state.lock().map_err(|_| "a part panicked")?;
        if !*has_succeeded {
            *has_succeeded = step()?;
        }
        Ok(*has_succeeded)
    }

    fn state(&self, name: &str) -> Result<Arc<Mutex<bool>>> {
        let mut states = self.0.lock().map_err(|_| "a part panicked")?;
        Ok(Arc::clone(states.entry(name.to_owned()).or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_runs_until_it_has_succeeded() {
        let steps = Steps::default();
        assert!(steps.once("build", || Err("no compiler".into())).is_err());
        assert!(!steps.once("build", || Ok(false)).unwrap());
        assert!(steps.once("build", || Ok(true)).unwrap());
        assert!(steps.once("build", || Err("it ran again".into())).unwrap());
    }

    #[test]
    fn a_step_does_not_block_another() {
        let steps = Steps::default();
        assert!(steps.once("install", || steps.once("build", || Ok(true))).unwrap());
    }
}
