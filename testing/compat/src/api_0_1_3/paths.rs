//! New paths of items that are pinned under another.
#![cfg_attr(rustfmt, rustfmt::skip)]

fn leasehold_backend_async_ledger_is_the_same<T: leasehold::backend::AsyncLedger<u8>>(value: T) -> impl leasehold::AsyncLedger<u8> { value }
same_type!(leasehold::backend::Backoff, leasehold_core::Backoff);
same_type!(leasehold::backend::Marker, leasehold_core::Marker);
same_type!(leasehold::backend::MarkerKind, leasehold_core::MarkerKind);
same_type!(leasehold::backend::MarkerOutcome, leasehold_core::MarkerOutcome);
same_type!(leasehold::backend::Record, leasehold_core::Record);
same_type!(leasehold::backend::RecordId, leasehold_core::RecordId);
same_type!(leasehold::backend::RecordKind, leasehold_core::RecordKind);
