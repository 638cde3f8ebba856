//! The etcd API, generated from `proto/etcd.proto`.

#![expect(unreachable_pub, clippy::enum_variant_names, reason = "generated")]

tonic::include_proto!("etcdserverpb");
