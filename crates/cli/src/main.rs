//! The `leasehold` binary. The implementation is in this package's library.

#[cfg(unix)]
fn main() -> std::process::ExitCode {
    leasehold_cli::main()
}

#[cfg(not(unix))]
fn main() {
    compile_error!(
        "the leasehold command runs on Linux and macOS only; on Windows, use WSL or the libraries"
    );
}
