//! `prove features`: each published crate compiles without features, and with each feature alone.

use crate::job::Job;
use crate::{Result, shell};

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let mut checks = Vec::new();
    // One package at a time: in a workspace build, another package could enable a feature that is missing here.
    for package in job.workspace.members().filter(|package| package.publish != Some(Vec::new())) {
        // These stores need a version of `k8s-openapi` or `bson`, which a program otherwise selects.
        if ["leasehold-kubernetes", "leasehold-mongodb"].contains(&package.name.as_str()) {
            checks.push(format!("check --quiet -p {}", package.name));
            continue;
        }
        let check = format!("check --quiet --no-default-features -p {}", package.name);
        let features =
            package.features.keys().filter(|feature| *feature != "default" && !feature.ends_with("-base"));
        checks.extend(features.map(|feature| format!("{check} --features {feature}")));
        checks.push(check);
    }
    let mut passed = true;
    for check in &checks {
        if !job.run(&mut shell::cargo(check))? {
            job.log(&format!("failed     cargo {check}"))?;
            passed = false;
        }
    }
    job.log(&format!("checked    {} builds", checks.len()))?;
    Ok(passed)
}
