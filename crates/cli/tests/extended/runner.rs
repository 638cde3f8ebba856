//! Runs the cases of a sweep concurrently and reports all failures together.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, Once};

use crate::backend::Backend;
use crate::sandbox::Sandbox;

/// One cell of a sweep. It fails by panicking.
pub(crate) struct Case {
    label: String,
    body: Box<dyn FnOnce(&Sandbox) + Send>,
}

impl Case {
    pub(crate) fn new(label: impl Into<String>, body: impl FnOnce(&Sandbox) + Send + 'static) -> Self {
        Self { label: label.into(), body: Box::new(body) }
    }
}

thread_local! {
    /// `Some` on a thread that runs cases: its latest panic message.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Keeps the panic messages of cases for the final report, instead of printing them as they happen.
fn capture_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANIC.with_borrow_mut(|captured| match captured {
                Some(message) => *message = info.to_string(),
                None => default(info),
            });
        }));
    });
    PANIC.set(Some(String::new()));
}

/// Runs the cases whose label contains the text of `LEASEHOLD_TEST_CASE`.
pub(crate) fn run(backend: &Backend, concurrency: usize, mut cases: Vec<Case>) {
    let filter = std::env::var("LEASEHOLD_TEST_CASE").unwrap_or_default();
    cases.retain(|case| case.label.contains(&filter));
    let total = cases.len();
    let queue = Mutex::new(cases.into_iter().enumerate());
    let next = || queue.lock().unwrap().next();
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..concurrency {
            scope.spawn(|| {
                while let Some((index, Case { label, body })) = next() {
                    let sandbox = Sandbox::new(backend, &format!("case{index}"));
                    capture_panics();
                    let failed = catch_unwind(AssertUnwindSafe(|| body(&sandbox))).is_err();
                    let message = PANIC.take().unwrap_or_default();
                    if failed {
                        let report = format!("FAILED {:?}, {label}: {message}\n", backend.store);
                        failures.lock().unwrap().push((index, report + &sandbox.transcript()));
                    }
                }
            });
        }
    });
    let mut failures = failures.into_inner().unwrap();
    failures.sort();
    for (_, report) in &failures {
        println!("\n{report}");
    }
    assert!(failures.is_empty(), "{} of {total} cases failed on {:?}", failures.len(), backend.store);
    print!("{total} cases ");
}
