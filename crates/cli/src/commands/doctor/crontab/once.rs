//! Checks the `--once` of a crontab line against the line's schedule.

use leasehold::config::{Config, LockSettings, Overrides, exact};
use leasehold::jobs::OnceSettings;
use leasehold::markers::first_skipped_firing;
use leasehold::{Clock, Period, Zone};

use super::{Invocation, Parser, Problem, overdue, parse};
use crate::context::crontab::shell_words::Word;

/// The variables of a crontab that decide time zones.
#[derive(Debug, Clone, Default)]
pub(super) struct Zones {
    /// `CRON_TZ`: the zone in which lines fire.
    cron: Option<String>,
    /// `TZ`: what `local` means to the job.
    job: Option<String>,
    /// `LEASEHOLD_CONFIG` is set, and that file may set `tz`.
    has_own_config: bool,
}

impl Zones {
    pub(super) fn set(&mut self, variable: &str, value: &str) {
        match variable {
            "CRON_TZ" => self.cron = Some(value.to_owned()),
            "TZ" => self.job = Some(value.to_owned()),
            "LEASEHOLD_CONFIG" => self.has_own_config = true,
            _ => {}
        }
    }
}

/// Returns why `--once` would skip runs that the schedule asks for, or why the job would be overdue between two runs.
pub(super) fn check(schedule: &str, words: &[Word], zones: &Zones, parser: Parser) -> Option<Problem> {
    let Ok(Some(Invocation { global, name, options: Some(options) })) = parse(words, parser) else {
        return None;
    };
    let has_own_config = zones.has_own_config || global.config.is_some();
    let name = name.to_string_lossy();
    // Do not open a config file that a crontab names: another user may have chosen the path.
    let config = if has_own_config { None } else { Config::load(Overrides::default()).ok() };
    let mut rules: LockSettings = config.map(|config| config.lock(&name)).unwrap_or_default();
    if options.required {
        rules.once = None;
    }
    let tz = options.tz.or_else(|| rules.tz.as_ref().map(|tz| tz.value.clone()));
    let zone = tz.as_deref().map(str::parse).transpose().ok()?;
    let once = OnceSettings::of(options.once.or(options.once_key), zone, &rules).ok()?;
    let limit = options.overdue.or(rules.overdue.map(|limit| limit.value)).filter(|limit| !limit.is_zero());
    if let Some(problem) = limit.and_then(|limit| overdue::check(schedule, once.as_ref(), limit)) {
        return Some(problem);
    }
    let once = once?;
    let keep = options.once_keep.or(once.keep);
    let period = once.spec.period();

    if let Period::Text(key) = period {
        let mut ours = words.iter().take_while(|word| word.text != "--");
        let varies = ours.any(|word| word.has_expansion && (word.text == name || word.text.ends_with(key)));
        // With `--once-keep`, a constant key is a deliberate rate limit.
        return (!varies && keep.is_none() && schedule != "@reboot").then(|| {
            super::problem(
                format!(
                    "{key:?} is a constant key: the job runs once, then is skipped for {}",
                    exact(period.keep())
                ),
                "write a period such as --once daily, or the line's own schedule in quotes",
            )
        });
    }

    if has_own_config && tz.is_none() {
        return None;
    }
    let cron_zone: Zone = zones.cron.as_deref().unwrap_or("local").parse().ok()?;
    let is_local = tz.as_deref().map_or(matches!(period, Period::Cron(_)), |tz| tz == "local");
    let zone = match &zones.job {
        Some(name) if is_local => name.parse().ok()?,
        _ => once.zone.clone(),
    };
    let now = Clock::system().wall_micros();
    let skipped = |zone: &Zone| first_skipped_firing((schedule, &cron_zone), (period, zone), keep, now);
    let time = skipped(&zone)?;
    let fix = if skipped(&cron_zone).is_none() {
        format!("write --tz {}", zones.cron.as_deref().unwrap_or("local"))
    } else if schedule.starts_with('@') {
        format!("write --once {schedule}")
    } else {
        format!("write --once '{}'", schedule.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let message = format!(
        "the run at {time} is skipped: it shares a --once {period} slot ({zone}) with an earlier run"
    );
    Some(super::problem(message, fix))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::commands::doctor::crontab::{Host, lines};

    /// Returns the findings for one crontab line that fires in this zone.
    fn findings(zone: &str, schedule: &str, flags: &str) -> String {
        let table = format!(
            "LEASEHOLD_STORE=redis://redis-1\nLEASEHOLD_SCOPE=fleet\nCRON_TZ={zone}\nTZ={zone}\n\
             {schedule} app bin/leasehold run report:daily {flags} -- ./report.sh\n"
        );
        let host = Host {
            root: Path::new("/nowhere"),
            program: Path::new("/opt/leasehold"),
            env_only_user: Some("app"),
            config: None,
            parser: crate::cli::usage::parse_invocation,
        };
        let (_, problems) = lines(&table, None, &host).remove(0);
        problems.iter().map(|problem| format!("{} | {}", problem.message, problem.fix)).collect()
    }

    #[test]
    fn a_constant_key_is_flagged() {
        for flags in ["--once order-17", "--once-key daily"] {
            let found = findings("UTC", "0 2 * * *", flags);
            assert!(found.contains("is a constant key") && found.contains("3653d"), "{flags}: {found}");
        }
        for flags in [r#"--once "$(date +\%F)""#, "--once-key=$BATCH", "--once k --once-keep 20h", ""] {
            assert_eq!(findings("UTC", "0 2 * * *", flags), "", "{flags}");
        }
    }

    #[test]
    fn a_reboot_line_has_no_schedule_to_compare_with() {
        for flags in ["", "--once order-17", "--once daily --overdue 26h"] {
            assert_eq!(findings("UTC", "@reboot", flags), "", "{flags}");
        }
    }

    #[test]
    fn an_overdue_limit_must_be_longer_than_the_time_between_runs() {
        for (schedule, flags, expected) in [
            ("0 2 * * 0", "--overdue 26h", "| write --overdue 170h"),
            ("@weekly", "--once '0 0 * * 0' --overdue 168h", "| write --overdue 170h"),
            ("0 2 * * *", "--once weekly --overdue 26h", "| write --overdue 170h"),
            ("0 2 * * 1-5", "--once daily --overdue 26h", "| write --overdue 74h"),
        ] {
            let found = findings("UTC", schedule, flags);
            assert!(found.ends_with(expected), "{schedule} {flags}: {found}");
        }
        assert_eq!(findings("UTC", "0 2 * * 1-5", "--once '0 2 * * 1-5' --overdue 26h"), "");
    }

    #[test]
    fn reports_scheduled_runs_that_the_period_would_skip() {
        for (zone, schedule, flags, expected) in [
            ("Europe/London", "0 0 1 * *", "--once monthly", "-04-01 00:00 is skipped"),
            ("Europe/London", "@daily", "--once daily", "| write --tz Europe/London"),
            ("America/New_York", "0 9,17 * * *", "--once 12h", "17:00 is skipped"),
            ("UTC", "0 0 * * *", "--once 25h", "| write --once '0 0 * * *'"),
        ] {
            let found = findings(zone, schedule, flags);
            assert!(found.contains(expected), "{schedule} {flags}: {found}");
        }
        for zone in ["UTC", "Europe/London", "Europe/Berlin", "America/New_York", "Australia/Sydney"] {
            for (schedule, flags) in [
                ("0 2 * * *", "--once daily --tz local --ttl 2m --at-most 1h --overdue 26h"),
                ("0 0 1 * *", "--once monthly --tz local"),
                ("30 1 * * 1-5", "--once '30 1 * * 1-5'"),
            ] {
                assert_eq!(findings(zone, schedule, flags), "", "{zone} {schedule} {flags}");
            }
        }
        assert_eq!(findings("America/New_York", "0 */4 * * *", "--once daily"), "", "retries are deliberate");
    }
}
