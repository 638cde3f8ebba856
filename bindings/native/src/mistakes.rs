//! Mistakes in the program. The binding logs their texts, or throws their errors. Each worker warns once for each place.

use leasehold::Result;
use leasehold::bindings::db::Transaction;
use leasehold::bindings::mistakes::keys::{self, Finding, Function, Words};
use leasehold::bindings::mistakes::{self, Mistake, Moment, Situation};

use crate::db;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};

/// Replies whether a client without the setting `strict` would be strict.
pub fn strict_by_default(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().flag(mistakes::is_strict_by_default()?))
}

/// Takes a mistake's name, an optional place, a list of details, each a name and a value, the moment, whether the client
/// is strict, whether the innermost work has no `db`, and a list of the transactions around the mistake, with the innermost
/// last. Fails if the mistake is an error. Otherwise it replies with the text to log, which is empty
/// if the place has had this warning.
pub fn report(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let name = request.text();
    let Some(mistake) = Mistake::find(&name) else { unreachable!("there is no mistake {name}") };
    let place = request.optional_text();
    let details: Vec<_> = (0..request.number()).map(|_| (request.text(), request.text())).collect();
    let details: Vec<_> = details.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let moment = request.text();
    let Some(moment) = Moment::find(&moment) else { unreachable!("there is no moment {moment}") };
    let is_strict = request.flag();
    let is_in_plain_work = request.flag();
    let transactions = db::read_open(&mut request);
    let vetoes: Vec<_> = transactions.iter().map(Transaction::veto).collect();
    let worker = Worker::current();
    let place = place.as_deref().map(|place| worker.warned.place(place));
    let text = mistake.report(
        Situation { moment, is_strict, is_in_plain_work, vetoes: &vetoes },
        place,
        &details,
    )?;
    Ok(Reply::done().text(&text.unwrap_or_default()))
}

/// Checks the parts of a key. The request and the reply are those of `check`.
pub fn check_key(_: Handle, request: Request<'_>) -> Result<Reply> {
    Ok(check(request, keys::check_parts))
}

/// Checks a fingerprint. The request and the reply are those of `check`.
pub fn check_fingerprint(_: Handle, request: Request<'_>) -> Result<Reply> {
    Ok(check(request, keys::check_fingerprint))
}

/// Reads a text, the function's identity and label, the words for an absent value with spaces between them, and the
/// optional form of an object. Replies with a list of the names, places and details that [`report`] takes, so that the binding has to look for the
/// caller's line only after a mistake.
fn check(
    mut request: Request<'_>,
    find: impl FnOnce(&str, Function<'_>, Words<'_>) -> Option<Finding>,
) -> Reply {
    let text = request.text();
    let identity = request.text();
    let label = request.text();
    let absent = request.text();
    let object = request.optional_text();
    let absent: Vec<_> = absent.split_whitespace().collect();
    let function = Function { identity: &identity, label: &label };
    let findings = find(&text, function, Words { absent: &absent, object: object.as_deref() });
    Reply::done().list(Vec::from_iter(findings), |reply, finding| {
        let reply = reply.text(finding.mistake.name()).text(&finding.place);
        reply.list(finding.details, |reply, (name, value)| reply.text(name).text(&value))
    })
}
