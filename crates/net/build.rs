//! Builds nothing. The dependency only selects a feature of the OpenSSL that `openssl-sys` compiles, and cargo would call it unused.

#[cfg(feature = "vendored-openssl")]
use openssl_src as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
