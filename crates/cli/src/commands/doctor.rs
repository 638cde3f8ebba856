//! `leasehold doctor`: checks that the store is suitable for locks, and suggests fixes.

use std::path::Path;

use leasehold::config::Origin;
use leasehold::{Check, Health, Leasehold, Reach};
use serde_json::{Value, json};

use crate::args::Global;
use crate::care_args::DoctorArgs;
use crate::failure::Failure;
use crate::human::harmless;
use crate::talk::{Talk, print};
use crate::{cron, exit, hold, human, plan, settings};

/// Prints all checks. Exits with 0 if none failed and 1 if one did. Any other code means the store was not
/// checked.
pub(crate) async fn doctor(args: DoctorArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let name = args.name.map(|name| settings::name(&name, global.raw_name)).transpose()?;
    let name = name.as_ref().map(leasehold::LockName::as_str);
    let config = settings::config(global)?;
    let rules = name.map_or_else(|| config.defaults(), |name| config.lock(name));
    let ttl = rules.ttl.map_or(plan::DEFAULTS.0, |ttl| ttl.value);
    let (client, choice) = hold::connect(&config, name, "nothing was checked", talk).await?;
    let (mut checks, code) = match client.checkup(ttl).await {
        Ok(checks) => {
            let failed = checks.iter().any(|check| check.health == Health::Failed);
            (checks, if failed { exit::SICK } else { exit::OK })
        }
        Err(error) => (vec![Check::failed_by("reachable", &error)], Failure::from(&error).exit),
    };
    checks.extend(of_cron(&client, &choice.origin, config.files().next().is_some()));
    if talk.level >= 0 {
        let origin = choice.origin.to_string();
        print(&if talk.json {
            object(client.store(), &origin, &checks)
        } else {
            text(client.store(), &origin, &checks)
        });
    }
    hold::close(client, choice.timeout.value, talk).await;
    Ok(code)
}

/// Checks this host's crontabs.
fn of_cron(client: &Leasehold, origin: &Origin, has_file: bool) -> Vec<Check> {
    let Ok(program) = std::env::current_exe() else { return Vec::new() };
    // A single-host store has no other hosts to exclude, and cron jobs read a config file too.
    let only_told =
        matches!(origin, Origin::Env(_)) && !has_file && client.capabilities().reach == Reach::Fleet;
    let only_told = only_told.then(|| client.owner().user.as_str());
    cron::checks(&cron::Here { root: Path::new("/"), program: &program, only_told })
}

fn count(checks: &[Check], health: Health) -> usize {
    checks.iter().filter(|check| check.health == health).count()
}

fn text(store: &str, origin: &str, checks: &[Check]) -> String {
    let look = checks.iter().filter(|check| check.health != Health::Ok).count();
    let must = count(checks, Health::Failed);
    let end = match (look, must) {
        (0, _) => format!("all {} checks are ok\n", checks.len()),
        (look, 0) => format!("{look} of {} checks need attention, none must be fixed\n", checks.len()),
        (look, must) => format!("{look} of {} checks need attention, {must} must be fixed\n", checks.len()),
    };
    let store = harmless(&human::store(store));
    format!("store      {store} (from {origin})\n{}{end}", checks_text(checks))
}

/// Formats one line per check, followed by its fix.
pub(crate) fn checks_text(checks: &[Check]) -> String {
    let mut text = String::new();
    for Check { name, health, says, fix, code, .. } in checks {
        let word = match health {
            Health::Ok => "ok",
            Health::Warning => "warn",
            Health::Failed => "FAIL",
            _ => "?",
        };
        let code = code.map_or_else(String::new, |code| format!(" {code}"));
        let about = format!("{}{code}", name.replace('_', " "));
        text.push_str(&format!("{word:5} {about:20} {}\n", harmless(says)));
        for (at, line) in fix.iter().flat_map(|fix| fix.lines()).enumerate() {
            let label = if at == 0 { "fix" } else { "" };
            text.push_str(&format!("        {label:5} {}\n", harmless(line)));
        }
    }
    text
}

/// Builds the `--json` object. Every key is always present.
fn object(store: &str, origin: &str, checks: &[Check]) -> String {
    let value = json!({
        "v": 1, "store": store, "origin": origin,
        "failed": count(checks, Health::Failed), "warnings": count(checks, Health::Warning),
        "unknown": count(checks, Health::Unknown),
        "checks": checks_object(checks),
    });
    format!("{value}\n")
}

/// Builds a JSON array with one object per check.
pub(crate) fn checks_object(checks: &[Check]) -> Value {
    let each = |Check { name, health, says, fix, code, .. }: &Check| {
        json!({
            "name": name, "verdict": health.word(), "says": says, "fix": fix,
            "code": code.map(|code| code.to_string()),
        })
    };
    checks.iter().map(each).collect()
}

#[cfg(test)]
mod tests {
    use leasehold::Code;

    use super::*;

    #[test]
    fn checks_stand_in_columns_and_what_to_do_below() {
        let checks = [
            Check::ok("round_trip", "p50 0.4 ms"),
            Check::failed("eviction", Code::EVICTION, "Redis may drop\na lock", "CONFIG SET x\nor y"),
        ];
        assert_eq!(
            text("redis://h:1", "--store", &checks),
            "store      redis://h:1 (from --store)\n\
             ok    round trip           p50 0.4 ms\n\
             FAIL  eviction LH0203      Redis may drop?a lock\n\
             \x20       fix   CONFIG SET x\n\
             \x20             or y\n\
             1 of 2 checks need attention, 1 must be fixed\n"
        );
    }
}
