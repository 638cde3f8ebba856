//! A program that exits while it holds a lock. `testing/scenarios/test_exits.py` has the protocol.
#![expect(unsafe_code, reason = "std has no exit handlers")]

use std::fs::File;
use std::io::{Write as _, stdin};
use std::path::PathBuf;
use std::time::Duration;

use leasehold::Leasehold;
use leasehold_harness::BoxError;

/// Holds a lock or leads, keeps writing to a file, and exits after a line of input.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    role: Role,
    name: String,
    file: PathBuf,
    hook: Hook,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Role {
    Lock,
    Lead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Hook {
    Quick,
    Slow,
}

unsafe extern "C" {
    /// It only stores the function.
    safe fn atexit(handler: extern "C" fn()) -> std::ffi::c_int;
}

extern "C" fn slow_hook() {
    std::thread::sleep(Duration::from_secs(4));
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(Arguments { role, name, file, hook }: Arguments) -> Result<(), BoxError> {
    // Exit handlers run in reverse order, so this one follows any that the client registers.
    if hook == Hook::Slow {
        assert_eq!(atexit(slow_hook), 0);
    }
    let mut file = File::options().append(true).open(file)?;
    let client = Leasehold::from_env().await?;
    let _held: Box<dyn std::any::Any> = match role {
        Role::Lock => Box::new(client.lock(name).acquire().await?),
        Role::Lead => Box::new(client.election(name).campaign().await?),
    };
    std::thread::spawn(move || {
        while file.write_all(b".").is_ok() {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    println!("held");
    stdin().read_line(&mut String::new())?;
    std::process::exit(0)
}
