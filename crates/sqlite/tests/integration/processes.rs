//! Multi-process tests. Each test re-executes this binary to act as the other process.

mod changes;
mod ends;
mod life;
mod opening;
mod parts;
mod stage;
mod trouble;
