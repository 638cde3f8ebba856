//! The wire format of guard messages: a two-byte length, a tag letter, then the fields in order.

use std::time::Duration;

use leasehold::BootTime;
use rustix::process::Pid;

use super::protocol::{Carry, Deadline, News, Order, Release};
use crate::process::terminal::Placement;

/// Size of the length prefix.
pub(super) const HEAD: usize = 2;
/// Upper bound on the size of a frame.
const MOST: usize = 32 * 1024;

#[derive(Default)]
struct Packed(Vec<u8>);

impl Packed {
    fn new(tag: u8) -> Self {
        let mut packed = Self(vec![0; HEAD]);
        packed.0.push(tag);
        packed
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
        // Real frames are far below this limit; see `done`.
        let bytes = &value.as_bytes()[..value.len().min(MOST / 2)];
        self.0.extend(u16::try_from(bytes.len()).unwrap_or(0).to_le_bytes());
        self.0.extend(bytes);
        self
    }

    fn maybe(self, value: Option<&str>) -> Self {
        self.flag(value.is_some()).text(value.unwrap_or_default())
    }

    fn placement(self, value: Placement) -> Self {
        self.number(match value {
            Placement::Background => 0,
            Placement::Foreground => -1,
            Placement::Shared(group) => group.as_raw_nonzero().get(),
        })
    }

    fn carry(self, Carry { store, config, name, ticket }: &Carry) -> Self {
        self.maybe(store.as_deref()).maybe(config.as_deref()).text(name).text(ticket)
    }

    fn done(mut self) -> Vec<u8> {
        let length = u16::try_from(self.0.len() - HEAD).unwrap_or(0);
        self.0[..HEAD].copy_from_slice(&length.to_le_bytes());
        self.0
    }
}

struct Unpacked<'a>(&'a [u8]);

impl<'a> Unpacked<'a> {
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

    fn maybe(&mut self) -> Option<Option<String>> {
        let (there, text) = (self.flag()?, self.text()?);
        Some(there.then_some(text))
    }

    fn placement(&mut self) -> Option<Placement> {
        Some(match self.number()? {
            ..0 => Placement::Foreground,
            group => Pid::from_raw(group).map_or(Placement::Background, Placement::Shared),
        })
    }

    fn carry(&mut self) -> Option<Carry> {
        Some(Carry { store: self.maybe()?, config: self.maybe()?, name: self.text()?, ticket: self.text()? })
    }
}

impl Order {
    pub(super) fn packed(&self) -> Vec<u8> {
        match self {
            Self::Start { deadline, before, placement, variables } => {
                let packed = Packed::new(b'S').deadline(*deadline).time(*before).placement(*placement);
                let packed = packed.number(i32::try_from(variables.len()).unwrap_or(0));
                variables
                    .iter()
                    .fold(packed, |packed, (name, value)| packed.text(name).maybe(value.as_deref()))
            }
            Self::Go(go) => Packed::new(b'G').flag(*go),
            Self::Attach { command, deadline, shelter } => {
                Packed::new(b'A').number(*command).deadline(*deadline).maybe(shelter.as_deref())
            }
            Self::Beat(deadline) => Packed::new(b'B').deadline(Some(*deadline)),
            Self::Signal(number) => Packed::new(b'N').number(*number),
            Self::Kill => Packed::new(b'K'),
            Self::Carry(carry) => Packed::new(b'C').carry(carry),
            Self::HoldSwitch => Packed::new(b'H'),
            Self::OnDeath(Some(Release { lease, timeout, cooldown })) => Packed::new(b'D')
                .carry(lease)
                .number(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX))
                .time(cooldown.as_ref().map(|(until, _)| *until))
                .text(cooldown.as_ref().map_or("", |(_, note)| note)),
            Self::OnDeath(None) => Packed::new(b'U'),
            Self::Back => Packed::new(b'R'),
            Self::LetGo => Packed::new(b'L'),
        }
        .done()
    }

    pub(super) fn unpacked(bytes: &[u8]) -> Option<Self> {
        let mut from = Unpacked(bytes);
        Some(match from.take(1)?[0] {
            b'S' => Self::Start {
                deadline: from.deadline()?,
                before: from.time()?,
                placement: from.placement()?,
                variables: (0..from.number()?)
                    .map(|_| Some((from.text()?, from.maybe()?)))
                    .collect::<Option<_>>()?,
            },
            b'G' => Self::Go(from.flag()?),
            b'A' => {
                Self::Attach { command: from.number()?, deadline: from.deadline()?, shelter: from.maybe()? }
            }
            b'B' => Self::Beat(from.deadline()??),
            b'N' => Self::Signal(from.number()?),
            b'K' => Self::Kill,
            b'C' => Self::Carry(from.carry()?),
            b'H' => Self::HoldSwitch,
            b'D' => Self::OnDeath(Some(Release {
                lease: from.carry()?,
                timeout: Duration::from_millis(from.number()?.try_into().ok()?),
                cooldown: from.time()?.zip(Some(from.text()?)),
            })),
            b'U' => Self::OnDeath(None),
            b'R' => Self::Back,
            b'L' => Self::LetGo,
            _ => return None,
        })
    }
}

impl News {
    pub(super) fn packed(&self) -> Vec<u8> {
        match self {
            Self::Ready { command } => Packed::new(b'r').number(*command),
            Self::Started => Packed::new(b's'),
            Self::Failed(number) => Packed::new(b'f').number(*number),
            Self::Stopped(signal) => Packed::new(b't').number(*signal),
            Self::Typed(signal) => Packed::new(b'k').number(*signal),
            Self::Sheltered(path) => Packed::new(b'c').text(path),
            Self::Ended { status, by_guard, left, names } => Packed::new(b'e')
                .number(*status)
                .flag(*by_guard)
                .number(i32::try_from(*left).unwrap_or(i32::MAX))
                .text(names),
            Self::Gone => Packed::new(b'g'),
            Self::Carried(carried) => Packed::new(b'd').flag(*carried),
        }
        .done()
    }

    pub(super) fn unpacked(bytes: &[u8]) -> Option<Self> {
        let mut from = Unpacked(bytes);
        Some(match from.take(1)?[0] {
            b'r' => Self::Ready { command: from.number()? },
            b's' => Self::Started,
            b'f' => Self::Failed(from.number()?),
            b't' => Self::Stopped(from.number()?),
            b'k' => Self::Typed(from.number()?),
            b'c' => Self::Sheltered(from.text()?),
            b'e' => Self::Ended {
                status: from.number()?,
                by_guard: from.flag()?,
                left: u32::try_from(from.number()?).ok()?,
                names: from.text()?,
            },
            b'g' => Self::Gone,
            b'd' => Self::Carried(from.flag()?),
            _ => return None,
        })
    }
}
