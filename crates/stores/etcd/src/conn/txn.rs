//! Builders for the conditions and operations of a transaction.

use crate::conn::proto::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::conn::proto::range_request::{SortOrder, SortTarget};
use crate::conn::proto::request_op::Request as OpRequest;
use crate::conn::proto::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// Requires that the key does not exist.
pub(crate) fn absent(key: &[u8]) -> Compare {
    created_at(key, 0)
}

/// Requires that the key exists.
pub(crate) fn present(key: &[u8]) -> Compare {
    Compare { result: CompareResult::Greater.into(), ..created_at(key, 0) }
}

/// Requires that the key was created at `revision`.
pub(crate) fn created_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.to_vec(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        range_end: Vec::new(),
    }
}

/// Requires that the key was last modified at `revision`.
pub(crate) fn modified_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..created_at(key, 0)
    }
}

/// Requires that no key in the range was created after `revision`.
pub(crate) fn none_created_after(first: &[u8], end: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        range_end: end.to_vec(),
        target_union: Some(TargetUnion::CreateRevision(revision.saturating_add(1))),
        ..created_at(first, 0)
    }
}

/// Requires that the range is not empty and no key in it was created before `revision`.
pub(crate) fn none_created_before(first: &[u8], end: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Greater.into(),
        range_end: end.to_vec(),
        ..created_at(first, revision.saturating_sub(1))
    }
}

/// Builds a request for a half-open key range, in order of creation.
pub(crate) fn key_range(first: &[u8], end: &[u8]) -> RangeRequest {
    RangeRequest {
        key: first.to_vec(),
        range_end: end.to_vec(),
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn single_key(key: &[u8]) -> RangeRequest {
    RangeRequest { key: key.to_vec(), ..RangeRequest::default() }
}

pub(crate) fn get(range: RangeRequest) -> RequestOp {
    RequestOp { request: Some(OpRequest::RequestRange(range)) }
}

pub(crate) fn put(key: &[u8], value: Vec<u8>, lease: i64) -> RequestOp {
    let request = PutRequest { key: key.to_vec(), value, lease, ..PutRequest::default() };
    RequestOp { request: Some(OpRequest::RequestPut(request)) }
}

/// Builds an operation that deletes a key range and returns the previous values.
pub(crate) fn delete_range(first: &[u8], end: &[u8]) -> RequestOp {
    let key = first.to_vec();
    let range_end = end.to_vec();
    RequestOp {
        request: Some(OpRequest::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true })),
    }
}

/// Builds an operation that deletes a key and returns its previous value.
pub(crate) fn delete(key: &[u8]) -> RequestOp {
    let request = DeleteRangeRequest { key: key.to_vec(), prev_kv: true, ..DeleteRangeRequest::default() };
    RequestOp { request: Some(OpRequest::RequestDeleteRange(request)) }
}

/// Builds an operation that deletes a key without reading it.
pub(crate) fn discard(key: Vec<u8>) -> RequestOp {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    RequestOp { request: Some(OpRequest::RequestDeleteRange(request)) }
}

/// Builds an operation that runs a transaction. Its conditions see the state before the outermost one.
pub(crate) fn nested(txn: TxnRequest) -> RequestOp {
    RequestOp { request: Some(OpRequest::RequestTxn(txn)) }
}

/// Builds one transaction that runs several independent ones. Each comes with a key that it may write.
pub(crate) fn independent<'a>(txns: impl Iterator<Item = (&'a [u8], TxnRequest)>) -> TxnRequest {
    let mut outer = TxnRequest::default();
    for (key, txn) in txns {
        outer.success.push(nested(txn));
        // Never executed. etcd 3.4 checks neither permissions nor its quota for nested writes, but does for these.
        outer.failure.push(put(key, Vec::new(), 0));
    }
    outer
}
