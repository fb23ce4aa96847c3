//! Compresses the modules that the program embeds, and computes their digests. They are committed
//! uncompressed, because git finds no deltas between compressed files.

use std::io::{self, Write as _};
use std::path::Path;
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

const FOLDERS: [&str; 2] = ["../../workloads/dist", "../../javascript/dist"];

fn main() -> io::Result<()> {
    for folder in FOLDERS {
        println!("cargo::rerun-if-changed={folder}");
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "wasm") {
                prepare(&path)?;
            }
        }
    }
    Ok(())
}

/// Writes `NAME.gz`, `NAME.blake3` and `NAME.len` for the module `NAME.wasm`.
fn prepare(module: &Path) -> io::Result<()> {
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    let target = Path::new(&out).join(module.file_name().unwrap_or_default());
    let wasm = fs::read(module)?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(&wasm)?;
    fs::write(target.with_extension("gz"), gzip.finish()?)?;
    fs::write(target.with_extension("blake3"), blake3::hash(&wasm).as_bytes())?;
    fs::write(target.with_extension("len"), (wasm.len() as u64).to_le_bytes())?;
    Ok(())
}
