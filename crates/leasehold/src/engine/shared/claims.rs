//! Creates a client's claims and leases, on any thread, and remembers what the store's responses mean for later claims.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, ClaimId, Clock, Grant, Note, Owner, Result, ServerTime, Token};

use crate::engine::options::{AcquireOptions, Limits};
use crate::engine::state::terms::Terms;

/// How long a claim may be in flight, by the store's clock, before the store rejects it.
const MAX_CLAIM_IN_FLIGHT: Duration = Duration::from_secs(5);
/// How many different sets of terms are kept for sharing. Programs use few.
const SHARED_TERMS: usize = 8;

#[derive(Debug)]
pub(crate) struct ClaimFactory {
    owner: Arc<Owner>,
    clock: Clock,
    /// The highest token seen, or 0. Sent with claims, so that tokens keep increasing after the store loses its data.
    highest_token: AtomicU64,
    /// The store's time in its last response, and when that response arrived.
    server_time: Mutex<Option<(ServerTime, BootTime)>>,
    /// The terms of recent leases, newest first.
    recent_terms: Mutex<VecDeque<Arc<Terms>>>,
}

impl ClaimFactory {
    pub(crate) fn new(owner: Arc<Owner>, clock: Clock) -> Self {
        Self {
            owner,
            clock,
            highest_token: AtomicU64::new(0),
            server_time: Mutex::default(),
            recent_terms: Mutex::default(),
        }
    }

    /// Creates a claim. Its id is new, unless the options have one.
    pub(crate) fn new_claim(&self, options: &AcquireOptions) -> Result<Claim> {
        let detached = options.detached.as_deref();
        Ok(Claim {
            name: options.name.clone(),
            id: detached.and_then(|detached| detached.id).map_or_else(ClaimId::random, |(id, _)| Ok(id))?,
            owner: detached.map_or(&self.owner, |detached| &detached.owner).clone(),
            lock_mode: options.mode,
            mode_sequence: 0,
            queue_policy: options.policy,
            ttl: options.ttl,
            note: options.note.clone(),
            anchored: options.anchored,
            lock_delay: options.lock_delay,
            succeeds: options.predecessor,
            tokens: 1,
            seen: self.highest_token(),
            proposed: None,
            not_after: None,
        })
    }

    /// Returns the terms of a lease, shared with recent leases that have the same ones.
    pub(crate) fn terms(&self, claim: &Claim, limits: Limits, note: &Note) -> Arc<Terms> {
        let mut recent = self.recent_terms.lock().ignore_poison();
        if let Some(terms) = recent.iter().find(|terms| terms.describe(claim, limits, note)) {
            return terms.clone();
        }
        let terms = Arc::new(Terms::new(claim, limits, note, &self.clock));
        recent.truncate(SHARED_TERMS - 1);
        recent.push_front(terms.clone());
        terms
    }

    pub(crate) fn highest_token(&self) -> Option<Token> {
        Token::new(self.highest_token.load(Ordering::SeqCst))
    }

    pub(crate) fn record_token(&self, token: Token) {
        self.highest_token.fetch_max(token.get(), Ordering::SeqCst);
    }

    /// Records the last token of a grant's range.
    pub(crate) fn record_grant(&self, Grant { token, tokens, ttl: _ }: Grant) {
        self.record_token(token.after(tokens.saturating_sub(1)).unwrap_or(token));
    }

    /// Records the store's time. `None` clears it, after an error that may mean that the store's clock stepped.
    pub(crate) fn record_server_time(&self, server_time: Option<ServerTime>) {
        let received = server_time.map(|server_time| (server_time, self.clock.now()));
        *self.server_time.lock().ignore_poison() = received;
    }

    /// Returns the deadline, by the store's clock, for executing a claim that is sent now.
    pub(crate) fn not_after(&self) -> Option<ServerTime> {
        let (server_time, then) = (*self.server_time.lock().ignore_poison())?;
        Some(server_time.after(self.clock.now().since(then)).after(MAX_CLAIM_IN_FLIGHT))
    }
}
