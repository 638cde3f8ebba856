//! Tests of the checker on generated histories.

mod brute_force;
mod corruption;
mod generate;
