//! `leasehold explain`: long descriptions of error codes and topics.

use clap::Args;
use leasehold::Code;
use leasehold::bindings::mistakes::all_codes;

use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::print;

/// One section for each code, under a heading `# LHxxxx: what it is`.
const CODES: &str = include_str!("../../explain/codes.md");
const STORES: &str = include_str!("../../explain/stores.md");
const FENCING: &str = include_str!("../../explain/fencing.md");
const LEAD: &str = include_str!("../../explain/lead.md");
const DOCTOR: &str = include_str!("../../explain/doctor.md");
const TTL: &str = include_str!("../../explain/ttl.md");
const LOGGING: &str = include_str!("../../explain/logging.md");
const TRACES: &str = include_str!("../../explain/traces.md");
const CONFIG: &str = include_str!("../../explain/config.md");

const TOPICS: &[(&str, &str)] = &[
    ("exit-codes", "what each exit code means"),
    ("stores", "the supported stores and the scope of their locks"),
    ("fencing", "what a fencing token is for"),
    ("lead", "one running copy, the others on standby"),
    ("ttl", "how to choose a TTL"),
    ("doctor", "doctor's checks and its JSON output"),
    ("logging", "where messages go: stderr, journal, syslog or a file"),
    ("traces", "OpenTelemetry traces of runs"),
    ("config", "the configuration file and the precedence of settings"),
];

#[derive(Debug, Clone, Args)]
pub(crate) struct ExplainArgs {
    /// A code such as LH0031, or a topic; omit it to list both
    #[arg(value_name = "CODE|TOPIC")]
    pub(crate) subject: Option<String>,
}

/// Prints the text for a code or a topic, or the list of both.
pub(crate) fn explain(subject: Option<&str>) -> Result<u8, Failure> {
    let text = match subject {
        None => index(),
        Some("exit-codes") => exit_codes(),
        Some("stores") => STORES.to_owned(),
        Some("fencing") => FENCING.to_owned(),
        Some("lead") => LEAD.to_owned(),
        Some("ttl") => TTL.to_owned(),
        Some("doctor") => DOCTOR.to_owned(),
        Some("logging") => LOGGING.to_owned(),
        Some("traces") => TRACES.to_owned(),
        Some("config") => format!("{CONFIG}\n{}", example()),
        Some(subject) => match find_code(subject).and_then(|code| section(code).map(|text| (code, text))) {
            Some((code, (title, text))) => format!("{code}: {title}\n\n{text}\n"),
            None => {
                let topics: Vec<_> = TOPICS.iter().map(|(topic, _)| *topic).collect();
                let message = format!("unknown topic or error code {subject:?}");
                let hint = format!("a code such as LH0031, or {}", topics.join(", "));
                return Err(Failure::usage(Code::VALUE, message).hint(hint));
            }
        },
    };
    print(&text);
    Ok(exit::OK)
}

/// Parses the code of an error or a mistake.
fn find_code(text: &str) -> Option<Code> {
    Code::find_among(&all_codes(), text)
}

/// Returns the title and text for a code.
fn section(code: Code) -> Option<(&'static str, &'static str)> {
    let heading = format!("# {code}: ");
    let start = CODES.find(&heading)? + heading.len();
    let section = CODES[start..].split("\n# ").next()?;
    let (title, text) = section.split_once('\n')?;
    Some((title, text.trim()))
}

fn index() -> String {
    let mut text = String::from("leasehold explain TOPIC\n\n");
    for (topic, what) in TOPICS {
        text.push_str(&format!("  {topic:12} {what}\n"));
    }
    text.push_str("\nleasehold explain CODE\n\n");
    for code in all_codes() {
        text.push_str(&format!("  {code}       {}\n", section(code).map_or("", |(title, _)| title)));
    }
    text
}

fn exit_codes() -> String {
    let mut text = String::from("The exit codes of leasehold\n\n");
    for (code, kind, description) in exit::ALL {
        text.push_str(&format!("  {code:>3}  {kind:12} {description}\n"));
    }
    text.push_str(
        "\nAny other code is the command's own; 128+n means that signal n ended the command, or interrupted\n\
         leasehold while it waited. The command may also exit with one of the codes above, so the code alone can\n\
         be ambiguous. With --json each error includes its LH code, such as LH0012.\n",
    );
    text
}

fn example() -> &'static str {
    leasehold::config::EXAMPLE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_and_sections_match() {
        for code in all_codes() {
            let (title, text) = section(code).unwrap_or_else(|| panic!("{code} has no text"));
            assert!(!title.is_empty() && text.len() > 80, "{code}: the explanation is too short");
            assert!(index().contains(title));
        }
        let headings = CODES.lines().filter_map(|line| line.strip_prefix("# "));
        let known: Vec<_> = headings.map(|heading| find_code(&heading[..6]).unwrap()).collect();
        assert_eq!(known, all_codes(), "sections must be unique and sorted by code");
    }

    #[test]
    fn exit_code_table_lists_every_code() {
        let text = exit_codes();
        assert!(exit::ALL.iter().all(
            |(code, _, description)| text.contains(&format!("{code:>3}  ")) && text.contains(description)
        ));
    }
}
