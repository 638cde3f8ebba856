//! Pins of what commit a41cfafe added.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold::Idempotent;
use leasehold::db::Database;
use leasehold_core::{
    Claim, ClaimId, Combined, Direct, Grant, LockName, Marker, MarkerOutcome, Release, ServerTime, UnlessMarked,
};

fn combined_allows_direct(this: &dyn Combined) -> bool { Combined::allows_direct(this) }
struct FullCombined;
#[async_trait::async_trait]
impl Combined for FullCombined {
    async fn claim_unless_marked(&self, _: &Claim, _: &Marker) -> leasehold_core::Result<UnlessMarked> { unreachable!() }
    async fn mark_and_release(&self, _: &Marker, _: ClaimId) -> leasehold_core::Result<(MarkerOutcome, bool)> { unreachable!() }
    fn allows_direct(&self) -> bool { unreachable!() }
}

fn direct_claim_with_marker(this: &dyn Direct, claim: &Claim, marker: &Marker, timeout: Duration) -> Option<leasehold_core::Result<UnlessMarked>> { Direct::claim_with_marker(this, claim, marker, timeout) }
fn direct_release_with_marker(this: &dyn Direct, marker: &Marker, id: ClaimId, timeout: Duration) -> Option<leasehold_core::Result<(MarkerOutcome, bool)>> { Direct::release_with_marker(this, marker, id, timeout) }
struct FullDirect;
impl Direct for FullDirect {
    fn claim(&self, _: &Claim, _: Duration) -> Option<leasehold_core::Result<(Grant, ServerTime)>> { unreachable!() }
    fn release(&self, _: &LockName, _: ClaimId, _: Duration) -> Option<leasehold_core::Result<Release>> { unreachable!() }
    fn claim_with_marker(&self, _: &Claim, _: &Marker, _: Duration) -> Option<leasehold_core::Result<UnlessMarked>> { unreachable!() }
    fn release_with_marker(&self, _: &Marker, _: ClaimId, _: Duration) -> Option<leasehold_core::Result<(MarkerOutcome, bool)>> { unreachable!() }
}

fn idempotent_remember_forever(this: Idempotent) -> Idempotent { Idempotent::remember_forever(this) }
fn idempotent_forget_in<D: Database>(this: &Idempotent, db: &mut D) -> impl Future<Output = leasehold::Result<Result<bool, D::Error>>> + Send { Idempotent::forget_in::<D>(this, db) }
