//! Compile-time pins of the public Rust API as released in commits 45515a8, fd507719, 344ab8f8, 858e688e, 4a380eb3 and
//! a41cfafe.
//!
//! No pin runs. Each uses the API as a downstream program can: it calls a function with the released
//! signature, builds a struct from all its fields, matches an enum without a wildcard, implements a trait with only
//! the required methods, or requires a trait such as `Send`. An addition still compiles, and so does an item that
//! moved and is re-exported at its old path.
//!
//! **If this crate stops compiling, the change breaks users. Restore the API; do not edit the pin.**

/// Requires that a type implements the traits.
macro_rules! implements {
    ($type:ty: $($bounds:tt)+) => {
        const _: fn() = || {
            fn check<T: $($bounds)+>() {}
            check::<$type>();
        };
    };
}

/// Requires that two paths name the same type.
macro_rules! same_type {
    ($one:ty, $other:ty) => {
        const _: fn(std::marker::PhantomData<$one>) -> std::marker::PhantomData<$other> = |same| same;
    };
}

mod api;
mod api_0_1_1;
mod api_0_1_2;
mod api_0_1_3;
mod api_0_1_4;
mod api_0_1_5;
#[cfg(test)]
mod features;
#[cfg(all(test, feature = "metrics"))]
mod metric_names;
mod special;
