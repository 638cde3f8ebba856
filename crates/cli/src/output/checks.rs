//! Formats the checks of `doctor` and `torture` as text and JSON.

use leasehold::{Check, Health};
use serde_json::{Value, json};

use crate::output::format::harmless;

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
