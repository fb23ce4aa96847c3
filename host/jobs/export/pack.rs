//! Writes a pack: a ZIP file with a proof and all that its rerun needs. docs/design/packs.md has
//! the format.

use std::io::{self, Read, Seek, Write};

pub use compute_layout::pack::{OmittedKind, OmittedPart, PackManifest};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

/// Longest entry that is compressed. Longer ones are mostly videos and weights, where deflate
/// would take minutes for nothing.
const DEFLATED_BYTES_MAX: u64 = 256 << 20;

pub struct PackWriter<W: Write + Seek>(ZipWriter<W>);

impl<W: Write + Seek> PackWriter<W> {
    pub fn new(destination: W, manifest: &PackManifest) -> io::Result<Self> {
        let mut pack = Self(ZipWriter::new(destination));
        let json = serde_json::to_vec_pretty(manifest)?;
        pack.add_file(PackManifest::NAME, json.len() as u64, json.as_slice())?;
        Ok(pack)
    }

    pub fn add_file(&mut self, name: &str, bytes: u64, mut content: impl Read) -> io::Result<()> {
        let options = SimpleFileOptions::default();
        let options = match bytes {
            ..=DEFLATED_BYTES_MAX => options.compression_method(CompressionMethod::Deflated),
            _ => options.compression_method(CompressionMethod::Stored).large_file(true),
        };
        self.0.start_file(name, options)?;
        io::copy(&mut content, &mut self.0).map(drop)
    }

    pub fn add_directory(&mut self, name: &str) -> io::Result<()> {
        Ok(self.0.add_directory(name, SimpleFileOptions::default())?)
    }

    pub fn finish(self) -> io::Result<W> {
        Ok(self.0.finish()?)
    }
}
