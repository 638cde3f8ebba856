//! New names and paths of items that are pinned under another.
#![cfg_attr(rustfmt, rustfmt::skip)]

fn leasehold_backend_sweeper_is_the_same<T: leasehold::backend::Sweeper>(value: T) -> impl leasehold_core::Sweeper { value }
fn leasehold_backend_wrapper_wrapper_is_the_same<T: leasehold::backend::wrapper::Wrapper>(value: T) -> impl leasehold_core::wrapper::Wrapper { value }
fn leasehold_redis_transport_is_the_same<T: leasehold_redis::Transport>(value: T) -> impl leasehold_redis::Wire { value }
same_type!(leasehold::JobRun, leasehold::OnceRun);
same_type!(leasehold::backend::LivenessHandle, leasehold_core::LivenessHandle);
same_type!(leasehold::backend::Swept, leasehold_core::Swept);
same_type!(leasehold::blocking::JobRun, leasehold::blocking::OnceRun);
same_type!(leasehold::sim::FaultStore, leasehold::sim::Wire);
same_type!(leasehold::sim::InjectedFault, leasehold::sim::Mishap);
