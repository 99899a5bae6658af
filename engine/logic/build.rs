//! Tells the crate how it is built. No `cfg` says that.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["OPT_LEVEL", "PROFILE"] {
        println!("cargo::rustc-env={name}={}", std::env::var(name).expect("cargo sets it"));
    }
}
