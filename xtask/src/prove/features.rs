//! The proof `features`: each published crate compiles without features, and with each feature alone.

use super::Proof;
use crate::{Result, shell};

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let mut checks = Vec::new();
    // One package at a time: in a workspace build, another package could enable a feature that is missing here.
    for package in proof.workspace.members().filter(|package| package.publish != Some(Vec::new())) {
        let check = format!("check --quiet --no-default-features -p {}", package.name);
        let features = package.features.keys().filter(|feature| *feature != "default");
        checks.extend(features.map(|feature| format!("{check} --features {feature}")));
        checks.push(check);
    }
    let mut good = true;
    for check in &checks {
        if !proof.run(&mut shell::cargo(check))? {
            proof.say(&format!("fails      cargo {check}"))?;
            good = false;
        }
    }
    proof.say(&format!("checked    {} builds", checks.len()))?;
    Ok(good)
}
