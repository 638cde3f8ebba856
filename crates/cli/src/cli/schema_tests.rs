//! Generates `docs/schema` from the output types. `SNAPSHOTS=overwrite` rewrites the files.

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_query::events::WatchEvent;
use leasehold_query::history_entry::HistoryEntry;
use leasehold_query::jobs::JobOutput;
use leasehold_query::kept_output::RunOutput;
use leasehold_query::lock_status::LockStatus;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, RestrictFormats};
use schemars::{JsonSchema, Schema};
use serde_json::Value;
use snapbox::data::DataFormat;
use snapbox::{Assert, Data};

use crate::commands::acquire::AcquireOutput;
use crate::commands::bench::results::BenchOutput;
use crate::commands::break_lease::BreakOutput;
use crate::commands::check::CheckOutput;
use crate::commands::config::SettingOutput;
use crate::commands::cron::check::CronOutput;
use crate::commands::doctor::DoctorOutput;
use crate::commands::forget::ForgetOutput;
use crate::commands::init::InitOutput;
use crate::commands::jobs::retire::RetireOutput;
use crate::commands::pause::PauseOutput;
use crate::commands::prune::PruneOutput;
use crate::commands::resume::ResumeOutput;
use crate::commands::run::dry_run::DryRunOutput;
use crate::commands::status::StatusOutput;
use crate::commands::torture::verdict::TortureOutput;
use crate::commands::trigger::TriggerOutput;
use crate::commands::watch::UntilOutput;
use crate::output::error::ErrorOutput;
use crate::output::printer::WarningOutput;
use crate::runner::capture::label::OutputLine;
use crate::runner::report::json::RunReport;

/// Returns the name and contents of each schema file.
fn schemas() -> Vec<(&'static str, String)> {
    vec![
        ("acquire.json", generate::<AcquireOutput>("leasehold acquire --json, leasehold try --json")),
        ("bench.json", generate::<BenchOutput>("leasehold bench --json")),
        ("break.json", generate::<BreakOutput>("leasehold break --json")),
        ("check.json", generate::<CheckOutput>("leasehold check --json")),
        ("config.json", generate::<SettingOutput>("leasehold config show --json")),
        ("cron.json", generate::<CronOutput>("leasehold cron --check --json, one object per line")),
        ("cron-output.json", generate::<OutputLine>("leasehold cron --label-output --json")),
        ("doctor.json", generate::<DoctorOutput>("leasehold doctor --json")),
        ("error.json", generate::<ErrorOutput>("Errors under --json")),
        ("prune.json", generate::<PruneOutput>("leasehold prune --json")),
        ("forget.json", generate::<ForgetOutput>("leasehold forget --json")),
        ("history.json", generate::<HistoryEntry>("leasehold history --json")),
        ("history-output.json", generate::<RunOutput>("leasehold history --output --json")),
        ("init.json", generate::<InitOutput>("leasehold init --json")),
        ("jobs-retire.json", generate::<RetireOutput>("leasehold jobs retire --json")),
        ("jobs.json", generate::<JobOutput>("leasehold jobs --json, one object per line")),
        ("list.json", generate::<LockStatus>("leasehold list --json, one object per line")),
        ("pause.json", generate::<PauseOutput>("leasehold pause --json")),
        ("report.json", generate::<RunReport>("leasehold run --report")),
        ("resume.json", generate::<ResumeOutput>("leasehold resume --json")),
        ("run.json", generate::<DryRunOutput>("leasehold run --dry-run --json")),
        ("status.json", generate::<StatusOutput>("leasehold status --json")),
        ("torture.json", generate::<TortureOutput>("leasehold torture --json")),
        ("trigger.json", generate::<TriggerOutput>("leasehold trigger --json")),
        ("warning.json", generate::<WarningOutput>("Warnings under --json")),
        ("watch-until.json", generate::<UntilOutput>("leasehold watch --until .. --json")),
        ("watch.json", generate::<WatchEvent>("leasehold watch --json")),
    ]
}

fn generate<T: JsonSchema>(title: &str) -> String {
    let settings = SchemaSettings::draft2020_12()
        .for_serialize()
        // Keeps Rust type names out of the published files.
        .with(|settings| settings.inline_subschemas = true)
        // Drops non-standard formats such as `uint64`, which strict validators reject.
        .with_transform(RestrictFormats::default())
        .with_transform(RecursiveTransform(flatten_enum))
        .with_transform(RecursiveTransform(unwrap_description));
    let mut schema = settings.into_generator().into_root_schema_for::<T>();
    schema.insert("title".to_owned(), title.into());
    serde_json::to_string_pretty(&schema).unwrap() + "\n"
}

/// Schemars gives an enum with documented variants one subschema per variant. This turns those into a plain
/// `enum`, and appends the variants' comments to the description.
fn flatten_enum(schema: &mut Schema) {
    for keyword in ["oneOf", "anyOf"] {
        let variants = schema.get(keyword).and_then(Value::as_array).cloned().unwrap_or_default();
        if variants.is_empty() || !variants.iter().all(|variant| variant["const"].is_string()) {
            continue;
        }
        let mut description = schema.get("description").and_then(Value::as_str).unwrap_or("").to_owned();
        for variant in &variants {
            let name = variant["const"].as_str();
            let comment = variant["description"].as_str();
            description.push_str(&format!(" `{}`: {}", name.unwrap(), comment.unwrap()));
        }
        schema.remove(keyword);
        schema.insert("description".to_owned(), description.into());
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), variants.iter().map(|variant| variant["const"].clone()).collect());
    }
}

/// Removes the line breaks of a doc comment.
fn unwrap_description(schema: &mut Schema) {
    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.replace('\n', " ");
    }
}

#[test]
fn published_schemas_match_the_output_types() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schema");
    let files = std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name());
    let mut unmatched: BTreeSet<String> =
        files.map(|file| file.into_string().unwrap()).filter(|file| file != "README.md").collect();
    for (file, generated) in schemas() {
        let published = Data::read_from(&directory.join(file), Some(DataFormat::Text)).raw();
        Assert::new().action_env("SNAPSHOTS").eq(generated, published);
        unmatched.remove(file);
    }
    assert!(unmatched.is_empty(), "no output type generates {unmatched:?}");
}
