//! Gives child processes default signal dispositions, however the tests were started.

use std::sync::{Arc, Once};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2};

/// Replaces each ignored signal with a handler that does nothing. `&` in a script and `nohup` ignore signals, and a
/// child inherits that, whereas `exec` resets a handler to the default action.
pub fn reset_for_children() {
    static RESET: Once = Once::new();
    RESET.call_once(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
        for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2] {
            if ignored >> (signal - 1) & 1 == 1
                && let Err(error) = signal_hook::flag::register(signal, Arc::default())
            {
                eprintln!("signal {signal} stays ignored: {error}");
            }
        }
    });
}
