//! The file of a proof of many jobs: eight magic bytes, of which the last is the version, and then
//! its contents, serialized by postcard and compressed by gzip.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Longest contents: a day of video has some ten million frames and packets.
const BYTES_MAX: u64 = 512 << 20;

/// The format of one kind of proof.
pub struct ProofContainer {
    pub magic: [u8; 8],
}

impl ProofContainer {
    pub fn to_bytes(&self, contents: &impl Serialize) -> io::Result<Vec<u8>> {
        let contents = postcard::to_vec(contents).map_err(io::Error::other)?;
        let mut bytes = GzEncoder::new(self.magic.to_vec(), Compression::default());
        bytes.write_all(&contents)?;
        bytes.finish()
    }

    /// Returns whether a regular file begins like such a proof. A pipe is left unread.
    pub fn is_at(&self, path: &Path) -> bool {
        let mut start = [0; 8];
        let mut read = || File::open(path).and_then(|mut file| file.read_exact(&mut start));
        path.is_file() && read().is_ok() && start == self.magic
    }

    pub fn read<T: DeserializeOwned>(&self, path: &Path) -> anyhow::Result<T> {
        let (mut file, mut start, mut contents) =
            (BufReader::new(File::open(path)?), [0; 8], Vec::new());
        file.read_exact(&mut start)?;
        ensure!(start == self.magic, "it is another kind of proof");
        GzDecoder::new(&mut file).take(BYTES_MAX + 1).read_to_end(&mut contents)?;
        ensure!(contents.len() as u64 <= BYTES_MAX, "it has more than {BYTES_MAX} bytes");
        ensure!(file.fill_buf()?.is_empty(), "it has bytes after its end");
        postcard::from_bytes(&contents).context("it is damaged")
    }
}
