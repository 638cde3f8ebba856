//! The time limit of an idempotent call with `db`.

use leasehold::sim::Sim;
use leasehold::{Lease, LostReason};

use super::super::MINUTE;
use super::Shop;
use crate::support::is_free;

#[tokio::test]
async fn work_that_outlasts_its_limit_commits() {
    let sim = Sim::new();
    let mut shop = Shop::new();
    let pay = sim.client().idempotent("pay").at_most(MINUTE);
    let work = async |lease: &Lease, shop: &mut Shop| {
        sim.advance(MINUTE).await;
        assert_eq!(lease.check().unwrap_err().reason, LostReason::HeldTooLong);
        assert!(is_free(&sim.host("b"), "pay").await);
        shop.book()
    };
    assert_eq!(pay.run_in(&mut shop, work).await.unwrap().unwrap(), 1);
    assert_eq!(pay.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap().unwrap(), 1);
    assert_eq!(shop.payments(), 1);
}
