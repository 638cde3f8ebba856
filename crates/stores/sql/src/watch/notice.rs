//! The payloads of notifications.

use leasehold_core::{Notification, WaiterTag};

/// A notification for one claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) tag: WaiterTag,
    pub(crate) kind: Notification,
}

impl Notice {
    /// Encodes the payload. PostgreSQL's `release.sql` writes the same form.
    pub(crate) fn encode(self) -> String {
        let letter = match self.kind {
            Notification::Go => 'g',
            Notification::Look => 'l',
        };
        format!("{letter}{:016x}", self.tag.0)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (letter, tag) = text.split_at_checked(1)?;
        let kind = match letter {
            "g" => Notification::Go,
            "l" => Notification::Look,
            _ => return None,
        };
        Some(Self { tag: WaiterTag(u64::from_str_radix(tag, 16).ok()?), kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PROBE;

    #[test]
    fn payload_round_trips_and_garbage_is_rejected() {
        for (kind, text) in
            [(Notification::Go, "g0000000000000007"), (Notification::Look, "l0000000000000007")]
        {
            let notice = Notice { tag: WaiterTag(7), kind };
            assert_eq!(notice.encode(), text);
            assert_eq!(Notice::parse(text), Some(notice));
        }
        for bad in ["", "g", "x0000000000000000", "gxyz", "\u{e9}12", "h1.2.3.4", PROBE] {
            assert_eq!(Notice::parse(bad), None, "{bad}");
        }
    }
}
