//! Writes errors and the engine's records into replies, for the bindings to read.

use std::any::Any;

use leasehold::bindings::counters::Counter;
use leasehold::bindings::leases::reason_name;
use leasehold::{Busy, Code, Cooldown, Entry, Error, Holder, Snapshot, Token};

use crate::message::{Reply, Status};

fn failure(reply: Reply, class: &str, code: Code, message: &str, hint: &str) -> Reply {
    reply.text(class).text(&code.to_string()).text(message).text(hint)
}

fn hint(error: &Error, own_holder_hint: &str) -> String {
    match error {
        // The library's advice names Rust's scopes, and each binding has its own way to re-enter a lock.
        Error::Busy(busy) | Error::TimedOut { busy, .. }
            if busy.holder.as_ref().is_some_and(|it| it.is_you) =>
        {
            own_holder_hint.to_owned()
        }
        _ => error.help().unwrap_or_default(),
    }
}

pub(crate) fn error_reply(error: &Error, own_holder_hint: &str) -> Reply {
    describe_error(Reply::new(Status::Failed), error, own_holder_hint)
}

pub(crate) fn describe_error(start: Reply, error: &Error, own_holder_hint: &str) -> Reply {
    let reply =
        |class| failure(start, class, error.code(), &error.to_string(), &hint(error, own_holder_hint));
    match error {
        Error::Busy(details) => busy(reply("busy"), details),
        Error::TimedOut { busy: details, .. } => busy(reply("timed_out"), details),
        Error::Lost(lost) => reply("lost").text(reason_name(lost.reason)),
        Error::Store(_) => reply("store").flag(error.is_retryable()).flag(error.outcome_unknown()),
        Error::Unsupported(_) => reply("unsupported"),
        Error::Config(_) if error.code() == Code::FINGERPRINT => reply("fingerprint"),
        Error::Config(_) if error.code() == Code::NO_RESULT => reply("no_result"),
        Error::Config(_) if error.code() == Code::STALE_TOKEN => reply("stale_token"),
        Error::Name(_) | Error::Config(_) => reply("config"),
        _ => reply("other"),
    }
}

pub(crate) fn panic_reply(panic: &(dyn Any + Send)) -> Reply {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    let message = format!("internal error: {}", text.unwrap_or("a panic"));
    failure(
        Reply::new(Status::Failed),
        "other",
        Code::BUG,
        &message,
        "this is a bug in Leasehold; please report it",
    )
}

pub(crate) fn token(reply: Reply, token: Token) -> Reply {
    reply.number(token.get().cast_signed())
}

/// Writes the holder, as a list of at most one, the cooldown, and the lock's name with its namespace.
fn busy(reply: Reply, busy: &Busy) -> Reply {
    cooldown(reply.list(&busy.holder, holder), busy.closed.as_ref()).text(busy.name.as_str())
}

/// Writes the holders, the waiters, the cooldown, and a semaphore's limit or 0.
pub(crate) fn snapshot(reply: Reply, snapshot: &Snapshot) -> Reply {
    let reply = reply.list(&snapshot.holders, entry).list(&snapshot.waiters, entry);
    cooldown(reply, snapshot.closed.as_ref()).number(snapshot.limit().map_or(0, i64::from))
}

fn cooldown(reply: Reply, cooldown: Option<&Cooldown>) -> Reply {
    reply.duration(cooldown.map(|cooldown| cooldown.left))
}

pub(crate) fn holder(reply: Reply, holder: &Holder) -> Reply {
    let Holder { host, user, pid, program, note, token: number, held, left, .. } = holder;
    let reply =
        reply.text(host).text(user).number((*pid).into()).text(program).text(note.text().unwrap_or_default());
    token(reply, *number).duration(Some(*held)).duration(Some(*left))
}

/// Writes the same fields as [`holder`].
fn entry(reply: Reply, entry: &Entry) -> Reply {
    let Entry { owner, note, token, age, left, .. } = entry;
    let reply = reply.text(&owner.host).text(&owner.user).number(owner.pid.into()).text(&owner.program);
    let token = token.map_or(0, |token| token.get().cast_signed());
    reply.text(note.text().unwrap_or_default()).number(token).duration(Some(*age)).duration(Some(*left))
}

/// The numbers are text, because a sum of seconds is no integer.
pub(crate) fn counter(reply: Reply, counter: Counter) -> Reply {
    let Counter { name, help, label_names, series } = counter;
    reply.text(&name).text(&help).list(label_names, Reply::text).list(series, |reply, (values, number)| {
        values.iter().fold(reply, |reply, value| reply.text(value)).text(&number.to_string())
    })
}
