//! etcd versions and their known lease bugs.

use std::fmt;

/// A version number: major, minor and patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(u32, u32, u32);

impl Version {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.split(['-', '+']).next()?;
        let mut parts = text.split('.').map(|part| part.parse().ok());
        Some(Self(parts.next()??, parts.next()??, parts.next().flatten().unwrap_or(0)))
    }

    /// Returns whether this version lacks a fix. `fixed` lists the first fixed version of each release
    /// series, in ascending order.
    fn lacks_fix(self, fixed: &[Self]) -> bool {
        let series = fixed.iter().find(|fixed| (fixed.0, fixed.1) == (self.0, self.1));
        // Older series never got the fix, and newer ones have always had it.
        let last = fixed.last();
        let first = fixed.first();
        series
            .or(if last.is_some_and(|last| self > *last) { last } else { first })
            .is_some_and(|fixed| self < *fixed)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// Returns the known bugs of this version that affect leases.
pub(crate) fn known_bugs(version: Version) -> Vec<&'static str> {
    const KNOWN: [(&[Version], &str); 3] = [
        (
            &[Version(3, 4, 31), Version(3, 5, 13)],
            "a leader that was paused may revoke leases that are held (etcd #15247)",
        ),
        (
            &[Version(3, 4, 38), Version(3, 5, 23), Version(3, 6, 5)],
            "a keep-alive may succeed for a lease that no longer exists",
        ),
        (
            &[Version(3, 4, 42), Version(3, 5, 28), Version(3, 6, 9)],
            "a member that was paused may serve stale reads",
        ),
    ];
    KNOWN.iter().filter(|(fixed, _)| version.lacks_fix(fixed)).map(|(_, bug)| *bug).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_bugs_by_version() {
        for (text, count) in [
            ("3.3.27", 3),
            ("3.4.23", 3),
            ("3.4.31", 2),
            ("3.4.38", 1),
            ("3.4.42", 0),
            ("3.5.1", 3),
            ("3.5.23", 1),
            ("3.5.28-rc.1", 0),
            ("3.6.0", 2),
            ("3.6.9", 0),
            ("3.7.0-alpha.0", 0),
        ] {
            assert_eq!(known_bugs(Version::parse(text).unwrap()).len(), count, "{text}");
        }
        assert_eq!(Version::parse("none"), None);
    }
}
