//! The setting `strict`, and the mistakes that it refuses before any work. `jobs/db/strict.rs` has those in work with `db`.

use leasehold::bindings::mistakes::{Mistake, is_strict};
use leasehold::bindings::with_variables;
use leasehold::{Builder, Code, JobOutcome, Leasehold, blocking};

use crate::support::warnings::Warnings;
use crate::support::{is_free, secs};

fn with_variable(value: &str) -> Builder {
    with_variables(Leasehold::builder(), [("LEASEHOLD_STRICT".to_owned(), value.to_owned())].into())
}

#[tokio::test]
async fn variable_applies_to_a_client_with_a_url_unless_the_setting_is_given() {
    let on = ["1", "true", " TRUE\n", "Yes", "on"].map(|value| (value, true));
    let off = ["0", "False", "no", "off", "", "  "].map(|value| (value, false));
    for (value, expected) in on.into_iter().chain(off) {
        assert_eq!(is_strict(&with_variable(value).connect("memory:").await.unwrap()), expected, "{value:?}");
        assert_eq!(is_strict(&with_variable(value).memory()), expected, "{value:?}");
        assert_eq!(is_strict(&with_variable(value).strict(!expected).memory()), !expected, "{value:?}");
    }
}

#[tokio::test]
async fn invalid_variable_is_an_error_unless_the_setting_is_given() {
    let error = with_variable("ture").connect("memory:").await.unwrap_err();
    assert_eq!(error.code(), Code::VALUE);
    assert_eq!(error.to_string(), "LEASEHOLD_STRICT is \"ture\": write 1 or 0");
    assert!(!is_strict(&with_variable("ture").strict(false).connect("memory:").await.unwrap()));

    let warnings = Warnings::collect();
    assert!(is_strict(&with_variable("ture").memory()));
    assert_eq!(warnings.take(), [format!("ERROR {error}")]);
}

#[test]
fn key_that_looks_like_a_template_is_refused_unless_it_is_verbatim() {
    for (is_verbatim, expected) in [(false, Some(Mistake::MisreadPeriod.code())), (true, None)] {
        let client = blocking::Leasehold::builder().strict(false).memory();
        let job = client.job("report").key("{date}");
        let job = if is_verbatim { job.verbatim() } else { job };
        let mut has_run = false;
        let outcome = job.run(|_| {
            has_run = true;
            Ok::<_, ()>(())
        });
        assert_eq!(outcome.err().map(|error| error.code()), expected);
        assert_eq!(has_run, is_verbatim);
        let harmless = client.job("backup").period("daily").run(|_| Ok::<_, ()>(()));
        assert!(matches!(harmless, Ok(JobOutcome::Ran(Ok(())))));
    }
}

#[tokio::test]
async fn reentrant_acquire_with_ignored_options_is_refused_and_holds_nothing() {
    let client = Leasehold::builder().strict(true).memory();
    let lock = client.scope("me").lock("x");
    let first = lock.acquire().await.unwrap();
    lock.acquire().await.unwrap().release().await.unwrap();
    let error = lock.ttl(secs(600)).acquire().await.unwrap_err();
    assert_eq!(error.code(), Mistake::ReentrantOptions.code());
    first.release().await.unwrap();
    assert!(is_free(&client, "x").await);
}
