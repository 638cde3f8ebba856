//! Fuzz properties of the frames between `run` and its guard.

use super::frame::HEAD;
use super::protocol::{Heard, News, Order, next_news};

/// Input limit. Longer input could exceed a frame's text limit once invalid UTF-8 is replaced.
const MOST: usize = 4096;

/// Checks that decoded messages round-trip, and that any input is consumed frame by frame up to an incomplete
/// frame.
pub fn frames(input: &[u8]) {
    let input = &input[..input.len().min(MOST)];
    if let Some(order) = Order::unpacked(input) {
        assert_eq!(Order::unpacked(&order.packed()[HEAD..]), Some(order));
    }
    if let Some(news) = News::unpacked(input) {
        let mut written = news.packed();
        assert!(matches!(next_news(&mut written), Heard::News(heard) if heard == news));
        assert!(written.is_empty());
    }
    let mut rest = input.to_vec();
    loop {
        let before = rest.len();
        if matches!(next_news(&mut rest), Heard::More) {
            break;
        }
        assert!(rest.len() + HEAD <= before);
    }
}
