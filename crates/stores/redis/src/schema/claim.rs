//! Encodes claims as script arguments and parses the responses.

use std::fmt::{self, Write as _};
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, ClaimStatus, Cooldown, Cursor, Grant, LockDelay, LockMode, Note, QueuePolicy, Rejection,
    Result, ServerTime, State, Token, WAITER_TTL, Watch,
};
use redis::{Cmd, RedisWrite as _, Value};

use crate::error::{self, Failure};
use crate::schema::keys::{Hex, Keys, write_hex};
use crate::schema::owner::{self, EncodedOwner};
use crate::schema::reply::Reply;

/// The maximum lock delay or `at_least` duration stored in a queue entry.
pub(crate) const MAX_LOCK_DELAY: Duration = Duration::from_secs(40 * 24 * 3600);

/// The status of a claim, as reported by the server.
#[derive(Debug)]
pub(crate) struct ClaimReply {
    pub(crate) state: State,
    pub(crate) at: ServerTime,
    /// Whether the claim holds the lock and has a pending upgrade.
    pub(crate) upgrade_pending: bool,
    /// The maximum time to wait before polling again.
    pub(crate) retry: Option<Duration>,
    /// The start of a third-party holder's value, if the claim is the first waiter behind it.
    pub(crate) foreign: Option<String>,
}

impl ClaimReply {
    /// Creates the status of a claim that is known to be granted as of server time `at`.
    pub(crate) fn granted(grant: Grant, at: ServerTime) -> Self {
        Self { state: State::Granted(grant), at, upgrade_pending: false, retry: None, foreign: None }
    }

    /// Creates the status of a fast-path grant, which has the requested TTL and the server time as its token.
    fn fast_grant(claim: &Claim, token: Token) -> Self {
        Self::granted(Grant { token, tokens: 1, ttl: claim.ttl }, ServerTime::from_micros(token.get()))
    }

    pub(crate) fn parse(claim: &Claim, keys: &Keys, value: Value) -> error::Result<Result<Self, Rejection>> {
        if let Value::BulkString(first) = &value {
            let first = std::str::from_utf8(first).ok().and_then(|first| first.parse().ok());
            let token =
                first.and_then(Token::new).ok_or_else(|| Failure::malformed("a token is out of range"))?;
            return Ok(Ok(Self::fast_grant(claim, token)));
        }
        let mut reply = Reply::new(value)?;
        let tag = reply.text()?;
        let at = ServerTime::from_micros(reply.unsigned()?);
        let with_state = |state| Self { state, at, upgrade_pending: false, retry: None, foreign: None };
        let token = |number| Token::new(number).ok_or_else(|| Failure::malformed("a token is out of range"));
        Ok(Ok(match tag.as_str() {
            "g" => {
                let first = reply.unsigned()?;
                let run = reply.unsigned()?;
                let left = reply.number()?;
                let ttl = Duration::from_micros(u64::try_from(left).unwrap_or(0));
                let tokens = u32::try_from(run).unwrap_or(1);
                with_state(State::Granted(Grant { token: token(first)?, tokens, ttl }))
            }
            "w" | "W" => {
                let ahead = u32::try_from(reply.unsigned()?).ok();
                let retry = u64::try_from(reply.number()?).ok().map(Duration::from_micros);
                let state = State::Waiting { ahead, retry_after: retry };
                let is_first = reply.number().is_ok_and(|first| first == 1);
                let foreign = is_first.then(|| reply.text().unwrap_or_default());
                Self { state, at, upgrade_pending: tag == "W", retry, foreign }
            }
            "s" | "S" => {
                let left = reply.unsigned()?;
                let cooldown = parse_cooldown(left, &reply.text()?, &reply.text()?);
                // A holder with a pending upgrade waits no longer than its lease lasts.
                let expiry = reply.number().ok().and_then(|micros| u64::try_from(micros).ok());
                let expiry = expiry.map_or(WAITER_TTL, Duration::from_micros);
                let retry = Some(cooldown.left.min(expiry));
                Self { state: State::Closed(cooldown), at, upgrade_pending: tag == "S", retry, foreign: None }
            }
            "x" => with_state(State::Spent),
            "r" => with_state(State::Refused { counter: token(reply.unsigned()?)? }),
            "T" => return Err(Failure::foreign(keys.plain(), &reply.text()?)),
            "L" => return Ok(Err(Rejection::Late)),
            "N" => return Ok(Err(Rejection::NoTokenLeft)),
            "U" => return Ok(Err(Rejection::Outdated)),
            "C" | "K" | "O" => {
                let share = owner::lock_mode(reply.unsigned()?, reply.unsigned()?).unwrap_or(claim.lock_mode);
                return Ok(Err(match tag.as_str() {
                    "K" => Rejection::OtherKind { held: share },
                    "O" => Rejection::OtherShare { stands: share },
                    _ => Rejection::CannotGrow { held: share },
                }));
            }
            _ => return Err(Failure::malformed("unknown claim state")),
        }))
    }

