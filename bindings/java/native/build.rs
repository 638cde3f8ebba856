//! Keeps the library mapped when the JVM unloads it with its class loader, since its threads may still be ending.

fn main() {
    println!("cargo::rerun-if-changed=native/build.rs");
    println!("cargo::rustc-link-arg-cdylib=-Wl,-z,nodelete");
}
