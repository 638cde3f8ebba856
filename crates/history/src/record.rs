//! A history record and its text format.

use std::fmt;
use std::str::FromStr;

use leasehold_core::{BootTime, LockMode, LockName, QueuePolicy, Token};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// The characters to percent-encode: field and line separators, and `%` itself.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The deadline to record for a lease that was certainly lost before its caller received it. Any other past deadline
/// is no violation, because the caller may have been frozen just after receiving the lease.
pub const DELIVERED_LOST: BootTime = BootTime::from_nanos(0);

/// One event in a history.
///
/// Its text form is `<nanoseconds> <process> <claim> <kind> <details>`, with single spaces between fields.
/// Names are percent-encoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The time, by the host's boot clock.
    pub at: BootTime,
    /// The process concerned, as a number that is unique within the history.
    pub process: u32,
    /// The claim's number within the process, starting at 1. Zero for an event that affects the whole
    /// process.
    pub claim: u64,
    /// The event.
    pub what: EventKind,
}

/// The kind of an event, with its details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventKind {
    /// The claim is about to be sent.
    Asked {
        /// The lock name.
        name: LockName,
        /// The attempt number, starting at 1.
        attempt: u32,
        /// The queue policy.
        queue_policy: QueuePolicy,
        /// The lock mode.
        lock_mode: LockMode,
    },
    /// The store responded that the claim is queued.
    Queued,
    /// The grant was returned.
    Granted {
        /// The fencing token.
        token: Token,
        /// Until when the holder may act on the lease, or [`DELIVERED_LOST`].
        valid_until: BootTime,
    },
    /// A renewal succeeded.
    Renewed {
        /// The new time until which the holder may act on the lease.
        valid_until: BootTime,
    },
    /// The lease or queue entry is about to be released.
    ReleaseCalled,
    /// The store acknowledged the release.
    Released,
    /// The holder learned that the lease is lost.
    Lost,
    /// The caller stopped waiting.
    GaveUp,
    /// A fault was injected.
    Fault(FaultKind),
}

/// The kind of an injected fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FaultKind {
    /// The process was killed, so it can no longer act.
    Killed,
    /// The process was stopped without its knowledge.
    Stopped,
    /// The process was resumed.
    Continued,
    /// Any other fault, with a short label.
    Other(String),
}

/// An error parsing a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError(String);

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid history record: {}", self.0)
    }
}

impl std::error::Error for RecordError {}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, process, claim, what } = self;
        write!(f, "{} {process} {claim} ", at.as_nanos())?;
        match what {
            EventKind::Asked { name, attempt, queue_policy, lock_mode } => {
                let name = utf8_percent_encode(name.as_str(), ESCAPED);
                let queue_policy = match queue_policy {
                    QueuePolicy::Now => "now",
                    QueuePolicy::Any => "any",
                    QueuePolicy::Fifo => "fifo",
                };
                write!(f, "asked {name} {attempt} {queue_policy} {} {}", lock_mode.take(), lock_mode.of())
            }
            EventKind::Queued => f.write_str("queued"),
            EventKind::Granted { token, valid_until } => {
                write!(f, "granted {token} {}", valid_until.as_nanos())
            }
            EventKind::Renewed { valid_until } => write!(f, "renewed {}", valid_until.as_nanos()),
            EventKind::ReleaseCalled => f.write_str("release_called"),
            EventKind::Released => f.write_str("released"),
            EventKind::Lost => f.write_str("lost"),
            EventKind::GaveUp => f.write_str("gave_up"),
            EventKind::Fault(kind) => match kind {
                FaultKind::Killed => f.write_str("fault killed"),
                FaultKind::Stopped => f.write_str("fault stopped"),
                FaultKind::Continued => f.write_str("fault continued"),
                FaultKind::Other(word) => write!(f, "fault {}", utf8_percent_encode(word, ESCAPED)),
            },
        }
    }
}

/// A cursor over the fields of a line.
struct Fields<'a>(std::str::Split<'a, char>);

