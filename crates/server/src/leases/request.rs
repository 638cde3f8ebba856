//! Validates what a client asks for in an acquire.

use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::detached::{ClaimId, unsupported};
use leasehold::bindings::for_job;
use leasehold::config::{DEFAULT_TTL, parse_duration};
use leasehold::markers::PeriodSlot;
use leasehold::{BootTime, Code, ConfigError, Error, Lock, LockName, Note, Owner, Queueing};
use ring::digest::{Context, SHA256};
use schemars::JsonSchema;
use serde::Deserialize;
use uuid::{Uuid, Variant, Version};

use super::Leases;
use super::job::OnceJob;
use crate::access::Caller;
use crate::problem::{Problem, Result};

const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

/// The options of an acquire. All are optional.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AcquireOptions {
    /// How long the lease lasts without a renewal. The default is `30s`.
    #[schemars(example = &"30s")]
    pub(crate) ttl: Option<String>,
    /// How long to wait for the lock, up to `24h`. The default is not to wait.
    #[schemars(example = &"5s")]
    pub(crate) wait: Option<String>,
    /// Text that other clients see.
    pub(crate) note: Option<String>,
    /// The host name that other clients see. The default is the client's address.
    pub(crate) holder: Option<String>,
    /// Whether to share the lock with other readers.
    pub(crate) shared: Option<bool>,
    /// The number of holders that the lock admits. All clients must give the same number.
    #[schemars(range(min = 1))]
    pub(crate) slots: Option<u32>,
    /// Whether waiters are served strictly in order. Across servers, this holds for the first 64 of each.
    pub(crate) fair: Option<bool>,
    /// A period such as `daily`, in which the job must succeed only once.
    pub(crate) once: Option<String>,
    /// A key for which the job must succeed only once.
    pub(crate) once_key: Option<String>,
    /// The time zone of the period.
    pub(crate) tz: Option<String>,
}

/// A valid acquire.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) name: LockName,
    pub(super) lock: Lock,
    pub(super) owner: Arc<Owner>,
    pub(crate) ttl: Duration,
    pub(crate) wait: Duration,
    pub(crate) received: BootTime,
    pub(super) once: Option<(OnceJob, PeriodSlot)>,
    /// The claim's id, if a retry must find it.
    pub(super) id: Option<ClaimId>,
    /// The mode, as part of that id.
    mode: (bool, u32),
}

impl Leases {
    pub(crate) fn request(
        &self,
        name: LockName,
        options: AcquireOptions,
        mut owner: Owner,
    ) -> Result<Request> {
        let AcquireOptions { ttl, wait, note, holder, shared, slots, fair, once, once_key, tz } = options;
        let (client, shared) = (&self.client, shared.unwrap_or_default());
        let mut ttl = ttl.map_or(Ok(DEFAULT_TTL), |text| duration("ttl", &text))?;
        if self.has_sessions() {
            // Each value costs a session.
            ttl = Duration::from_secs(ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0)));
        }
        self.check_ttl(ttl)?;
        let wait = wait.map_or(Ok(Duration::ZERO), |text| duration("wait", &text))?;
        if wait > MAX_WAIT {
            return Err(ConfigError::new("wait: the longest is 24h").code(Code::VALUE).into());
        }
        let once = OnceJob::new(once, once_key, tz, client.clock().wall_micros())?;
        let lock = match (shared, slots) {
            (true, Some(_)) => return Err(Problem::invalid("shared and slots cannot be combined")),
            (true, _) | (_, Some(_)) if once.is_some() => {
                return Err(Problem::invalid("once needs an exclusive lock, without shared or slots"));
            }
            (true, None) => client.rwlock(&name).read(),
            (false, Some(slots)) => client.semaphore(&name, slots),
            (false, None) => client.lock(&name),
        };
        let lock = lock.ttl(ttl).note(parse_note(note.as_deref())?.text().unwrap_or_default());
        let is_fair = fair.unwrap_or_default();
        if is_fair && client.capabilities().queueing == Queueing::Never {
            return Err(Error::from(unsupported(client, "fair")).into());
        }
        let lock = if is_fair { lock.fair() } else { lock };
        let lock = if once.is_some() { for_job(lock, false) } else { lock };
        if let Some(holder) = holder {
            owner.host = parse_label("holder", &holder)?;
        }
        let (owner, received, mode) = (Arc::new(owner), client.clock().now(), (shared, slots.unwrap_or(0)));
        Ok(Request { name, lock, owner, ttl, wait, received, once, id: None, mode })
    }

    /// Derives the claim's id from an `Idempotency-Key`, so that every server arrives at the same one.
    pub(crate) fn set_key(&self, request: &mut Request, key: &[u8], caller: &Caller) -> Result<()> {
        let key = Uuid::try_parse_ascii(
            key.strip_prefix(b"\"").and_then(|key| key.strip_suffix(b"\"")).unwrap_or(key),
        );
        let key = key.ok().filter(|key| {
            (key.get_version(), key.get_variant()) == (Some(Version::Random), Variant::RFC4122)
        });
        let key = key.ok_or_else(|| {
            Problem::invalid("Idempotency-Key must be a random (version 4) UUID")
                .hint("make a new one for each acquire")
        })?;
        if !self.shares_claims() {
            return Err(Error::from(
                unsupported(&self.client, "Idempotency-Key").help("leave the header out"),
            )
            .into());
        }
        // With another mode or TTL, the same id would convert or misreport the lease.
        let terms =
            format!("{}\n{}\n{:?}\n{:?}\n", self.client.namespace(), request.name, request.mode, request.ttl);
        let mut hash = Context::new(&SHA256);
        [key.as_bytes(), terms.as_bytes(), caller.identity()].into_iter().for_each(|part| hash.update(part));
        request.id = hash.finish().as_ref().first_chunk().copied().map(ClaimId::from_bytes);
        Ok(())
    }
}

pub(crate) fn duration(field: &str, text: &str) -> Result<Duration> {
    parse_duration(text).map_err(|error| Problem::from(error).in_field(field))
}

pub(crate) fn parse_note(text: Option<&str>) -> Result<Note> {
    Note::parse(text.unwrap_or_default())
        .map_err(|error| ConfigError::new(format!("note: {error}")).code(Code::VALUE).into())
}

/// Checks a name that other clients will see as part of an owner's id.
pub(crate) fn parse_label(field: &str, text: &str) -> Result<String> {
    let text = text.trim();
    if text.is_empty() || text.len() > 64 || text.contains(|c: char| c.is_control() || c == '/') {
        let message = format!("{field}: expected 1 to 64 bytes, without / or control characters");
        return Err(ConfigError::new(message).code(Code::VALUE).into());
    }
    Ok(text.to_owned())
}
