//! Links the codecs in C: for WASI those that the scripts beside this file have built, and natively
//! the system's.

use std::env;
use std::path::PathBuf;

fn main() {
    println!("cargo:rerun-if-changed=c");
    let (mut build, mut links) = (cc::Build::new(), vec![]);
    for (library, variable) in [("vpx", "LIBVPX"), ("openh264", "OPENH264"), ("aom", "LIBAOM")] {
        println!("cargo:rerun-if-env-changed={variable}");
        let mut kind = "dylib";
        if let Some(folder) = env::var_os(variable).map(PathBuf::from) {
            build.include(folder.join("include"));
            println!("cargo:rustc-link-search=native={}", folder.join("lib").display());
            kind = "static";
        }
        links.push(format!("cargo:rustc-link-lib={kind}={library}"));
    }
    // The linker reads the libraries behind the functions that need them.
    build.files(["c/vpx.c", "c/openh264.c", "c/aom.c"]).compile("video_codecs");
    links.iter().for_each(|link| println!("{link}"));
}
