//! Many locks, many waiters and oversized data.

mod connections;
mod listing;
mod round_trips;
mod row_limits;
