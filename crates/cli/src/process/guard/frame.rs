//! The wire format of guard messages: a two-byte length, a tag letter, then the fields in order.

use std::time::Duration;

use leasehold::BootTime;
use rustix::process::Pid;

use super::protocol::{Deadline, GuardEvent, GuardRequest, LeaseTransfer, Release};
use crate::process::terminal::Placement;

/// Size of the length prefix.
pub(super) const HEADER_LEN: usize = 2;
/// Upper bound on the size of a frame.
const MAX_FRAME_LEN: usize = 32 * 1024;

#[derive(Default)]
struct Encoder(Vec<u8>);

impl Encoder {
    fn new(tag: u8) -> Self {
        let mut encoder = Self(vec![0; HEADER_LEN]);
        encoder.0.push(tag);
        encoder
    }

    fn flag(mut self, value: bool) -> Self {
        self.0.push(value.into());
        self
    }

    fn number(mut self, value: i32) -> Self {
        self.0.extend(value.to_le_bytes());
        self
    }

    fn time(mut self, value: Option<BootTime>) -> Self {
        self.0.extend(value.map_or(u64::MAX, BootTime::as_nanos).to_le_bytes());
        self
    }

    fn deadline(self, value: Option<Deadline>) -> Self {
        self.time(value.and_then(|deadline| deadline.term)).time(value.map(|deadline| deadline.kill))
    }

    fn text(mut self, value: &str) -> Self {
        // Real frames are far below this limit; see `finish`.
        let bytes = &value.as_bytes()[..value.len().min(MAX_FRAME_LEN / 2)];
        self.0.extend(u16::try_from(bytes.len()).unwrap_or(0).to_le_bytes());
        self.0.extend(bytes);
        self
    }

    fn optional_text(self, value: Option<&str>) -> Self {
        self.flag(value.is_some()).text(value.unwrap_or_default())
    }

    fn placement(self, value: Placement) -> Self {
        self.number(match value {
            Placement::Background => 0,
            Placement::Foreground => -1,
            Placement::Shared(group) => group.as_raw_nonzero().get(),
        })
    }

    fn transfer(self, LeaseTransfer { store, config, namespace, name, ticket }: &LeaseTransfer) -> Self {
        let encoder = self.optional_text(store.as_deref()).optional_text(config.as_deref());
        encoder.text(namespace).text(name).text(ticket)
    }

    fn finish(mut self) -> Vec<u8> {
        let length = u16::try_from(self.0.len() - HEADER_LEN).unwrap_or(0);
        self.0[..HEADER_LEN].copy_from_slice(&length.to_le_bytes());
        self.0
    }
}

struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)?[0] != 0)
    }

    fn number(&mut self) -> Option<i32> {
        Some(i32::from_le_bytes(self.take(4)?.try_into().ok()?))
    }

    fn time(&mut self) -> Option<Option<BootTime>> {
        let nanos = u64::from_le_bytes(self.take(8)?.try_into().ok()?);
        Some((nanos != u64::MAX).then(|| BootTime::from_nanos(nanos)))
    }

    fn deadline(&mut self) -> Option<Option<Deadline>> {
        let (term, kill) = (self.time()?, self.time()?);
        Some(kill.map(|kill| Deadline { term, kill }))
    }

    fn text(&mut self) -> Option<String> {
        let length = u16::from_le_bytes(self.take(2)?.try_into().ok()?);
        Some(String::from_utf8_lossy(self.take(length.into())?).into_owned())
    }

    fn optional_text(&mut self) -> Option<Option<String>> {
        let (is_present, text) = (self.flag()?, self.text()?);
        Some(is_present.then_some(text))
    }

    fn placement(&mut self) -> Option<Placement> {
        Some(match self.number()? {
            ..0 => Placement::Foreground,
            group => Pid::from_raw(group).map_or(Placement::Background, Placement::Shared),
        })
    }

    fn transfer(&mut self) -> Option<LeaseTransfer> {
        Some(LeaseTransfer {
            store: self.optional_text()?,
            config: self.optional_text()?,
            namespace: self.text()?,
            name: self.text()?,
            ticket: self.text()?,
        })
    }
}

