//! `leasehold._native`: the Rust engine, as the Python package in `../python` uses it.
//!
//! Each operation returns a `Call`, which the package waits for on a thread or in an event loop. No future holds
//! a Python object, so the engine's threads never need the GIL.

// Layers, from top to bottom. A module imports only from those below it.
mod kept;
mod schedule;

mod effects;
mod election;
mod idempotent;
mod job;
mod lock;
mod mistakes;
mod sim;
mod takeover;
mod timed;

mod lease;

mod client;
mod db;

mod call;

mod convert;
mod log;

mod notifier;
mod process;

mod sys;

use leasehold_fence::{mysql, work};
use pyo3::prelude::*;

#[pymodule(name = "_native")]
fn native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    sys::register_hooks()?;
    module.add_class::<call::Call>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<client::Scope>()?;
    module.add_class::<db::Transaction>()?;
    module.add_class::<effects::Effects>()?;
    module.add_class::<election::Election>()?;
    module.add_class::<election::Term>()?;
    module.add_class::<idempotent::Idempotent>()?;
    module.add_class::<idempotent::IdempotentRun>()?;
    module.add_class::<idempotent::Lookup>()?;
    module.add_class::<job::Job>()?;
    module.add_class::<job::JobLookup>()?;
    module.add_class::<job::JobRun>()?;
    module.add_class::<kept::Block>()?;
    module.add_class::<kept::KeptLocks>()?;
    module.add_class::<kept::TakeTurns>()?;
    module.add_class::<lease::Lease>()?;
    module.add_class::<lock::Lock>()?;
    module.add_class::<mistakes::Declarations>()?;
    module.add_class::<notifier::Caller>()?;
    module.add_class::<notifier::Notifier>()?;
    module.add_class::<schedule::Schedule>()?;
    module.add_class::<sim::Sim>()?;
    module.add_class::<takeover::Takeover>()?;
    module.add_class::<timed::TimedLease>()?;
    module.add_class::<timed::TimedLock>()?;
    module.add_function(wrap_pyfunction!(convert::seconds, module)?)?;
    module.add_function(wrap_pyfunction!(db::no_connection, module)?)?;
    module.add_function(wrap_pyfunction!(idempotent::is_forever, module)?)?;
    module.add_function(wrap_pyfunction!(log::start_logging, module)?)?;
    module.add_function(wrap_pyfunction!(log::take_log_records, module)?)?;
    module.add_function(wrap_pyfunction!(mistakes::check_key, module)?)?;
    module.add_function(wrap_pyfunction!(mistakes::forget_warnings, module)?)?;
    module.add_function(wrap_pyfunction!(mistakes::report, module)?)?;
    module.add_function(wrap_pyfunction!(process::epoch, module)?)?;
    module.add_function(wrap_pyfunction!(process::flush_before_exit, module)?)?;
    module.add_function(wrap_pyfunction!(process::keep_leases, module)?)?;
    db::add_constants(module)?;
    module.add("ABSENT_FINGERPRINT", leasehold::bindings::idempotent::ABSENT_FINGERPRINT)?;
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add("STALE_TOKEN_CODE", leasehold::Code::STALE_TOKEN.to_string())?;
    let mut fences = std::collections::BTreeMap::new();
    for name in ["mysql", "postgres", "sqlite"] {
        let dialect = leasehold::bindings::db::dialect(name)
            .map_err(|error| convert::to_exception(module.py(), &error))?;
        fences.insert(name, (work::fence_table(dialect), work::show_token(dialect)));
    }
    module.add("FENCE_SQL", fences)?;
    module.add("MYSQL_HIGHEST_TOKEN", mysql::HIGHEST_TOKEN)
}
