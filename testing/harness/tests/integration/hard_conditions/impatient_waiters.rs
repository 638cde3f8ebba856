//! Many impatient waiters beside one holder, while writes are slow.
