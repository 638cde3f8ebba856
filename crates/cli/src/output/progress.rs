//! A progress line on the terminal for work that may take a while.

use std::cell::Cell;
use std::time::Duration;

use leasehold_query::format::hms;

use crate::output::printer::Printer;

/// The time between frames, and before the first, so that quick work does not flicker.
const FRAME_INTERVAL: Duration = Duration::from_millis(500);

/// Runs `work`, and meanwhile shows the text of `describe` with the elapsed time. Erases the line afterwards.
pub(crate) async fn show<T>(
    printer: Printer,
    describe: impl Fn() -> String,
    work: impl Future<Output = T>,
) -> T {
    if !printer.tty || printer.level != 0 || printer.json {
        return work.await;
    }
    let frames = Cell::new(0);
    let draw = async {
        loop {
            tokio::time::sleep(FRAME_INTERVAL).await;
            frames.set(frames.get() + 1);
            printer.write_raw(&format!("\r{}  {}\u{1b}[K", describe(), hms(FRAME_INTERVAL * frames.get())));
        }
    };
    let done = tokio::select! {
        biased;
        done = work => done,
        never = draw => never,
    };
    if frames.get() > 0 {
        printer.write_raw("\r\u{1b}[K");
    }
    done
}
