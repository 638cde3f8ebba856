//! Batched renewals, with one script for plain leases and another for leases stored in the queue. In a
//! cluster, renewals are grouped by slot and the groups are sent concurrently.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{Op, Renew, Renewal, Result, ServerTime, StoreErrorKind, Tenure, fault};
use redis::{Cmd, RedisWrite as _, Value};
use tokio::time::timeout;

use super::Context;
use crate::conn::link::Live;
use crate::conn::router::Visit;
use crate::error::{self, Fail};
use crate::schema::claim::{is_plain, millis};
use crate::schema::keys::{Hex, Keys, hex};
use crate::schema::reply::Answer;
use crate::schema::script::{RENEW, RENEW_ALONE, RENEW_LINE, Script};

/// The maximum number of renewals per script call. More would block the server for too long.
const MOST_AT_ONCE: usize = 100;
/// In a cluster, a node must respond within the shortest TTL divided by this, or within the URL's timeout if
/// that is shorter. The results of all nodes are returned together, so one unresponsive node must not make
/// leases on the others expire.
const PART_OF_TTL: u32 = 5;

/// Only one in this many renewals extends a plain lease's tombstone, by enough to outlast the next extension.
/// Must match renew.lua.
const BURY_EVERY: u32 = 4;
/// A tombstone outlives its lease by the TTL plus this margin: 10 s less the resolution of the server's
/// clock.
const TOMB: Duration = Duration::from_millis(9999);

/// The outcome of one renewal in a script.
#[derive(Clone)]
enum Renewed {
    Done(Renewal),
    /// The lease may be stored in the other form, so the other script must be tried.
    Elsewhere,
    /// Renewed on the primary, but too few replicas confirmed it.
    Unconfirmed(Fail),
}

/// The leases renewed by one script call.
struct Part {
    which: Vec<usize>,
    /// Whether to use the script for plain leases.
    plain: bool,
}

