//! Makes OS randomness deterministic, including random ids and hash map order.
//!
//! It defines `getrandom`, which the linker prefers over the C library's.
#![expect(unsafe_code, reason = "other libraries call this C function by name, with a raw pointer")]

use std::sync::atomic::{AtomicU64, Ordering};

static STATE: AtomicU64 = AtomicU64::new(0);

/// Resets the generator to this seed.
pub(crate) fn seed(seed: u64) {
    STATE.store(seed, Ordering::SeqCst);
}

/// Returns the next splitmix64 number (Steele, Lea and Flood, *Fast splittable pseudorandom number
/// generators*, 2014).
fn next() -> u64 {
    let step = 0x9E37_79B9_7F4A_7C15_u64;
    let mut mixed = STATE.fetch_add(step, Ordering::SeqCst).wrapping_add(step);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// Replaces `getrandom(2)`. Never fails.
///
/// # Safety
///
/// `to` must be valid for writes of `length` bytes.
// SAFETY: no other function in this program has this name, and the signature matches the C library's.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(to: *mut u8, length: usize, _flags: u32) -> isize {
    for at in 0..length {
        let byte = next().to_le_bytes()[3];
        // SAFETY: the caller guarantees that `length` bytes are writable.
        unsafe { to.add(at).write(byte) };
    }
    isize::try_from(length).unwrap_or(isize::MAX)
}
