//! Jobs of every kind. Java runs the work between `begin` and `end`.

use std::ops::ControlFlow;

use leasehold::bindings::job::{Description, Options, Skipped, check_period};
use leasehold::bindings::lock::Setting;
use leasehold::jobs::{Ending, Rules};
use leasehold::{Lost, LostReason, Result};

use crate::handles::Handle;
use crate::message::{Reply, Request};
use crate::{call, client, convert, lease};

/// Reads what `JobSpec.java` writes.
fn read_description(request: &mut Request<'_>) -> Result<Description> {
    let rules = match request.text().as_str() {
        "ONCE" => Rules::Once,
        "SHEDLOCK" => Rules::ShedLock,
        _ => Rules::All,
    };
    let (name, mut options) = (request.text(), Options::default());
    for _ in 0..request.number() {
        match request.text().as_str() {
            "PERIOD" => options.period = request.optional_text(),
            "KEY" => options.key = request.optional_text(),
            "ZONE" => options.tz = request.optional_text(),
            "ON_FAIL" => options.on_fail = request.optional_text(),
            "AFTER" => options.after = request.optional_text(),
            "TOLERANCE" => options.tolerance = request.duration(),
            "WAIT" => options.wait = request.duration(),
            "AT_LEAST" => options.at_least = request.duration(),
            "AT_MOST" => options.at_most = request.duration(),
            "OVERDUE" => options.overdue = request.duration(),
            "REMEMBER" => options.remember = request.duration(),
            "RESPECT_PAUSES" => options.respect_pauses = Some(request.flag()),
            "TTL" => options.lock.extend(request.duration().map(Setting::Ttl)),
            "LOCK_AT_LEAST" => options.lock.extend(request.duration().map(Setting::AtLeast)),
            "NOTE" => options.lock.push(Setting::Note(request.text())),
            other => panic!("{other} is not an option of a job"),
        }
    }
    if let Some(period) = options.period.as_ref().filter(|_| rules == Rules::Once) {
        check_period(period, "oncePer")?;
    }
    Description::new(name, rules, options)
}

/// The result says whether the job should run, and then describes its lease or the skip.
pub(crate) fn begin(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let (client, description) = (client::get(client)?, read_description(&mut request)?);
    call::start(async move {
        Ok(match description.begin(&client).await? {
            ControlFlow::Continue(run) => {
                let names = [description.name().to_owned()];
                lease::hold(Reply::done().flag(true), &names, run.leases(), Some(run)).await
            }
            ControlFlow::Break(skip) => {
                let Skipped { reason, busy, by, note, left, age } = skip.into();
                let holder = busy.and_then(|busy| busy.holder);
                let reply = Reply::done().flag(false).text(reason).list(&holder, convert::holder);
                let text = |reply: Reply, text: String| reply.text(&text);
                reply.list(by, text).list(note, text).duration(left).duration(age)
            }
        })
    })
}

/// It does nothing once the run has ended.
pub(crate) fn set_failure_reason(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let reason = request.text();
    lease::with_run(lease, |run| run.set_failure_reason(&reason));
    Ok(Reply::done())
}

/// Finishes the run. It has succeeded if there is no failure and its lease is valid.
pub(crate) fn end(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let run = lease::take(lease).and_then(|held| held.run).ok_or(Lost::new(LostReason::Released))?;
    let ending = Ending { failure: request.optional_text(), cooldown: request.duration(), is_stopped: false };
    call::start(async move { run.finish(ending).await.map(|()| Reply::done()) })
}

/// Replies with the job's zone, as a list of at most one, if it ignores the JVM's zone to some effect.
pub(crate) fn zone_instead_of(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let zone = read_description(&mut request)?.zone_instead_of(&client::get(client)?, &request.text());
    Ok(Reply::done().list(zone, |reply, zone| reply.text(&zone)))
}

pub(crate) fn forget(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let job = read_description(&mut request)?.job(&client::get(client)?);
    call::start(async move { Ok(Reply::done().flag(job.forget().await?)) })
}
