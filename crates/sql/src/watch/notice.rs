//! The payloads of notifications.

use leasehold_core::{Notification, ServerTime, Token, WaiterTag};

use crate::state::handoff::Handoff;

/// A notification for one claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notice {
    Tell(WaiterTag, Notification),
    Grant(Handoff),
}

impl Notice {
    /// Encodes the payload, in at most 64 bytes. PostgreSQL's `hand_off.sql` writes grants in the same form.
    pub(crate) fn encode(self) -> String {
        match self {
            Self::Tell(tag, Notification::Go) => format!("g{:016x}", tag.0),
            Self::Tell(tag, Notification::Look) => format!("l{:016x}", tag.0),
            Self::Grant(Handoff { key, token, tokens, until }) => {
                format!("h{key:x}.{:x}.{tokens:x}.{:x}", token.get(), until.as_micros())
            }
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (kind, numbers) = text.split_at_checked(1)?;
        let mut numbers = numbers.split('.');
        let mut number = || u64::from_str_radix(numbers.next()?, 16).ok();
        Some(match kind {
            "g" => Self::Tell(WaiterTag(number()?), Notification::Go),
            "l" => Self::Tell(WaiterTag(number()?), Notification::Look),
            "h" => Self::Grant(Handoff {
                key: number()?.try_into().ok()?,
                token: Token::new(number()?)?,
                tokens: number()?.try_into().ok()?,
                until: ServerTime::from_micros(number()?),
            }),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PROBE;

    #[test]
    fn payload_round_trips_and_garbage_is_rejected() {
        let (token, until) = (Token::new((1 << 53) - 1).unwrap(), ServerTime::from_micros(1 << 54));
        let grant = Notice::Grant(Handoff { key: i64::MAX, token, tokens: u32::MAX, until });
        let [go, look] = [Notification::Go, Notification::Look].map(|kind| Notice::Tell(WaiterTag(7), kind));
        for notice in [go, look, grant] {
            assert_eq!(Notice::parse(&notice.encode()), Some(notice));
            assert!(notice.encode().len() <= 64, "MySQL's column is no longer");
        }
        for bad in ["", "g", "x0000000000000000", "gxyz", "\u{e9}12", "h1.2.3", "h1.0.1.1", PROBE] {
            assert_eq!(Notice::parse(bad), None, "{bad}");
        }
    }
}
