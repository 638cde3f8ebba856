//! The Rust engine, as the Java classes in `../src` use it.
//!
//! The operations are those of `leasehold-native`. This library exports them through JNI, and never calls Java.

// Layers, from top to bottom. A module imports only from those below it.
mod exports;

mod fence;
mod sys;
