//! New paths of items that are pinned under another.
#![cfg_attr(rustfmt, rustfmt::skip)]

fn leasehold_backend_combined_is_the_same<T: leasehold::backend::Combined>(value: T) -> impl leasehold_core::Combined { value }
fn leasehold_backend_marker_transactions_is_the_same<T: leasehold::backend::MarkerTransactions>(value: T) -> impl leasehold_core::MarkerTransactions { value }
same_type!(leasehold::backend::Removal, leasehold_core::Removal);
same_type!(leasehold::backend::UnlessMarked, leasehold_core::UnlessMarked);
