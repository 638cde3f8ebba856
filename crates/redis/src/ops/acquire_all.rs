//! Acquires several locks atomically, in one script.

use std::collections::HashSet;
use std::sync::Arc;

use leasehold_core::{BatchResult, Claim, ClaimId, Op, QueuePolicy, Rejection, Result, Unsupported};
use redis::{RedisWrite as _, Value};

use super::Context;
use crate::error::Fail;
use crate::schema::claim::{Stated, Text};
use crate::schema::keys::Keys;
use crate::schema::reply::Answer;
use crate::schema::script::CLAIM_ALL;

impl Context {
    /// Grants all claims or none.
    pub(crate) async fn acquire_all(self: &Arc<Self>, claims: &[Claim]) -> Result<BatchResult> {
        let mut names = HashSet::new();
        if let Some(twice) = claims.iter().find(|claim| !names.insert(&claim.name)) {
            return Err(Rejection::NamedTwice.into_error(&self.settings.label, twice));
        }
        let of = claims.iter().map(|claim| self.keys(&claim.name)).collect::<Result<Vec<_>>>()?;
        let Some(first) = of.first() else { return Ok(BatchResult::All(Vec::new())) };
        let slot = |keys: &Keys| self.servers.slot(keys.plain());
        if of.iter().any(|keys| slot(keys) != slot(first)) {
            let what = "acquiring locks in different cluster slots atomically";
            let help = "names with the same part in braces share a slot: {orders}:1, {orders}:2";
            return Err(Unsupported::new(what).help(help).into());
        }
        let untold = |(claim, names): (&Claim, &Keys)| {
            let ids: Vec<ClaimId> = claim.succeeds.into_iter().chain([claim.id]).collect();
            self.untold(names, &ids)
        };
        let untold: Vec<String> = claims.iter().zip(&of).flat_map(untold).collect();
        let mut call = CLAIM_ALL.call(1 + 2 * claims.len() + untold.len(), 300 * claims.len());
        call.arg(self.servers.tokens(first));
        of.iter().for_each(|keys| keys.tell(&mut call));
        call.arg(untold);
        claims.iter().for_each(|claim| call.write_arg_fmt(Text { claim, channel: "", run: 0 }));
        let fails = self.failed(Op::Claim, None);
        let mut route = self.servers.route(first.plain());
        let (visit, value) = loop {
            let visit = route.here().await.map_err(&fails)?;
            let claimed = match visit.node.link.may_grant(&visit.live) {
                Ok(()) => visit.run(&CLAIM_ALL, &call).await,
                Err(fail) => Err(fail),
            };
            match claimed {
                Ok(value) => break (visit, value),
                Err(fail) => route.turn(&visit, fail).await.map_err(&fails)?,
            }
        };
        let mut answer = Answer::new(value).map_err(&fails)?;
        let what = answer.text().map_err(&fails)?;
        answer.next().map_err(&fails)?;
        if what == "A" {
            let told = Answer::new(answer.next().map_err(&fails)?).map_err(&fails)?;
            let mut standings = Vec::with_capacity(claims.len());
            for ((claim, keys), value) in claims.iter().zip(&of).zip(told.rest()) {
                standings.push(self.stated(claim, keys, value)?.standing(claim, 0));
            }
            self.replicate(&visit, &claims.iter().collect::<Vec<_>>()).await?;
            return Ok(BatchResult::All(standings));
        }
        let index = usize::try_from(answer.natural().map_err(&fails)?).unwrap_or(0);
        let Some((claim, keys)) = claims.get(index).zip(of.get(index)) else {
            return Err(fails(Fail::garbled("a result for a claim that was not sent")));
        };
        let stated = self.stated(claim, keys, answer.next().map_err(&fails)?)?;
        // A failed multi-claim leaves no queue entry, so there is no turn to wait for, whatever the queue
        // policy.
        let now = Claim { turn: QueuePolicy::Now, ..claim.clone() };
        Ok(BatchResult::None { index, standing: Stated { wants: false, ..stated }.standing(&now, 0) })
    }

    /// Parses the server's response to a claim.
    fn stated(&self, claim: &Claim, keys: &Keys, value: Value) -> Result<Stated> {
        let fails = self.failed(Op::Claim, Some(&claim.name));
        let stated = Stated::parse(claim, keys, value).map_err(fails)?;
        stated.map_err(|overruled| overruled.into_error(&self.settings.label, claim))
    }
}