impl<'a> Fields<'a> {
    fn field(&mut self, what: &str) -> Result<&'a str, RecordError> {
        self.0.next().filter(|word| !word.is_empty()).ok_or_else(|| RecordError(format!("missing {what}")))
    }

    fn number<T: FromStr>(&mut self, what: &str) -> Result<T, RecordError> {
        let word = self.field(what)?;
        word.parse().map_err(|_| RecordError(format!("{word:?} is not a valid {what}")))
    }

    fn text(&mut self, what: &str) -> Result<String, RecordError> {
        let word = self.field(what)?;
        let text = percent_decode_str(word).decode_utf8();
        Ok(text.map_err(|_| RecordError(format!("{word:?} is not a valid {what}")))?.into_owned())
    }

    fn time(&mut self, what: &str) -> Result<BootTime, RecordError> {
        self.number(what).map(BootTime::from_nanos)
    }

    fn asked(&mut self) -> Result<EventKind, RecordError> {
        let name = self.text("name")?;
        let name = LockName::parse(&name).map_err(|error| RecordError(error.to_string()))?;
        let attempt = self.number("attempt")?;
        let queue_policy = match self.field("queue policy")? {
            "now" => QueuePolicy::Now,
            "any" => QueuePolicy::Any,
            "fifo" => QueuePolicy::Fifo,
            other => return Err(RecordError(format!("{other:?} is not a queue policy"))),
        };
        let lock_mode = LockMode::from_parts(self.number("share")?, self.number("size")?);
        let lock_mode = lock_mode.map_err(|error| RecordError(error.to_string()))?;
        Ok(EventKind::Asked { name, attempt, queue_policy, lock_mode })
    }

    fn granted(&mut self) -> Result<EventKind, RecordError> {
        let number = self.number("token")?;
        let token =
            Token::new(number).ok_or_else(|| RecordError(format!("{number} is not a valid token")))?;
        Ok(EventKind::Granted { token, valid_until: self.time("time")? })
    }

    fn fault(&mut self) -> Result<EventKind, RecordError> {
        let kind = match self.text("fault")?.as_str() {
            "killed" => FaultKind::Killed,
            "stopped" => FaultKind::Stopped,
            "continued" => FaultKind::Continued,
            other => FaultKind::Other(other.to_owned()),
        };
        Ok(EventKind::Fault(kind))
    }
}

impl FromStr for Record {
    type Err = RecordError;

    fn from_str(line: &str) -> Result<Self, RecordError> {
        let mut fields = Fields(line.split(' '));
        let at = fields.time("time")?;
        let process = fields.number("process")?;
        let claim = fields.number("claim")?;
        let what = match fields.field("kind")? {
            "asked" => fields.asked()?,
            "queued" => EventKind::Queued,
            "granted" => fields.granted()?,
            "renewed" => EventKind::Renewed { valid_until: fields.time("time")? },
            "release_called" => EventKind::ReleaseCalled,
            "released" => EventKind::Released,
            "lost" => EventKind::Lost,
            "gave_up" => EventKind::GaveUp,
            "fault" => fields.fault()?,
            other => return Err(RecordError(format!("{other:?} is not a record kind"))),
        };
        match fields.0.next() {
            Some(more) => Err(RecordError(format!("unexpected field {more:?}"))),
            None => Ok(Self { at, process, claim, what }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(what: EventKind) -> Record {
        Record { at: BootTime::from_nanos(123), process: 4, claim: 5, what }
    }

    #[test]
    fn every_record_round_trips() {
        let name = LockName::parse("daily report 100%").unwrap();
        let queue_policy = QueuePolicy::Fifo;
        let lock_mode = LockMode::permits(2, 5).unwrap();
        let valid_until = BootTime::from_nanos(999);
        let all = [
            EventKind::Asked { name, attempt: 2, queue_policy, lock_mode },
            EventKind::Queued,
            EventKind::Granted { token: Token::new(77).unwrap(), valid_until },
            EventKind::Renewed { valid_until },
            EventKind::ReleaseCalled,
            EventKind::Released,
            EventKind::Lost,
            EventKind::GaveUp,
            EventKind::Fault(FaultKind::Killed),
            EventKind::Fault(FaultKind::Stopped),
            EventKind::Fault(FaultKind::Continued),
            EventKind::Fault(FaultKind::Other("reply lost".to_owned())),
        ];
        for what in all {
            let record = record(what);
            assert_eq!(record.to_string().parse::<Record>().unwrap(), record);
            assert!(!record.to_string().contains('\n'));
        }
    }

    #[test]
    fn malformed_lines_are_rejected() {
        let line = record(EventKind::Granted {
            token: Token::new(77).unwrap(),
            valid_until: BootTime::from_nanos(999),
        })
        .to_string();
        assert_eq!(line, "123 4 5 granted 77 999");
        for bad in
            ["", "123", "123 4 5", "123 4 5 granted 77", "123 4 5 granted 0 9", "123 4 5 x", "1 2 3 lost 4"]
        {
            assert!(bad.parse::<Record>().is_err(), "{bad:?}");
        }
    }
}
