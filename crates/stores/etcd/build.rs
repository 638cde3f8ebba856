//! Compiles the etcd protocol without `protoc`, so that the build needs only Rust.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PROTO: &str = "proto/etcd.proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={PROTO}");
    let files = protox::compile([PROTO], ["proto"])?;
    let built = tonic_prost_build::configure().build_transport(true);
    built.clone().build_server(false).compile_fds(files.clone())?;
    // Server stubs for tests, which script responses that a real server cannot produce on demand.
    let out = PathBuf::from(env::var("OUT_DIR")?).join("served");
    fs::create_dir_all(&out)?;
    built.build_client(false).out_dir(out).compile_fds(files)?;
    Ok(())
}
