//! The health check exercises the store operations that a run needs.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore};
use leasehold::{Health, Leasehold, Op};

#[tokio::test]
async fn a_record_that_cannot_be_written_is_a_warning() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().store(store.clone());
    let records = async || {
        let checks = client.checkup(Duration::from_secs(30)).await.unwrap();
        checks.into_iter().find(|check| check.name == "records").map(|check| check.health)
    };
    assert_eq!(records().await, None);
    store.inject(Op::Ledger, Fault::Refuse, 1);
    assert_eq!(records().await, Some(Health::Warning));
}
