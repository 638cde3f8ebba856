//! Many locks, many waiters and oversized data.
#![cfg_attr(xtask, tier(full))]

mod connections;
mod listing;
mod round_trips;
mod row_limits;