impl GuardRequest {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Start { deadline, before, placement, variables } => {
                let encoder = Encoder::new(b'S').deadline(*deadline).time(*before).placement(*placement);
                let encoder = encoder.number(i32::try_from(variables.len()).unwrap_or(0));
                variables.iter().fold(encoder, |encoder, (name, value)| {
                    encoder.text(name).optional_text(value.as_deref())
                })
            }
            Self::Exec(may_exec) => Encoder::new(b'G').flag(*may_exec),
            Self::Attach { command, deadline, cgroup } => {
                Encoder::new(b'A').number(*command).deadline(*deadline).optional_text(cgroup.as_deref())
            }
            Self::Heartbeat(deadline) => Encoder::new(b'B').deadline(Some(*deadline)),
            Self::Signal(number) => Encoder::new(b'N').number(*number),
            Self::Kill => Encoder::new(b'K'),
            Self::TakeLease(transfer) => Encoder::new(b'C').transfer(transfer),
            Self::HoldSwitch => Encoder::new(b'H'),
            Self::OnDeath(Some(Release { lease, timeout, cooldown, run })) => Encoder::new(b'D')
                .transfer(lease)
                .number(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX))
                .time(cooldown.as_ref().map(|(until, _)| *until))
                .text(cooldown.as_ref().map_or("", |(_, note)| note))
                .text(run),
            Self::OnDeath(None) => Encoder::new(b'U'),
            Self::ReturnLease => Encoder::new(b'R'),
            Self::Detach => Encoder::new(b'L'),
        }
        .finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(bytes);
        Some(match decoder.take(1)?[0] {
            b'S' => Self::Start {
                deadline: decoder.deadline()?,
                before: decoder.time()?,
                placement: decoder.placement()?,
                variables: (0..decoder.number()?)
                    .map(|_| Some((decoder.text()?, decoder.optional_text()?)))
                    .collect::<Option<_>>()?,
            },
            b'G' => Self::Exec(decoder.flag()?),
            b'A' => Self::Attach {
                command: decoder.number()?,
                deadline: decoder.deadline()?,
                cgroup: decoder.optional_text()?,
            },
            b'B' => Self::Heartbeat(decoder.deadline()??),
            b'N' => Self::Signal(decoder.number()?),
            b'K' => Self::Kill,
            b'C' => Self::TakeLease(decoder.transfer()?),
            b'H' => Self::HoldSwitch,
            b'D' => Self::OnDeath(Some(Release {
                lease: decoder.transfer()?,
                timeout: Duration::from_millis(decoder.number()?.try_into().ok()?),
                cooldown: decoder.time()?.zip(Some(decoder.text()?)),
                run: decoder.text()?,
            })),
            b'U' => Self::OnDeath(None),
            b'R' => Self::ReturnLease,
            b'L' => Self::Detach,
            _ => return None,
        })
    }
}

impl GuardEvent {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Ready { command } => Encoder::new(b'r').number(*command),
            Self::Started => Encoder::new(b's'),
            Self::Failed(number) => Encoder::new(b'f').number(*number),
            Self::Stopped(signal) => Encoder::new(b't').number(*signal),
            Self::TerminalSignal(signal) => Encoder::new(b'k').number(*signal),
            Self::CgroupChanged(path) => Encoder::new(b'c').text(path),
            Self::Exited { status, by_guard, left, names } => Encoder::new(b'e')
                .number(*status)
                .flag(*by_guard)
                .number(i32::try_from(*left).unwrap_or(i32::MAX))
                .text(names),
            Self::AllExited => Encoder::new(b'g'),
            Self::HasLease(has_lease) => Encoder::new(b'd').flag(*has_lease),
        }
        .finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(bytes);
        Some(match decoder.take(1)?[0] {
            b'r' => Self::Ready { command: decoder.number()? },
            b's' => Self::Started,
            b'f' => Self::Failed(decoder.number()?),
            b't' => Self::Stopped(decoder.number()?),
            b'k' => Self::TerminalSignal(decoder.number()?),
            b'c' => Self::CgroupChanged(decoder.text()?),
            b'e' => Self::Exited {
                status: decoder.number()?,
                by_guard: decoder.flag()?,
                left: u32::try_from(decoder.number()?).ok()?,
                names: decoder.text()?,
            },
            b'g' => Self::AllExited,
            b'd' => Self::HasLease(decoder.flag()?),
            _ => return None,
        })
    }
}
