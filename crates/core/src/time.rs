//! Clocks, and the deadlines and delays that are computed from them.

mod backoff;
mod clock;
mod round_trip;
mod stop_deadlines;
mod validity;

pub use backoff::Backoff;
pub use clock::{BootTime, Clock, ServerTime};
pub use round_trip::RoundTrip;
pub use stop_deadlines::StopDeadlines;
pub use validity::{margin, valid_until};
