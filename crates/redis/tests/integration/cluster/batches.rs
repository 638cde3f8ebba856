//! Batches in a cluster, which only locks in the same slot can share.

use crate::cluster::*;
use crate::support::claims::{claim, fresh_grants, settle};

#[tokio::test]
async fn locks_with_the_same_hash_tag_share_a_batch() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=30s");
    let claims = ["{a}1", "{b}1", "{a}2", "alone", "{b}2", "{a}3"].map(|name| claim(name, QueuePolicy::Now));
    let tokens = fresh_grants(&store, &claims).await;
    assert_eq!([tokens[2], tokens[5], tokens[4]], [tokens[0], tokens[0], tokens[1]], "one token per batch");
    assert!(settle(&store, &claims).await.into_iter().all(|ended| ended.unwrap() == Release::Released));
    for (one, token) in claims.iter().zip(tokens) {
        assert!(fresh_grants(&store, &[claim(one.name.as_str(), QueuePolicy::Now)]).await[0] > token);
    }
}
