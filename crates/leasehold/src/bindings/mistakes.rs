//! The warnings of mistakes in a program, which every language shares.

pub use crate::mistakes::{Mistake, Place, Warned, keys};
