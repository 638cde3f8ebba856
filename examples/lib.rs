//! Runs the Rust samples of the manual as doctests, and has the code that they share.
#![doc(test(attr(deny(warnings))))]

pub mod sqlx_database;

#[cfg(doctest)]
#[doc = include_str!("../docs/guide/library.md")]
mod library {}

#[cfg(doctest)]
#[doc = include_str!("../docs/reference/rust.md")]
mod rust {}

#[cfg(doctest)]
#[doc = include_str!("../docs/guide/jobs.md")]
mod jobs {}

#[cfg(doctest)]
#[doc = include_str!("../docs/reference/idempotent.md")]
mod idempotent {}

#[cfg(doctest)]
#[doc = concat!("```\n", include_str!("fencing.rs"), "```")]
mod fencing {}
