//! Copies the sources under test, with the types of `std::sync` replaced by those of `lib.rs`.

use std::path::Path;

const SOURCES: [&str; 2] = ["base/storage/group_commit.rs", "runner/single_flight.rs"];

fn main() {
    // Relative to this package, because a cached script may run in another checkout.
    let host = Path::new("../../host");
    let out = std::env::var("OUT_DIR").expect("cargo sets it");
    for source in SOURCES {
        let path = host.join(source);
        println!("cargo::rerun-if-changed={}", path.display());
        let text = std::fs::read_to_string(&path).expect("the source exists");
        assert!(text.contains("use std::sync::"), "{source} has no locks of `std`");
        // `include!` accepts no inner doc comments. The unit tests stay in the host.
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        let code = code.replace("use std::sync::", "use crate::sync::").replace("//!", "//");
        let name = path.file_name().expect("a source has a name");
        std::fs::write(Path::new(&out).join(name), code).expect("the copy can be written");
    }
}
