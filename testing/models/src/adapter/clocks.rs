//! Wall clocks that end a lease with a margin. The adapter's own [`estimate`] and [`LeaseTimes`] interpret them.
//!
//! Each client has a clock, and an API server with another. One source of time is wrong by an hour, in either direction. In
//! addition, every reader's clocks are ahead of every writer's by the whole margin.

use std::time::Duration;

use leasehold_adapter::clocks::{LeaseTimes, estimate};
use leasehold_core::ServerTime;

use super::{Mutant, TTL};

/// These are seconds.
const TICK: u16 = 10;
const MARGIN: u16 = 10;
const ERROR: u16 = 3600;
const START: u16 = 2 * ERROR;

/// The clocks of one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Clocks {
    /// The wrong source. It is the first client's, because the clients are alike.
    wrong: Source,
    is_ahead: bool,
    /// Whether holders write only their own time, as client-go does.
    is_foreign: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Source {
    Client,
    /// An API server's clock, which gives both the date and the stamp.
    Server,
    /// Only the date, as from a proxy.
    Date,
    /// Only the stamp, as from a server that does not update it.
    Stamp,
}

/// The times that a holder writes at a grant or renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Renewed {
    time: u16,
    own: Option<u16>,
}

impl Clocks {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let sources = [Source::Client, Source::Server, Source::Date, Source::Stamp].into_iter();
        let errors = sources.flat_map(|wrong| [false, true].map(|is_ahead| (wrong, is_ahead)));
        errors.flat_map(|(wrong, is_ahead)| {
            [false, true].map(|is_foreign| Self { wrong, is_ahead, is_foreign })
        })
    }

    /// Returns the stamp of a client's write.
    pub(super) fn stamp(self, client: usize, now: u8) -> u16 {
        self.read(Source::Stamp, client, seconds(now))
    }

    pub(super) fn renewed(self, client: usize, now: u8) -> Renewed {
        let own = self.read(Source::Client, client, seconds(now));
        if self.is_foreign {
            return Renewed { time: own, own: None };
        }
        let time = self.estimate(client, seconds(now)).as_micros() / 1_000_000;
        Renewed { time: u16::try_from(time).unwrap_or(u16::MAX), own: Some(own) }
    }

    /// Applies the adapter's rule for one reader.
    pub(super) fn is_long_over(
        self,
        client: usize,
        now: u8,
        stamp: u16,
        renewed: Renewed,
        mutant: Option<Mutant>,
    ) -> bool {
        // In the worst case, a write is at the start of its tick and a read at the end.
        let now = seconds(now) + TICK - 1 + MARGIN;
        let mut times = LeaseTimes {
            stamp: wall(stamp),
            renewed: wall(renewed.time),
            own_renewed: renewed.own.map(wall),
            now: self.estimate(client, now),
            own_now: wall(self.read(Source::Client, client, now)),
        };
        let mut margin = MARGIN;
        match mutant {
            Some(Mutant::NoMargin) => margin = 0,
            Some(Mutant::StampIgnored) => times.stamp = times.renewed,
            Some(Mutant::RenewTimeIgnored) => times.renewed = times.stamp,
            Some(Mutant::HolderClockIgnored) => times.own_renewed = None,
            Some(Mutant::DateIgnored) => times.now = times.own_now,
            Some(Mutant::OwnClockIgnored) => times.own_now = times.now,
            _ => {}
        }
        times.is_long_over(duration(u16::from(TTL) * TICK), duration(margin))
    }

    fn estimate(self, client: usize, now: u16) -> ServerTime {
        let date = wall(self.read(Source::Date, client, now));
        estimate(Some(date), wall(self.read(Source::Client, client, now)), Duration::ZERO)
    }

    /// Returns what one of a client's sources shows at a true time.
    fn read(self, source: Source, client: usize, now: u16) -> u16 {
        let is_affected = self.wrong == source || self.wrong == Source::Server && source != Source::Client;
        match (client == 0 && is_affected, self.is_ahead) {
            (false, _) => now,
            (true, true) => now + ERROR,
            (true, false) => now - ERROR,
        }
    }
}

fn seconds(tick: u8) -> u16 {
    START + u16::from(tick) * TICK
}

fn duration(seconds: u16) -> Duration {
    Duration::from_secs(seconds.into())
}

fn wall(seconds: u16) -> ServerTime {
    ServerTime::from_micros(u64::from(seconds) * 1_000_000)
}
