//! Formats the checks of `doctor` and `torture` as text and JSON.

use leasehold::{Check, Health};
use leasehold_query::format::sanitize;
use leasehold_query::json::ErrorCode;
use schemars::JsonSchema;
use serde::Serialize;

/// Minimum width of the column of labels.
const LABEL_WIDTH: usize = 20;

/// Returns the label of a check, with its error code. The names themselves are stable JSON values.
fn label(check: &Check) -> String {
    let label = match check.name {
        "alone" => "exclusion",
        "line" => "order",
        "death" => "takeover",
        "left" => "cleanup",
        "foreign_keys" => "third-party locks",
        "room" => "disk space",
        "rights" => "permissions",
        name => name,
    };
    let code = check.code.map_or_else(String::new, |code| format!(" {code}"));
    format!("{}{code}", label.replace('_', " "))
}

/// Formats one line per check, followed by its fix.
pub(crate) fn format_checks(checks: &[Check]) -> String {
    let mut text = String::new();
    let width = checks.iter().map(|check| label(check).len()).fold(LABEL_WIDTH, usize::max);
    for check in checks {
        let Check { health, says, fix, .. } = check;
        let word = match health {
            Health::Ok if check.skipped => "skip",
            Health::Ok => "ok",
            Health::Warning => "warn",
            Health::Failed => "FAIL",
            _ => "?",
        };
        text.push_str(&format!("{word:5} {:width$} {}\n", label(check), sanitize(says)));
        for (at, line) in fix.iter().flat_map(|fix| fix.lines()).enumerate() {
            let label = if at == 0 { "fix" } else { "" };
            text.push_str(&format!("        {label:5} {}\n", sanitize(line)));
        }
    }
    text
}

/// The result of one check.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CheckResult {
    /// The stable name of the check.
    name: &'static str,
    verdict: CheckVerdict,
    /// The finding, in one sentence.
    says: String,
    /// How to fix the problem, one step per line.
    fix: Option<String>,
    code: Option<ErrorCode>,
}

/// The verdict of a check.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum CheckVerdict {
    /// The check passed.
    Ok,
    /// There was not enough information to decide.
    Unknown,
    /// Locks work, but may behave unexpectedly.
    Warning,
    /// Locks do not work, or their guarantees do not hold.
    Failed,
}

impl From<&Check> for CheckResult {
    fn from(check: &Check) -> Self {
        let verdict = match check.health {
            Health::Ok => CheckVerdict::Ok,
            Health::Warning => CheckVerdict::Warning,
            Health::Failed => CheckVerdict::Failed,
            _ => CheckVerdict::Unknown,
        };
        Self {
            name: check.name,
            verdict,
            says: check.says.clone(),
            fix: check.fix.clone(),
            code: check.code.map(ErrorCode::from),
        }
    }
}
