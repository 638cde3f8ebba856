//! The test of the library's metrics. The programs for the mixed-version tests are in `src/bin` and `released`.

#[cfg(all(test, feature = "metrics"))]
mod metric_names;
