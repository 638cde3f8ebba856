//! `leasehold_core`, names from T to Z.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BootTime, Called, ClaimId, Code, ConfigError, Cursor, Error, Listening, Note, Standing, TOMBSTONE_LIFE,
    Tenure, Timetable, Together, Token, Told, Tombstones, Turn, Unsupported, UrlError, Verdict, Waits, Wake,
    Watch, Word,
};
use leasehold_core::quorum::{Tally, Upshot, Vote};

fn quorum_tally_new(nodes: usize, proposal: Token) -> Tally { Tally::new(nodes, proposal) }
fn quorum_tally_count(this: &mut Tally, vote: Vote) { Tally::count(this, vote) }
fn quorum_tally_verdict(this: &Tally) -> leasehold_core::quorum::Verdict { Tally::verdict(this) }
fn quorum_tally_is_spent(this: &Tally) -> bool { Tally::is_spent(this) }
implements!(Tally: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn tenure_literal(count: u32, token: Token, note: Note) -> Tenure { Tenure { count, token, note } }
implements!(Tenure: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn timetable_fields(this: &Timetable) {
    let _: &BootTime = &this.warn;
    let _: &BootTime = &this.term;
    let _: &BootTime = &this.kill;
}
fn timetable_new(now: BootTime, remaining: Duration, grace: Duration) -> Timetable { Timetable::new(now, remaining, grace) }
fn timetable_most_grace(ttl: Duration) -> Duration { Timetable::most_grace(ttl) }
fn timetable_look(this: &mut Timetable, now: BootTime, remaining: Duration) -> bool { Timetable::look(this, now, remaining) }
implements!(Timetable: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn together_variants(this: &Together) {
    match this {
        Together::All(f0) => { let _: &Vec<Standing> = f0; }
        Together::None { index, standing } => { let _: &usize = index; let _: &Standing = standing; }
    }
}
implements!(Together: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const fn token_new(number: u64) -> Option<Token> { Token::new(number) }
const fn token_get(this: Token) -> u64 { Token::get(this) }
const fn token_as_i64(this: Token) -> i64 { Token::as_i64(this) }
const fn token_after(this: Token, steps: u32) -> Option<Token> { Token::after(this, steps) }
implements!(Token: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Display + Debug);

implements!(Told: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Default);

const _: Duration = TOMBSTONE_LIFE;

fn tombstones_is_empty(this: &Tombstones) -> bool { Tombstones::is_empty(this) }
fn tombstones_contains(this: &Tombstones, id: ClaimId) -> bool { Tombstones::contains(this, id) }
fn tombstones_until(this: &Tombstones, id: ClaimId) -> Option<BootTime> { Tombstones::until(this, id) }
fn tombstones_bury(this: &mut Tombstones, id: ClaimId, until: BootTime) { Tombstones::bury(this, id, until) }
fn tombstones_sweep(this: &mut Tombstones, now: BootTime) { Tombstones::sweep(this, now) }
fn tombstones_iter(this: &Tombstones) -> impl Iterator<Item = (ClaimId, BootTime)> + Send { Tombstones::iter(this) }
implements!(Tombstones: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Default + Hash);

fn turn_variants(this: &Turn) {
    match this {
        Turn::Now => {}
        Turn::Any => {}
        Turn::Fifo => {}
    }
}
implements!(Turn: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn unsupported_fields(this: &Unsupported) {
    let _: &String = &this.what;
    let _: &Code = &this.code;
    let _: &Option<String> = &this.help;
}
fn unsupported_new(what: impl Into<String>) -> Unsupported { Unsupported::new(what) }
fn unsupported_here(what: impl Into<String>) -> Unsupported { Unsupported::here(what) }
fn unsupported_code(this: Unsupported, code: Code) -> Unsupported { Unsupported::code(this, code) }
fn unsupported_help(this: Unsupported, help: impl Into<String>) -> Unsupported { Unsupported::help(this, help) }
implements!(Unsupported: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + std::error::Error);
implements!(Error: From<Unsupported>);

fn quorum_upshot_variants(this: &Upshot) {
    match this {
        Upshot::Open => {}
        Upshot::Kept(f0) => { let _: &Duration = f0; }
        Upshot::Lost => {}
        Upshot::Unknown => {}
    }
}
implements!(Upshot: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn call_upshot(nodes: usize, words: &[leasehold_core::quorum::Word]) -> Upshot { leasehold_core::quorum::upshot(nodes, words) }

fn url_error_new(message: impl Into<String>, help: impl Into<String>) -> UrlError { UrlError::new(message, help) }
fn url_error_help(this: &UrlError) -> &str { UrlError::help(this) }
implements!(UrlError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + std::error::Error);
implements!(Error: From<UrlError>);
implements!(ConfigError: From<UrlError>);

fn call_valid_until(sent: BootTime, ttl: Duration) -> BootTime { leasehold_core::valid_until(sent, ttl) }

fn verdict_variants(this: &Verdict) {
    match this {
        Verdict::Admit => {}
        Verdict::Behind(f0) => { let _: &usize = f0; }
        Verdict::Crowded => {}
    }
}
implements!(Verdict: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn quorum_verdict_variants(this: &leasehold_core::quorum::Verdict) {
    match this {
        leasehold_core::quorum::Verdict::Open => {}
        leasehold_core::quorum::Verdict::Won { left } => { let _: &Duration = left; }
        leasehold_core::quorum::Verdict::Higher(f0) => { let _: &Token = f0; }
        leasehold_core::quorum::Verdict::Beaten => {}
        leasehold_core::quorum::Verdict::Unanswered => {}
    }
}
implements!(leasehold_core::quorum::Verdict: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn quorum_vote_variants(this: &Vote) {
    match this {
        Vote::Accepted { token, left } => { let _: &Token = token; let _: &Duration = left; }
        Vote::Above(f0) => { let _: &Token = f0; }
        Vote::Taken => {}
        Vote::Spent => {}
        Vote::Mute => {}
        Vote::Silent => {}
    }
}
implements!(Vote: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn waits_begin(this: &Arc<Waits>, called: Called) -> Listening { Waits::begin(this, called) }
fn waits_tell(this: &Waits, called: Called, word: Word) { Waits::tell(this, called, word) }
fn waits_tell_all(this: &Waits) { Waits::tell_all(this) }
fn waits_is_empty(this: &Waits) -> bool { Waits::is_empty(this) }
implements!(Waits: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Default);

fn wake_variants(this: &Wake) {
    match this {
        Wake::Push => {}
        Wake::Poll => {}
        _ => {}
    }
}
implements!(Wake: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn watch_variants(this: &Watch) {
    match this {
        Watch::Turn(f0) => { let _: &ClaimId = f0; }
        Watch::Hold(f0) => { let _: &ClaimId = f0; }
        Watch::Any(f0) => { let _: &u64 = f0; }
    }
}
fn watch_cursor(this: Watch) -> Cursor { Watch::cursor(this) }
fn watch_parse(cursor: &Cursor) -> Option<Watch> { Watch::parse(cursor) }
implements!(Watch: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn word_variants(this: &Word) {
    match this {
        Word::Go => {}
        Word::Look => {}
    }
}
implements!(Word: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn quorum_word_variants(this: &leasehold_core::quorum::Word) {
    match this {
        leasehold_core::quorum::Word::Kept(f0) => { let _: &Duration = f0; }
        leasehold_core::quorum::Word::Lost => {}
        leasehold_core::quorum::Word::Silent => {}
    }
}
implements!(leasehold_core::quorum::Word: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn call_write(words: &[&str]) -> Vec<u8> { leasehold_core::words::write(words) }
