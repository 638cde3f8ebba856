//! The flag `--name`: which values it takes, and what `cron` says without it.

use leasehold::{Code, ConfigError};

use super::names::is_safe;
use crate::output::error::Failure;

const MAX_BYTES: usize = 64;

/// The warning of a check without the flag.
pub(super) const NEEDED_TO_RUN: &str = "to run this file, leasehold cron needs --name APP; without that flag, an unnamed \
    line is shown with the name that 0.1.6 gave it";

/// `CHANGELOG.md` has the same steps.
const MISSING_HINT: &str = "\
leasehold cron --name APP FILE   with one APP on all hosts, and another for each other crontab
If schedulers already run this file without a name, adding the flag host by host runs lines twice,
because each unnamed line gets a new name. Switch at a time when no such line is due:
1. Note the old names, which `leasehold cron --check FILE` prints.
   Drain and stop the old schedulers on all hosts.
2. Run `leasehold jobs retire NAME` for the old name of each unnamed line.
3. Restate pauses and [[lock]] rules for the new names,
   which `leasehold cron --check --name APP FILE` prints.
4. Start the schedulers with --name APP, in the namespace that they had.";

/// Returns the error of a scheduler that is started without the flag.
pub(super) fn missing() -> Failure {
    Failure::usage(Code::FLAG, "cron needs --name, to tell an edit of this crontab from another crontab")
        .hint(MISSING_HINT)
}

/// Parses the flag's value.
pub(super) fn parse(text: &str) -> Result<String, ConfigError> {
    let invalid = |message: &str| ConfigError::new(message).code(Code::VALUE);
    let name = text.trim();
    if name.is_empty() {
        return Err(
            invalid("it is empty").help("write a name such as shop; check for an unset shell variable")
        );
    }
    if name.contains('/') {
        return Err(invalid("this is a path, and not a name")
            .help("write --name APP before the file; check for an unset shell variable"));
    }
    if !is_safe(name) || name.len() > MAX_BYTES {
        return Err(invalid("a crontab cannot have this name").help(format!(
            "write up to {MAX_BYTES} ASCII letters, digits, dots, - and _, and start with a letter or digit"
        )));
    }
    if name == "lh" {
        return Err(invalid("this name is reserved").help("choose another"));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crontabs_name_is_one_plain_word() {
        assert_eq!(parse(" shop-eu.2\r").unwrap(), "shop-eu.2");
        for bad in ["", "my app", "a:b", "*", "-a", "lh", "größe", &"a".repeat(65)] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
