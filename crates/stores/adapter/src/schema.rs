//! The format of documents: JSON with a format version. Times are microseconds since 1970, on the store's clock
//! unless a field's name begins with `own_`.

pub(crate) mod ledger;
pub(crate) mod lock;

use std::time::Duration;

use leasehold_core::{BootTime, Code, StoreErrorKind};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::error::{Failure, Result};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    leasehold: u32,
    written: u64,
    body: T,
}

pub(crate) fn encode(body: &impl Serialize, now: BootTime) -> String {
    // The bodies have no map and no custom serializer, so this cannot fail.
    serde_json::to_string(&Envelope { leasehold: FORMAT, written: micros(now), body }).unwrap_or_default()
}

/// Returns the body, and when it was written. An empty text has the default body.
pub(crate) fn decode<T: DeserializeOwned + Default>(text: &str) -> Result<(T, BootTime)> {
    if text.is_empty() {
        return Ok(Default::default());
    }
    if let Ok(Envelope { leasehold: FORMAT, written, body }) = serde_json::from_str(text) {
        return Ok((body, time(written)));
    }
    match serde_json::from_str::<Envelope<IgnoredAny>>(text) {
        Ok(envelope) if envelope.leasehold > FORMAT => Err(Failure::new(
            StoreErrorKind::Protocol,
            "the stored data is in a format that this version cannot read",
        )
        .code(Code::NEWER_SCHEMA)
        .help("a newer Leasehold uses this store: update this program too")),
        _ => Err(damaged()),
    }
}

pub(crate) fn damaged() -> Failure {
    Failure::foreign("the stored data is damaged, or is another program's")
}

/// Converts the store's time to the type that [`Queue`](leasehold_core::Queue) computes with.
pub(crate) fn time(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

pub(crate) fn micros(time: BootTime) -> u64 {
    time.as_nanos() / 1000
}

fn span(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use leasehold_core::Op;

    use super::lock::Lock;
    use super::*;

    /// A lock in format 1.
    const LOCK: &str = concat!(
        r#"{"leasehold":1,"written":9,"body":{"version":7,"token":41,"claims":[{"id":"000000000000000000000000000000ab","#,
        r#""owner":["web-1","app",77,"report","x"],"note":"Größe","mode":[1,1],"wanted":null,"reshape":0,"policy":"any","#,
        r#""ttl":30,"delay":[0,5],"place":1,"since":2,"renewed":3,"until":33,"#,
        r#""grant":{"token":41,"first":41,"tokens":1,"since":2,"renewals":1,"tenure":1}}],"#,
        r#""cooldown":{"until":50,"by":["h","u",1,"p","t"],"note":""},"spent":[["000000000000000000000000000000cd",60]]}}"#
    );

    #[test]
    fn format_1_is_read_and_written_unchanged() {
        let (lock, written) = decode::<Lock>(LOCK).unwrap();
        let (queue, counter) = lock.to_queue().unwrap();
        assert_eq!((queue.members[0].owner.pid, queue.members[0].until, counter.last), (77, time(33), 41));
        assert_eq!(encode(&Lock::of(&queue, counter), written), LOCK);
    }

    #[test]
    fn other_data_is_never_taken_for_a_free_lock() {
        let code = |text: &str| {
            let failure = decode::<Lock>(text).and_then(|(lock, _)| lock.to_queue()).unwrap_err();
            failure.into_error(Op::Claim, None, "").code()
        };
        assert_eq!(code(r#"{"leasehold":2,"written":0,"body":7}"#), Code::NEWER_SCHEMA);
        for text in ["{}", "x", &LOCK[..90], &LOCK.replace("[1,1]", "[2,1]"), &LOCK.replace("ab\"", "zz\"")] {
            assert_eq!(code(text), Code::FOREIGN, "{text}");
        }
    }
}
