//! `leasehold_cli`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::process::ExitCode;

fn call_main() -> ExitCode { leasehold_cli::main() }
