//! The `leasehold` binary. The implementation is in this package's library.

fn main() -> std::process::ExitCode {
    leasehold_cli::main()
}