    pub(crate) fn into_status(self, claim: &Claim, sequence: u64) -> ClaimStatus {
        let turn = || join_cursor(&Watch::Turn(claim.id).cursor(), sequence);
        let cursor = match &self.state {
            State::Granted(_) => Watch::Hold(claim.id).cursor(),
            State::Waiting { .. } | State::Closed(_) if self.upgrade_pending => turn(),
            State::Waiting { .. } | State::Closed(_) if claim.queue_policy != QueuePolicy::Now => turn(),
            // The lock was not inspected, so any state may count as a change.
            _ => Cursor::default(),
        };
        ClaimStatus { state: self.state, cursor, server_time: Some(self.at) }
    }
}

/// Appends a claim's sequence number to a cursor.
pub(crate) fn join_cursor(cursor: &Cursor, sequence: u64) -> Cursor {
    Cursor::new([cursor.as_bytes(), &sequence.to_be_bytes()].concat())
}

/// Splits a cursor built by [`join_cursor`] into the original cursor and the sequence number.
pub(crate) fn split_cursor(cursor: &Cursor) -> (Cursor, Option<u64>) {
    match cursor.as_bytes().split_last_chunk::<8>() {
        Some((watch, sequence)) if watch.len() == 17 => {
            (Cursor::new(watch), Some(u64::from_be_bytes(*sequence)))
        }
        _ => (cursor.clone(), None),
    }
}

/// Returns whether the claim's lease fits in the plain key alone: it is exclusive, with no lock delay or
/// `at_least`.
pub(crate) fn is_plain(claim: &Claim) -> bool {
    claim.lock_mode == LockMode::EXCLUSIVE && claim.lock_delay == LockDelay::NONE
}

pub(crate) fn millis(duration: Duration) -> String {
    duration.as_millis().to_string()
}

/// Converts to the 32-bit milliseconds of a queue entry, saturating at about 49 days.
fn short_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// Appends the arguments of the claim script that the fast path needs, which are empty if it does not apply. A fresh claim
/// gets no tombstone from it.
pub(crate) fn append_fast_path(claim: &Claim, is_fresh: bool, call: &mut Cmd) {
    if !is_fast_path(claim) {
        call.arg(&[""; 4]);
        return;
    }
    append_lease(claim, Some(claim.id), call);
    if is_fresh {
        call.arg("");
    } else {
        call.arg(tombstone_millis(claim));
    }
    append_time_range(claim.seen, claim.not_after, call);
}

/// Returns the TTL of the tombstone that a grant writes.
pub(crate) fn tombstone_millis(claim: &Claim) -> u64 {
    2 * u64::from(short_millis(claim.ttl)) + 9999
}

/// Appends the last arguments of the claim script: the full claim, a flag if its waiter has just been woken, and the
/// witness that it has seen.
pub(crate) fn append_claim(
    claim: &Claim,
    channel: &str,
    is_woken: bool,
    witness: Option<&str>,
    call: &mut Cmd,
) {
    call.write_arg_fmt(EncodedClaim { claim, channel });
    if is_woken || witness.is_some() {
        call.arg(if is_woken { "woken" } else { "" }).arg(witness);
    }
}

/// Returns whether the claim qualifies for the fast path, which grants a free lock as a plain lease with the
/// server time as its only token and skips the queue state machine.
pub(crate) fn is_fast_path(claim: &Claim) -> bool {
    is_plain(claim) && claim.succeeds.is_none() && claim.proposed.is_none() && claim.tokens <= 1
}

/// Returns whether the claim asks for a plain lease with a token that a quorum proposes.
pub(crate) fn is_plain_proposal(claim: &Claim) -> bool {
    is_plain(claim) && claim.succeeds.is_none() && claim.proposed.is_some()
}

/// Appends a fast-path lease: its value template (prefixed with `id`, if given) and its TTL.
pub(crate) fn append_lease(claim: &Claim, id: Option<ClaimId>, call: &mut Cmd) {
    call.write_arg_fmt(format_args!("{}{}", OrEmpty(id.map(Hex)), FastLease { claim, token: None }));
    call.arg(key_ttl(claim));
}

/// Returns the TTL of a plain lease's key in milliseconds. Redis keeps a key through its last millisecond.
pub(crate) fn key_ttl(claim: &Claim) -> u32 {
    short_millis(claim.ttl).saturating_sub(1)
}

