//! Faults of hosts, the network and the server, and the guarantees that survive each.

use std::rc::Rc;
use std::time::Duration;

use crate::host::Switch;
use crate::network::{Road, Way};
use crate::redis::Server;

/// The value that a third-party client writes to a lock key.
pub(crate) const STRANGER: &str = "somebody else";

macro_rules! misfortunes {
    ($($(#[doc = $what:literal])+ $name:ident,)+) => {
        /// An injected fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Misfortune {
            $($(#[doc = $what])+ $name,)+
        }

        impl Misfortune {
            /// All faults.
            pub const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

misfortunes! {
    /// A host is partitioned from the server in both directions.
    CutOff,
    /// Traffic from a host to the server is blocked.
    Mute,
    /// Traffic from the server to a host is blocked. Requests are still executed.
    Deaf,
    /// Responses are delayed, and then the host's requests are blocked.
    LateThenMute,
    /// All connections of a host are reset.
    Reset,
    /// A host's existing connections drop all traffic, but new ones work.
    Silent,
    /// A request is lost, with its connection.
    RequestLost,
    /// A request is executed, but its reply is lost with the connection.
    ReplyLost,
    /// Each message is delayed by up to an additional fifth of the TTL.
    Slow,
    /// A host is frozen, and responses are delayed when it resumes.
    HostFrozen,
    /// A host is killed and replaced.
    HostKilled,
    /// The server is frozen.
    ServerFrozen,
    /// The server restarts with its data.
    ServerRestarted,
    /// The server's script cache is flushed.
    ScriptsForgotten,
    /// The server is out of memory.
    ServerFull,
    /// A third-party client takes a lock for a while.
    TakenByStranger,
    /// The server's clock steps back.
    ClockBack,
    /// The server's clock steps forward, so leases expire early.
    ClockForward,
    /// The server restarts without its data, and one host is then partitioned for a TTL.
    ServerForgot,
    /// All keys are deleted.
    Flushed,
    /// A lock's key is evicted.
    Evicted,
}

impl Misfortune {
    /// Returns whether mutual exclusion survives this fault. If not, tokens still increase and holders are
    /// notified.
    #[must_use]
    pub fn keeps_exclusion(self) -> bool {
        !matches!(self, Self::ClockForward | Self::ServerForgot | Self::Flushed | Self::Evicted)
    }

    /// Returns whether this fault may cause a lease to be lost. Otherwise renewals must succeed.
    #[must_use]
    pub fn may_cost_leases(self) -> bool {
        use Misfortune::*;
        !matches!(
            self,
            Reset
                | Silent
                | RequestLost
                | ReplyLost
                | ScriptsForgotten
                | ServerFull
                | TakenByStranger
                | ClockBack
        )
    }

    /// Returns whether this fault is instantaneous.
    #[must_use]
    pub fn is_a_moment(self) -> bool {
        use Misfortune::*;
        match self {
            Reset | Silent | RequestLost | ReplyLost | ScriptsForgotten | TakenByStranger | ClockBack
            | ClockForward | Flushed | Evicted => true,
            CutOff | Mute | Deaf | LateThenMute | Slow | HostFrozen | HostKilled | ServerFrozen
            | ServerRestarted | ServerFull | ServerForgot => false,
        }
    }

    /// Returns the maximum duration, if a longer one would amount to a different fault.
    #[must_use]
    pub fn at_most(self, ttl: Duration) -> Option<Duration> {
        // The client does not wait for a later response.
        (self == Self::LateThenMute).then(|| ttl / 6)
    }

    /// Returns the fault that follows immediately, and its duration, for pairs that only do harm together.
    #[must_use]
    pub fn next(self, ttl: Duration) -> Option<(Self, Duration)> {
        match self {
            Self::LateThenMute => Some((Self::Mute, ttl + ttl / 4)),
            Self::HostFrozen => Some((Self::Deaf, ttl / 8)),
            Self::ServerForgot => Some((Self::CutOff, ttl)),
            _ => None,
        }
    }

    /// Injects the fault.
    pub fn strike(self, at: &Scene<'_>) {
        let Scene { server, road, host, name, ttl } = at;
        let key = format!("lock:{name}");
        match self {
            Self::CutOff => {
                road.change(|weather| (weather.blocked_there, weather.blocked_back) = (true, true))
            }
            Self::Mute => road.change(|weather| weather.blocked_there = true),
            Self::Deaf | Self::LateThenMute => road.change(|weather| weather.blocked_back = true),
            Self::Reset => road.cut(),
            Self::Silent => road.silence(),
            Self::RequestLost => road.eat(Way::There),
            Self::ReplyLost => road.eat(Way::Back),
            Self::Slow => road.change(|weather| weather.jitter += *ttl / 5),
            Self::HostFrozen => host.freeze(true),
            Self::HostKilled => {
                host.kill();
                road.cut();
            }
            Self::ServerFrozen => server.freeze(true),
            Self::ServerRestarted | Self::ServerForgot => server.stop(),
            Self::ScriptsForgotten => server.forget_scripts(),
            Self::ServerFull => server.fill(true),
            Self::TakenByStranger => server.take(&key, STRANGER, *ttl / 2),
            Self::ClockBack => server.clock().step_wall(-micros(*ttl)),
            Self::ClockForward => server.clock().step_wall(micros(*ttl)),
            Self::Flushed => server.flush(),
            Self::Evicted => drop(server.evict(&key)),
        }
    }

    /// Ends the fault.
    pub fn end(self, at: &Scene<'_>) {
        let Scene { server, road, host, ttl, .. } = at;
        match self {
            Self::CutOff | Self::Mute | Self::Deaf | Self::LateThenMute => {
                road.change(|weather| (weather.blocked_there, weather.blocked_back) = (false, false));
            }
            Self::Slow => road.change(|weather| weather.jitter -= *ttl / 5),
            Self::HostFrozen => host.freeze(false),
            Self::ServerFrozen => server.freeze(false),
            Self::ServerRestarted => server.start(false),
            Self::ServerForgot => server.start(true),
            Self::ServerFull => server.fill(false),
            // The scenario replaces a killed host, and instantaneous faults need no cleanup.
            _ => {}
        }
    }
}

/// The targets of a fault.
#[derive(Debug)]
pub struct Scene<'a> {
    /// The server.
    pub server: &'a Rc<Server>,
    /// The network link between one host and the server.
    pub road: &'a Road,
    /// The host on that link.
    pub host: &'a Switch,
    /// One of the locks.
    pub name: &'a str,
    /// The lease TTL.
    pub ttl: Duration,
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
