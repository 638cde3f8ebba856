//! Generates runs in which most claims share one lock. A store may count many holders in another way than a few.

use leasehold_core::{Capabilities, LockMode};

use super::steps::{ClaimParams, SLOTS, Step, generate};
use crate::Check;

/// Generates the steps for a seed. The run starts with a claim for each slot.
pub(super) fn generate_crowded(seed: u64, steps: usize, capabilities: &Capabilities) -> Check<Vec<Step>> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (usual, rare) = if seed.is_multiple_of(2) {
        (LockMode::SHARED, [LockMode::UPGRADEABLE, LockMode::EXCLUSIVE])
    } else {
        (LockMode::permits(1, 8)?, [LockMode::permits(3, 8)?, LockMode::permits(1, 5)?])
    };
    let mut steps = generate(seed, steps, capabilities);
    let mut opening = Vec::new();
    for step in &mut steps {
        if let Step::Submit { slot: _, params } = step {
            params.name = "a";
            if opening.len() < SLOTS {
                let params = ClaimParams { lock_mode: usual, late: false, ..params.clone() };
                opening.push(Step::Submit { slot: opening.len(), params });
            }
            params.lock_mode = if rng.u8(..3) == 0 { rare[rng.usize(..rare.len())] } else { usual };
        }
    }
    opening.extend(steps);
    Ok(opening)
}
