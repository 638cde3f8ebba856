//! Fuzz properties of the frames between `run` and its guard.

use super::frame::{HEADER_LEN, encode};
use super::protocol::{Decoded, GuardEvent, GuardRequest, decode_event};

/// Checks that decoded messages round-trip, and that any input is consumed frame by frame up to an incomplete
/// frame.
pub fn frames(input: &[u8]) {
    if let Ok(request) = serde_json::from_slice::<GuardRequest>(input) {
        let written = encode(&request).unwrap_or_default();
        assert_eq!(serde_json::from_slice(&written[HEADER_LEN..]).ok(), Some(request));
    }
    if let Ok(event) = serde_json::from_slice::<GuardEvent>(input) {
        let mut written = encode(&event).unwrap_or_default();
        assert!(matches!(decode_event(&mut written), Decoded::Event(decoded) if decoded == event));
        assert!(written.is_empty());
    }
    let mut rest = input.to_vec();
    loop {
        let before = rest.len();
        if matches!(decode_event(&mut rest), Decoded::Incomplete) {
            break;
        }
        assert!(rest.len() + HEADER_LEN <= before);
    }
}
