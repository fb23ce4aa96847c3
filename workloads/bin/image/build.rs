//! Links libaom: for WASI the encoder that `../video/libaom.sh` has built, and natively the
//! system's library.

use std::env;
use std::path::PathBuf;

fn main() {
    println!("cargo:rerun-if-changed=c");
    println!("cargo:rerun-if-env-changed=LIBAOM");
    let (mut build, mut kind) = (cc::Build::new(), "dylib");
    if let Some(folder) = env::var_os("LIBAOM").map(PathBuf::from) {
        build.include(folder.join("include"));
        println!("cargo:rustc-link-search=native={}", folder.join("lib").display());
        kind = "static";
    }
    // The linker reads the library behind the function that needs it.
    build.file("c/aom.c").compile("picture_codecs");
    println!("cargo:rustc-link-lib={kind}=aom");
}
