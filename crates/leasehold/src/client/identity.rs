//! Builds the default owner identity of a client.

use std::path::Path;

use leasehold_core::Owner;

use crate::sys;

/// Length of the random tag that distinguishes clients in one process.
const TAG_LENGTH: usize = 4;

/// Returns this process's identity with a new random tag.
pub(crate) fn this_process() -> Owner {
    let program = std::env::args_os().next();
    let program = program.as_deref().and_then(|path| Path::new(path).file_name().map(|name| name.to_owned()));
    Owner {
        host: sanitize(&sys::host_name()),
        user: sanitize(&sys::user_name()),
        pid: std::process::id(),
        program: sanitize(&program.map_or_else(String::new, |name| name.to_string_lossy().into_owned())),
        tag: std::iter::repeat_with(fastrand::alphanumeric)
            .take(TAG_LENGTH)
            .collect::<String>()
            .to_lowercase(),
    }
}

/// Truncates the text and replaces control characters, because it is printed in other users' terminals.
fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).take(128).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_describes_this_process() {
        let owner = this_process();
        assert_eq!(owner.pid, std::process::id());
        assert!(!owner.host.is_empty() && !owner.user.is_empty() && !owner.program.is_empty());
        assert_ne!(owner.tag, this_process().tag, "each client must get its own tag");
    }
}