/// Formats the value of a lease from the fast path, after its id. Its token is also its grant time.
pub(crate) struct FastLease<'a> {
    pub(crate) claim: &'a Claim,
    /// Without a token, the result is a template for Lua's `string.format`.
    pub(crate) token: Option<Token>,
}

impl fmt::Display for FastLease<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Claim { owner, mode_sequence, ttl, note, .. } = self.claim;
        let ttl = short_millis(*ttl);
        let owner = EncodedOwner(owner);
        let note = note.text().unwrap_or("");
        match self.token.map(Token::get) {
            Some(token) => write!(f, "|1|{token}|1|{ttl}|{token}|{mode_sequence}|{owner}|{token}|1|{note}"),
            None => {
                write!(f, "|1|%s|1|{ttl}|%s|{mode_sequence}|{}|%s|1|{}", LuaEscaped(owner), LuaEscaped(note))
            }
        }
    }
}

/// Returns whether [`append_lease`] writes the same arguments for both claims, apart from the id.
pub(crate) fn is_same_lease(one: &Claim, other: &Claim) -> bool {
    (&one.owner, one.mode_sequence, one.ttl, &one.note)
        == (&other.owner, other.mode_sequence, other.ttl, &other.note)
}

/// Appends the range of server times within which a fast-path grant is allowed.
pub(crate) fn append_time_range(seen: Option<Token>, not_after: Option<ServerTime>, call: &mut Cmd) {
    let after = seen.map_or(0, Token::get);
    let until = not_after.map_or(MAX_TIMESTAMP, |last| last.as_micros().min(MAX_TIMESTAMP));
    call.write_arg_fmt(format_args!("{after:016}{until:016}"));
}

/// The largest timestamp that fits in 16 digits.
const MAX_TIMESTAMP: u64 = 9_999_999_999_999_999;

/// Escapes text for Lua's `string.format` by doubling each `%`.
pub(crate) struct LuaEscaped<T>(pub(crate) T);

impl<T: fmt::Display> fmt::Display for LuaEscaped<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Escaper<'a, 'b>(&'a mut fmt::Formatter<'b>);
        impl fmt::Write for Escaper<'_, '_> {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                if !text.as_bytes().contains(&b'%') {
                    return self.0.write_str(text);
                }
                let mut parts = text.split('%');
                self.0.write_str(parts.next().unwrap_or_default())?;
                parts.try_for_each(|part| write!(self.0, "%%{part}"))
            }
        }
        write!(Escaper(f), "{}", self.0)
    }
}

/// Formats a claim for the scripts, together with the client's notification channel.
pub(crate) struct EncodedClaim<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) channel: &'a str,
}

impl fmt::Display for EncodedClaim<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { claim, channel } = self;
        // Destructured in full, so that a new field cannot be left out by accident.
        let Claim {
            name: _,
            id,
            owner,
            lock_mode,
            mode_sequence,
            queue_policy,
            ttl,
            note,
            // Redis cannot detect process liveness.
            anchored: _,
            lock_delay: LockDelay { delay, at_least },
            succeeds,
            tokens,
            seen,
            proposed,
            not_after,
        } = claim;
        let queue_policy = match queue_policy {
            QueuePolicy::Now => 'N',
            QueuePolicy::Any => 'A',
            QueuePolicy::Fifo => 'F',
        };
        let ttl = short_millis(*ttl);
        let delay = short_millis((*delay).min(MAX_LOCK_DELAY));
        let least = short_millis((*at_least).min(MAX_LOCK_DELAY));
        // The claim starts with its queue entry, to which the script only has to append the time. Its fourth number
        // is unused, and always zero.
        write!(f, "{}{queue_policy}", Hex(*id))?;
        for number in [lock_mode.take(), lock_mode.of(), 0, 0, ttl, delay, least, *mode_sequence] {
            write_hex(&number.to_be_bytes(), f)?;
        }
        write!(f, "|{}|{}|{}|", tokens.max(&1), OrEmpty(*seen), OrEmpty(*proposed))?;
        write!(f, "{}|{}", OrEmpty(not_after.map(ServerTime::as_micros)), OrEmpty(succeeds.map(Hex)))?;
        // The note can contain any character, so it comes last.
        write!(f, "|{channel}|{}|{}", EncodedOwner(owner), note.text().unwrap_or(""))
    }
}

/// Formats `None` as an empty string.
pub(crate) struct OrEmpty<T>(pub(crate) Option<T>);

impl<T: fmt::Display> fmt::Display for OrEmpty<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_ref().map_or(Ok(()), |tag| tag.fmt(f))
    }
}

/// Builds a cooldown from the fields of a response.
fn parse_cooldown(left: u64, owner: &str, note: &str) -> Cooldown {
    let note = Note::parse(note).unwrap_or_default();
    Cooldown { left: Duration::from_micros(left), by: owner::parse_owner(owner), note }
}
