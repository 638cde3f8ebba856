//! A member has another clock.
