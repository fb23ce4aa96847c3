//! Compresses the modules of `workloads/dist`, and computes their digests. They are committed
//! uncompressed, because git finds no deltas between compressed files.

use std::io::{self, Write as _};
use std::path::Path;
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

const DIST: &str = "../../workloads/dist";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={DIST}");
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    for entry in fs::read_dir(DIST)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wasm") {
            let wasm = fs::read(&path)?;
            let target = Path::new(&out).join(path.file_name().unwrap_or_default());
            let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
            gzip.write_all(&wasm)?;
            fs::write(target.with_extension("gz"), gzip.finish()?)?;
            fs::write(target.with_extension("blake3"), blake3::hash(&wasm).as_bytes())?;
            fs::write(target.with_extension("len"), (wasm.len() as u64).to_le_bytes())?;
        }
    }
    Ok(())
}
