//! Mistakes in work with `db`, which a strict client rolls back.

use leasehold::bindings::db::{Options, Phase, Placeholders, Step, Transaction};
use leasehold::bindings::mistakes::{Mistake, Moment, Situation};
use leasehold::db::Dialect;
use leasehold::{Code, Error, Lease, Leasehold};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Shop;
use crate::support::warnings::Warnings;

/// A result that is another value once it has been decoded.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Lossy {
    #[serde(skip_deserializing)]
    amount: u32,
}

fn strict_client() -> Leasehold {
    Leasehold::builder().strict(true).memory()
}

#[track_caller]
fn assert_refused(error: &Error, mistake: Mistake) {
    assert_eq!(error.code(), mistake.code(), "{error}");
    assert!(matches!(error, Error::Config(_)) && !error.is_retryable(), "{error:?}");
}

async fn assert_rolled_back<T: Serialize + DeserializeOwned + Clone>(result: T, mistake: Mistake) {
    let warnings = Warnings::collect();
    let mut shop = Shop::new();
    let charge = strict_client().idempotent("charge:1");
    for _ in 0..2 {
        let paid = charge.run_in(&mut shop, async |_, shop| shop.book().map(|_| result.clone())).await;
        assert_refused(&paid.map(drop).unwrap_err(), mistake);
        assert_eq!(shop.payments(), 0);
    }
    assert_eq!(charge.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap().unwrap(), 1);
    assert_eq!(warnings.take(), [""; 0]);
}

#[tokio::test]
async fn result_that_a_repeat_would_not_get_is_rolled_back_every_time() {
    assert_rolled_back("x".repeat(65 << 10), Mistake::MissingResult).await;
    assert_rolled_back(f64::NAN, Mistake::MissingResult).await;
    assert_rolled_back(Lossy { amount: 5 }, Mistake::MissingResult).await;
}

#[tokio::test]
async fn without_strict_such_a_result_commits_and_its_warning_has_the_code() {
    let warnings = Warnings::collect();
    let mut shop = Shop::new();
    let charge = Leasehold::builder().strict(false).memory().idempotent("charge:1");
    charge.run_in(&mut shop, async |_, shop| shop.book().map(|_| f64::NAN)).await.unwrap().unwrap();
    assert_eq!(shop.payments(), 1);
    let logged = warnings.take();
    assert!(matches!(&logged[..], [line] if line.ends_with("(LH0522)")), "{logged:?}");
}

#[tokio::test]
async fn call_without_db_is_marked_as_done_and_warns_even_inside_work_with_db() {
    let warnings = Warnings::collect();
    let client = strict_client();
    let mut shop = Shop::new();
    let charge = client.idempotent("gateway:1").without_db();
    let work = async |_: &Lease, shop: &mut Shop| {
        assert!(charge.run(async |_| Ok::<_, ()>(f64::NAN)).await.unwrap().unwrap().is_nan());
        shop.book()
    };
    Box::pin(client.idempotent("charge:1").run_in(&mut shop, work)).await.unwrap().unwrap();
    assert_eq!(shop.payments(), 1);
    assert_eq!(charge.run(async |_| Ok::<_, ()>(0.0)).await.unwrap_err().code(), Code::NO_RESULT);
    let logged = warnings.take();
    assert!(matches!(&logged[..], [line] if line.ends_with("(LH0522)")), "{logged:?}");
}

#[tokio::test]
async fn error_of_inner_work_stops_the_outer_commit_although_it_was_caught() {
    let client = strict_client();
    let mut shop = Shop::new();
    for is_joined in [true, false] {
        let work = async |_: &Lease, shop: &mut Shop| {
            let mut other = Shop::new();
            let db = if is_joined { &mut *shop } else { &mut other };
            let inner = client.idempotent("inner");
            Box::pin(inner.run_in(db, async |_, db| db.book().map(|_| f64::NAN))).await.unwrap_err();
            shop.book()
        };
        let paid = Box::pin(client.idempotent("outer").run_in(&mut shop, work)).await;
        assert_refused(&paid.unwrap_err(), Mistake::MissingResult);
        assert_eq!(shop.payments(), 0);
    }
}

#[tokio::test]
async fn work_that_has_committed_by_itself_is_not_made_to_repeat() {
    let client = strict_client();
    let mut shop = Shop::new();
    for (key, result) in [("stored", 1.0), ("unstorable", f64::NAN)] {
        let work = async |_: &Lease, shop: &mut Shop| {
            shop.book()?;
            shop.connection.execute_batch("COMMIT").map(|()| result)
        };
        let charge = client.idempotent(key);
        charge.run_in(&mut shop, work).await.unwrap().unwrap();
        drop(charge.run_in(&mut shop, work).await);
    }
    assert_eq!(shop.payments(), 2);
}

/// The transaction of a lock, as a binding drives it.
struct Driven {
    shop: Shop,
    transaction: Transaction,
    _lease: Lease,
}

impl Driven {
    /// Opens the transaction, and books a payment in it.
    async fn begin(client: &Leasehold, is_joined: bool) -> Self {
        let shop = Shop::new();
        if is_joined {
            shop.connection.execute_batch("BEGIN").unwrap();
        }
        let lease = client.lock("account:1").acquire().await.unwrap();
        let options = Options { placeholders: Placeholders::QuestionMark, is_joined, max_idle: None };
        let leases = std::slice::from_ref(&lease);
        let transaction = Transaction::of_lock(&[], leases, None, Dialect::Sqlite, options).unwrap();
        let mut driven = Self { shop, transaction, _lease: lease };
        driven.run(Phase::Open).unwrap();
        driven.shop.book().unwrap();
        driven
    }

    fn run(&mut self, phase: Phase) -> leasehold::Result<()> {
        let mut step = self.transaction.start(phase)?;
        while let Step::Run(statement) = step {
            step = self.transaction.resume(Ok(self.shop.run(&statement).unwrap()))?;
        }
        assert!(matches!(step, Step::Work | Step::Ended(None)), "{step:?}");
        Ok(())
    }

    /// Returns whether a mistake is an error for a hook that does not know the client.
    fn is_mistake_refused(&self) -> bool {
        let vetoes = [self.transaction.veto()];
        let situation =
            Situation { moment: Moment::During, is_strict: false, is_in_plain_work: false, vetoes: &vetoes };
        Mistake::OtherConnection.report(situation, None, &[]).is_err()
    }
}

#[tokio::test]
async fn mistake_that_a_binding_reports_fails_the_close_or_the_check_before_a_joined_commit() {
    let mut own = Driven::begin(&strict_client(), false).await;
    assert!(own.is_mistake_refused());
    assert_refused(&own.run(Phase::Close(None)).unwrap_err(), Mistake::OtherConnection);
    assert_eq!(own.shop.payments(), 0);
    assert!(own.transaction.is_clean());

    let mut joined = Driven::begin(&strict_client(), true).await;
    joined.run(Phase::Close(None)).unwrap();
    assert!(joined.is_mistake_refused());
    assert_refused(&joined.run(Phase::Verify).unwrap_err(), Mistake::OtherConnection);
}

#[tokio::test]
async fn mistake_that_a_binding_reports_is_a_warning_after_the_commit_or_without_strict() {
    let mut committed = Driven::begin(&strict_client(), false).await;
    committed.run(Phase::Close(None)).unwrap();
    assert!(!committed.is_mistake_refused());

    let mut lenient = Driven::begin(&Leasehold::builder().strict(false).memory(), false).await;
    assert!(!lenient.is_mistake_refused());
    lenient.run(Phase::Close(None)).unwrap();
    assert_eq!(lenient.shop.payments(), 1);
}
