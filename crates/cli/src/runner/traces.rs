//! The tracing span of each run. Its parent is the caller's span, and its children are the library's and the
//! command's.
//!
//! Spans are always created, which costs almost nothing. With the `otel` feature they are exported to the
//! collector that the environment names.

#[cfg(feature = "otel")]
mod otlp;

use tracing::{Span, field};

use crate::output::error::Failure;
use crate::output::printer::Printer;
use crate::runner::plan::Plan;
use crate::runner::report::RunInfo;

/// Starts exporting spans if a collector is configured. Export stops when the result is dropped.
#[cfg(feature = "otel")]
pub(crate) fn start_export(printer: Printer) -> Option<otlp::ExportGuard> {
    otlp::ExportGuard::start(printer)
}

/// Does nothing, because the `otel` feature is disabled.
#[cfg(not(feature = "otel"))]
pub(crate) fn start_export(_: Printer) {}

/// Creates the span for a run or a leader's term.
pub(crate) fn span(plan: &Plan) -> Span {
    let span = tracing::info_span!(
        target: "leasehold_cli::traces",
        "run under a lock",
        lease.name = plan.title(),
        lease.token = field::Empty,
        outcome = field::Empty,
        process.exit.code = field::Empty,
        otel.status_code = field::Empty,
    );
    #[cfg(feature = "otel")]
    otlp::set_parent_from_env(&span);
    span
}

/// Records the outcome on the span.
pub(crate) fn record_outcome(span: &Span, info: &RunInfo, result: &Result<u8, Failure>) {
    let (exit, failed) = match result {
        Ok(code) => (*code, info.status.is_some() && *code != crate::output::exit::OK),
        Err(failure) => (failure.exit, true),
    };
    span.record("lease.token", info.token).record("outcome", info.outcome(result).to_string());
    span.record("process.exit.code", exit);
    if failed {
        span.record("otel.status_code", "ERROR");
    }
}

/// Returns the variables that make the command's spans children of ours. Without a span, the inherited ones
/// stay.
pub(crate) fn for_command() -> Vec<(&'static str, Option<String>)> {
    #[cfg(feature = "otel")]
    return otlp::for_command();
    #[cfg(not(feature = "otel"))]
    Vec::new()
}
