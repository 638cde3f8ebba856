//! Grants and releases read locks and permits in one round trip, however many holders their lock has.
//!
//! The server sums up the queue under the lock's row lock. A request that is alone waits for that row, and a batch skips the
//! rows that are locked. As with the other [shortcuts](super::shortcuts), a request that is declined has had no effect.

use std::collections::HashMap;

use leasehold_core::{ClaimKind, LockMode, Release, ReleaseMode};

use crate::conn::database::Database;
use crate::error::{Recovery, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response};
use crate::ops::shortcuts::{ShortcutState, Statements, granted};
use crate::schema::rows::decode_token;
use crate::schema::shortcuts::{BEHIND_ROW_LOCK, ShortcutQueries};
use crate::schema::statement::Row;
use crate::state::contention::Contention;

impl ShortcutState {
    /// Returns whether a request is one for [`Context::run_shared`].
    pub(crate) fn suits_shared(&self, request: &Request) -> bool {
        let is_shared = match request {
            Request::Claim { claim, kind, is_fresh: _, role: _ } => {
                claim.lock_mode != LockMode::EXCLUSIVE
                    && *kind != ClaimKind::Woken
                    && claim.mode_sequence == 0
                    && claim.succeeds.is_none()
                    && claim.proposed.is_none()
                    && !self.shared_leases.contains(claim.id)
            }
            Request::Release { name: _, id, mode, is_settled: _, role: _ } => {
                *mode == ReleaseMode::Open && self.shared_leases.contains(*id)
            }
        };
        is_shared
            && matches!(self.statements, Statements::Batched(_))
            && matches!(self.contended.get(request.name()), Contention::None | Contention::Shared)
    }
}

impl<D: Database> Context<D> {
    /// Runs either claims or releases in one round trip. The names must be distinct, and sorted to avoid deadlocks.
    /// Returns the response to each, or `None` if it was declined or skipped. Only one that was skipped is still
    /// [suitable](ShortcutState::suits_shared).
    pub(crate) async fn run_shared(
        &self,
        shortcuts: &ShortcutState,
        requests: &[&Request],
    ) -> Result<Vec<Option<Response>>> {
        let rows = match &shortcuts.statements {
            Statements::Batched(queries) => self.send_shared(shortcuts, queries, requests).await?,
            Statements::Single(_) => Vec::new(),
        };
        let mut locked = HashMap::with_capacity(rows.len());
        for mut row in rows {
            locked.insert(row.text()?, row);
        }
        let respond = |request: &&Request| match locked.remove(request.name().as_str()) {
            Some(row) => self.respond_shared(shortcuts, request, row),
            None => Ok(None),
        };
        requests.iter().map(respond).collect()
    }

    /// Returns a row for each name that the transaction has locked.
    async fn send_shared(
        &self,
        shortcuts: &ShortcutState,
        queries: &ShortcutQueries,
        requests: &[&Request],
    ) -> Result<Vec<Row>> {
        let Some(first) = requests.first() else { return Ok(Vec::new()) };
        let mut batch = Vec::from(match first {
            Request::Claim { .. } => {
                let claims: Vec<_> = requests.iter().filter_map(|it| it.as_claim()).collect();
                queries.grant_shared(&claims)
            }
            Request::Release { .. } => {
                let leases: Vec<_> =
                    requests.iter().map(|it| (it.name(), it.id(), !it.is_settled())).collect();
                queries.release_shared(&leases)
            }
        });
        let mut wanted = BEHIND_ROW_LOCK;
        let passage =
            if requests.len() == 1 && first.as_claim().is_some() { self.passage(first) } else { None };
        if let Some(passage) = &passage {
            passage.enter(&mut batch);
            batch.extend(passage.leave());
            wanted += 1;
        }
        let mut conn = self.client.pool.checkout(first.priority()).await?;
        let result = conn.run_once(&batch).await;
        conn.recycle();
        match result {
            // A row that stays locked is no reason to pause the shortcuts of every lock.
            Err(failure) if passage.is_none() && failure.recovery() == Recovery::Again => Ok(Vec::new()),
            result => self.rows_of(shortcuts, passage.as_ref(), result, wanted),
        }
    }

    /// The rest of `row` has the number of other entries, and the lease's token unless the request was declined.
    fn respond_shared(
        &self,
        shortcuts: &ShortcutState,
        request: &Request,
        mut row: Row,
    ) -> Result<Option<Response>> {
        let others = row.int()?;
        let Some(token) = row.maybe_int()? else {
            // The full transaction that follows corrects this.
            shortcuts.contended.set(request.name(), Contention::Mixed);
            return Ok(None);
        };
        shortcuts
            .contended
            .set(request.name(), if others == 0 { Contention::None } else { Contention::Shared });
        Ok(Some(match request.as_claim() {
            Some(claim) => granted(claim, decode_token(token)?),
            None => {
                self.end_wait(request.id());
                Response::Released(Release::Released)
            }
        }))
    }
}
