//! Fuzz properties of the frames between `run` and its guard.

use super::frame::HEADER_LEN;
use super::protocol::{Decoded, GuardEvent, GuardRequest, decode_event};

/// Input limit. Longer input could exceed a frame's text limit once invalid UTF-8 is replaced.
const MAX_INPUT_LEN: usize = 4096;

/// Checks that decoded messages round-trip, and that any input is consumed frame by frame up to an incomplete
/// frame.
pub fn frames(input: &[u8]) {
    let input = &input[..input.len().min(MAX_INPUT_LEN)];
    if let Some(request) = GuardRequest::decode(input) {
        assert_eq!(GuardRequest::decode(&request.encode()[HEADER_LEN..]), Some(request));
    }
    if let Some(event) = GuardEvent::decode(input) {
        let mut written = event.encode();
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
