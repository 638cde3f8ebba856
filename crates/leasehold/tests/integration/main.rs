//! Integration tests of the library. `metrics` and `spans` are separate targets: each installs a recorder or subscriber.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod blocking;
mod blocking_parity;
mod engine;
mod jobs;
#[cfg(feature = "sqlite")]
mod namespace_variable;
mod pins;
#[cfg(feature = "redis")]
mod quorum;
mod reset;
mod sim;
mod store_errors;
#[cfg(all(unix, feature = "sqlite"))]
mod store_identity;
mod strict;
mod support;

/// Returns whether a source file has only items for the bindings, the CLI and the service, which are no public API.
fn is_for_front_ends(path: &std::path::Path) -> bool {
    let modules = [
        "bindings",
        "client/shared_read",
        "db/guard",
        "jobs/decide",
        "jobs/facts",
        "jobs/forget",
        "jobs/list",
        "jobs/monitor",
        "jobs/run/begin",
        "jobs/run/busy",
        "jobs/run/claimant",
        "jobs/run/finish",
        "jobs/run/lost",
        "jobs/run/record",
        "jobs/run/saved",
        "jobs/run/skipped",
        "jobs/run/spec",
        "jobs/run/standby",
        "jobs/run/started",
        "jobs/run/zone",
        "jobs/schedule/conflicts",
        "jobs/schedule/firing",
        "jobs/schedule/keeper",
        "jobs/schedule/launcher",
        "jobs/schedule/progress",
        "jobs/schedule/scheduler",
        "jobs/schedule/table",
        "jobs/settings",
        "jobs/trigger",
        "lease/sharing",
    ];
    let path = path.to_string_lossy().replace(std::path::MAIN_SEPARATOR, "/");
    modules.iter().any(|module| path.contains(&format!("/src/{module}")))
}