impl Context {
    /// Renews all leases in `batch` and returns one result per lease.
    pub(crate) async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let mut answers: Vec<Option<Result<Renewal>>> = vec![None; batch.len()];
        let (plain, line): (Vec<usize>, Vec<usize>) =
            (0..batch.len()).partition(|at| is_plain(&batch[*at].claim));
        self.renew_where(batch, &plain, &line, &mut answers).await;
        // After an upgrade or downgrade, a lease may not be stored where its claim suggests, so try the other
        // script.
        let elsewhere = |which: Vec<usize>| -> Vec<usize> {
            which.into_iter().filter(|at| answers[*at].is_none()).collect()
        };
        let (plain, line) = (elsewhere(plain), elsewhere(line));
        self.renew_where(batch, &line, &plain, &mut answers).await;
        answers.into_iter().map(|answer| answer.unwrap_or(Ok(Renewal::Lost))).collect()
    }

    /// Renews the `plain` and `line` indices of `batch`, each with its own script. Leaves the answer empty
    /// for a lease that may be stored in the other form.
    async fn renew_where(
        &self,
        batch: &[Renew],
        plain: &[usize],
        line: &[usize],
        answers: &mut [Option<Result<Renewal>>],
    ) {
        let mut parts = self.parts(batch, plain, true);
        parts.extend(self.parts(batch, line, false));
        let renewing = parts.iter().map(|Part { which, plain }| {
            let renews: Vec<&Renew> = which.iter().map(|at| &batch[*at]).collect();
            async move {
                let renewed = self.renew_part(&renews, *plain);
                match self.limit(batch) {
                    None => renewed.await,
                    Some(limit) => {
                        let late = || vec![Err(too_late(limit)); which.len()];
                        timeout(limit, renewed).await.unwrap_or_else(|_| late())
                    }
                }
            }
        });
        let done = join_all(renewing).await;
        for (part, done) in parts.iter().zip(done) {
            for (at, renewed) in part.which.iter().zip(done) {
                let failed = self.failed(Op::Renew, Some(&batch[*at].claim.name));
                match renewed {
                    Ok(Renewed::Done(renewal)) => answers[*at] = Some(Ok(renewal)),
                    Ok(Renewed::Elsewhere) => {}
                    Ok(Renewed::Unconfirmed(fail)) | Err(fail) => answers[*at] = Some(Err(failed(fail))),
                }
            }
        }
    }

    /// Returns how long one group of renewals may delay the others. Only clusters have such a limit.
    fn limit(&self, batch: &[Renew]) -> Option<Duration> {
        let shortest = batch.iter().map(|renew| renew.claim.ttl).min()?;
        let limit = (shortest / PART_OF_TTL).min(self.settings.timeout);
        (self.servers.is_cluster() && !fault!("cluster_waits_for_all")).then_some(limit)
    }

    fn parts(&self, batch: &[Renew], which: &[usize], plain: bool) -> Vec<Part> {
        let chunked = |group: &[usize]| -> Vec<Part> {
            group.chunks(MOST_AT_ONCE).map(|chunk| Part { which: chunk.to_vec(), plain }).collect()
        };
        if !self.servers.is_cluster() {
            return chunked(which);
        }
        let mut groups: BTreeMap<Option<u16>, Vec<usize>> = BTreeMap::new();
        for at in which {
            let slot = self.servers.slot(&self.plain_key(&batch[*at]));
            groups.entry(slot).or_default().push(*at);
        }
        groups.values().flat_map(|group| chunked(group)).collect()
    }

    /// Returns the plain key of a lease.
    fn plain_key(&self, renew: &Renew) -> String {
        [self.prefix(), renew.claim.name.as_str()].concat()
    }

    async fn renew_part(&self, renews: &[&Renew], plain: bool) -> Vec<error::Result<Renewed>> {
        let done = if plain { self.renew_plain(renews).await } else { self.renew_line(renews).await };
        match done {
            Ok(done) => done.into_iter().map(Ok).collect(),
            // The slot is migrating and its keys are split between two nodes, so renew one key at a time.
            Err(fail) if plain && fail.is("TRYAGAIN") && !fault!("cluster_renews_two_keys") => {
                join_all(renews.iter().map(|renew| self.renew_alone(renew))).await
            }
            Err(fail) => vec![Err(fail); renews.len()],
        }
    }

    async fn renew_plain(&self, batch: &[&Renew]) -> error::Result<Vec<Renewed>> {
        let buries = |renew: &&&Renew| renew.renewals.is_multiple_of(BURY_EVERY);
        let mut call = RENEW.call(batch.len() + batch.iter().filter(buries).count(), 80 * batch.len());
        let mut leases = String::with_capacity(43 * batch.len());
        // Most leases have the same TTL as the previous one, so reuse the formatted value.
        let mut ttl = (None, String::new());
        for renew in batch {
            let claim = &renew.claim;
            if ttl.0 != Some(claim.ttl) {
                ttl = (Some(claim.ttl), format!("{:9}", claim.ttl.as_millis()));
            }
            let mark = if buries(&renew) { '+' } else { '-' };
            // Writing to a `String` cannot fail.
            let _done = write!(leases, "{}|{mark}{}", Hex(claim.id), ttl.1);
            call.write_arg_fmt(format_args!("{}{}", self.prefix(), claim.name));
        }
        for renew in batch.iter().filter(buries) {
            self.keys_of(renew)?.tell_tombstone(renew.claim.id, &mut call);
        }
        call.arg(leases);
        if !batch.iter().all(|renew| is_as_granted(renew)) {
            batch.iter().for_each(|renew| call.write_arg(tenure_of(renew).as_bytes()));
        }
        self.renew_by(&RENEW, batch, &call).await
    }

    fn keys_of(&self, renew: &Renew) -> error::Result<Keys> {
        self.keys(&renew.claim.name).map_err(|_| Fail::garbled("cannot derive the keys of a lock"))
    }

    /// Renews one plain lease with two single-key requests, because the lease and its tombstone may be on
    /// different nodes. Extends the tombstone first, so that it never expires before the lease.
    async fn renew_alone(&self, renew: &Renew) -> error::Result<Renewed> {
        let (id, ttl) = (renew.claim.id, renew.claim.ttl);
        let keys = self.keys_of(renew)?;
        let tombstone = keys.tombstone(id);
        let mut prolong = redis::cmd("PEXPIRE");
        prolong.arg(&tombstone).arg(millis((BURY_EVERY + 1) * ttl + TOMB));
        self.servers.call(&tombstone, &prolong).await?;
        let mut call = RENEW_ALONE.call(1, keys.plain().len() + 60);
        call.arg(keys.plain()).arg(format!("{}|", Hex(id))).arg(millis(ttl)).arg(tenure_of(renew));
        let renewed = self.renew_by(&RENEW_ALONE, &[renew], &call).await?;
        renewed.into_iter().next().ok_or_else(|| Fail::garbled("missing renewal result"))
    }

    async fn renew_line(&self, batch: &[&Renew]) -> error::Result<Vec<Renewed>> {
        let mut keys = Vec::with_capacity(2 * batch.len());
        let mut args = Vec::with_capacity(4 * batch.len());
        let mut untold = Vec::new();
        for renew in batch {
            let Renew { claim, tenure, .. } = renew;
            let of = self.keys_of(renew)?;
            untold.extend(self.untold(&of, &[claim.id]));
            keys.extend([of.plain().to_owned(), of.index()]);
            args.push(hex(claim.id).into_bytes());
            args.push(tenure.token.to_string().into_bytes());
            args.push(tenure.count.to_string().into_bytes());
            args.push(tenure.note.text().unwrap_or("").as_bytes().to_vec());
        }
        keys.extend(untold);
        self.renew_by(&RENEW_LINE, batch, &RENEW_LINE.call_with(&keys, &args)).await
    }

    async fn renew_by(&self, script: &Script, batch: &[&Renew], call: &Cmd) -> error::Result<Vec<Renewed>> {
        let (visit, value) = self.run_renewals(script, batch, call).await?;
        let mut answer = Answer::new(value)?;
        let server_time = Some(ServerTime::from_micros(answer.natural()?));
        let told = answer.text()?;
        if told.len() != batch.len() {
            return Err(Fail::garbled("wrong number of renewal results"));
        }
        // A loss is reported whatever the replicas say.
        let confirmed = if told.contains('1') { self.await_replicas(&visit).await } else { Ok(()) };
        let renewed = |(renew, told): (&&Renew, u8)| {
            Ok(match told {
                b'1' => match &confirmed {
                    Ok(()) => Renewed::Done(Renewal::Kept { ttl: renew.claim.ttl, server_time }),
                    Err(fail) => Renewed::Unconfirmed(fail.clone()),
                },
                b'2' => Renewed::Elsewhere,
                b'0' if fault!("redis_ignores_lost") => {
                    Renewed::Done(Renewal::Kept { ttl: renew.claim.ttl, server_time })
                }
                b'0' => Renewed::Done(Renewal::Lost),
                _ => return Err(Fail::garbled("unknown renewal result")),
            })
        };
        batch.iter().zip(told.bytes()).map(renewed).collect()
    }

    async fn run_renewals(
        &self,
        script: &Script,
        batch: &[&Renew],
        call: &Cmd,
    ) -> error::Result<(Visit, Value)> {
        let plain = std::ptr::eq(script, &*RENEW) && !fault!("cluster_renews_two_keys");
        let key = batch.first().map(|renew| self.plain_key(renew)).unwrap_or_default();
        let mut route = self.servers.route(&key);
        loop {
            let visit = route.here().await?;
            let mut asking = Asking { live: &visit.live, answered: false };
            let told = visit.run(script, call).await;
            asking.answered = !told.as_ref().is_err_and(Fail::outcome_unknown);
            drop(asking);
            match told {
                Ok(value) => return Ok((visit, value)),
                // The caller falls back to single-key renewals.
                Err(fail) if plain && fail.is("TRYAGAIN") => return Err(fail),
                Err(fail) => route.turn(&visit, fail).await?,
            }
        }
    }
}

/// Discards the connection if a renewal gets no response, even when the caller's own deadline cancels it. A
/// firewall may have dropped the connection, and a lease usually has time for a reconnect but not for a
/// second timeout.
struct Asking<'a> {
    live: &'a Live,
    answered: bool,
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        if !self.answered && !fault!("redis_keeps_silent_connection") {
            self.live.give_up();
        }
    }
}

/// Returns whether the tenure is unchanged since the grant, so that the stored value needs no update.
fn is_as_granted(Renew { claim, tenure, .. }: &Renew) -> bool {
    tenure.count == 1 && tenure.note == claim.note
}

/// Encodes the tenure for the plain renewal scripts, or returns an empty string if it is unchanged.
fn tenure_of(renew: &Renew) -> String {
    let Tenure { token, count, note } = &renew.tenure;
    if is_as_granted(renew) {
        String::new()
    } else {
        format!("{token}|{count}|{}", note.text().unwrap_or(""))
    }
}

fn too_late(limit: Duration) -> Fail {
    let message = format!("the cluster node that stores this lock did not respond within {limit:?}");
    Fail::new(StoreErrorKind::Unavailable, message)
        .help("see which node is down: `redis-cli --cluster check`")
        .unknown()
}
