//! Modules that come with the program, so that their users need neither a toolchain nor a download.
//! The gate checks these modules like those of strangers, and they run in confined workers.
//! A proof names them by their digest.

use std::io::Read as _;
use std::sync::LazyLock;

use flate2::bufread::GzDecoder;
use serde::Deserialize;

use super::allowance::Allowance;
use crate::digest::Digest;
use crate::limits::Limits;

/// Limits of an included module, unless the node's owner has set another limit: enough for anything
/// that its users bring. A phone's picture can have 200 megapixels, each of which needs up to 10
/// bytes of memory, and as AVIF some 10,000 gas. An hour of sound can have a gibibyte. The time is
/// for ten nanoseconds a unit of gas, so that a slow machine comes to the end too.
pub const AMPLE: Allowance = Allowance {
    limits: Limits {
        gas: 10_000_000_000_000,
        memory_bytes: Limits::MEMORY_BYTES_MAX,
        output_bytes: 1 << 30,
        ..Limits::DEFAULT
    },
    timeout_ms: 10_000_000_000_000 / 100_000,
};

/// Name of the converter of pictures.
pub const MEDIA_NAME: &str = "media";
/// Name of the workload that runs models.
pub const ONNX_NAME: &str = "onnx";

/// Name of the converter of sound.
pub const SOUND_NAME: &str = "sound";

/// Name of the workload that runs models of text and speech.
pub const LANGUAGE_NAME: &str = "language";

/// Name of the workload that cuts and joins films.
pub const FILM_NAME: &str = "film";

/// Name of the workload that converts the picture of a film.
pub const VIDEO_NAME: &str = "video";

/// The converter of pictures (`guest-workloads/rust/media`).
pub static MEDIA: IncludedModule = IncludedModule {
    name: MEDIA_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/media.wasm.gz"),
    file: "media.wasm.gz",
};

/// The guest that runs ONNX models (`guest-workloads/rust/onnx`).
pub static ONNX: IncludedModule = IncludedModule {
    name: ONNX_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/onnx.wasm.gz"),
    file: "onnx.wasm.gz",
};

/// The converter of sound (`guest-workloads/rust/sound`).
pub static SOUND: IncludedModule = IncludedModule {
    name: SOUND_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/sound.wasm.gz"),
    file: "sound.wasm.gz",
};

/// The guest that runs models of text and speech (`guest-workloads/rust/language`).
pub static LANGUAGE: IncludedModule = IncludedModule {
    name: LANGUAGE_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/language.wasm.gz"),
    file: "language.wasm.gz",
};

/// The guest that cuts and joins films (`guest-workloads/rust/film`).
pub static FILM: IncludedModule = IncludedModule {
    name: FILM_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/film.wasm.gz"),
    file: "film.wasm.gz",
};

/// The guest that converts the picture of a film (`guest-workloads/rust/video`).
pub static VIDEO: IncludedModule = IncludedModule {
    name: VIDEO_NAME,
    gzip: include_bytes!("../../../guest-workloads/dist/video.wasm.gz"),
    file: "video.wasm.gz",
};

/// All modules that come with the program.
pub static INCLUDED: [&IncludedModule; 6] = [&MEDIA, &ONNX, &SOUND, &LANGUAGE, &FILM, &VIDEO];

pub struct IncludedModule {
    pub name: &'static str,
    gzip: &'static [u8],
    /// Its name in the list of the built guests.
    file: &'static str,
}

/// Entry of a module in the list of the built guests.
#[derive(Deserialize)]
struct Entry {
    file: String,
    bytes: u64,
    blake3: Digest,
}

#[derive(Deserialize)]
struct Manifest {
    guest: Vec<Entry>,
}

static MANIFEST: LazyLock<Manifest> = LazyLock::new(|| {
    let manifest = include_str!("../../../guest-workloads/dist/manifest.toml");
    toml::from_str(manifest).expect("a test reads the same list")
});

impl IncludedModule {
    fn entry(&self) -> &'static Entry {
        let entry = MANIFEST.guest.iter().find(|entry| entry.file == self.file);
        entry.expect("each included module is in the list")
    }

    /// Returns the digest of the module, which is known without decompressing it.
    pub fn digest(&self) -> Digest {
        self.entry().blake3
    }

    /// Returns the length of the module.
    pub fn bytes(&self) -> u64 {
        self.entry().bytes
    }

    /// Returns the module as it is compressed by gzip.
    pub const fn gzip(&self) -> &'static [u8] {
        self.gzip
    }

    /// Decompresses the module. This takes some ten milliseconds, and is needed to compile it.
    pub fn wasm(&self) -> Vec<u8> {
        let mut wasm = Vec::with_capacity(self.entry().bytes as usize);
        let read = GzDecoder::new(self.gzip).read_to_end(&mut wasm);
        read.expect("a test decompresses each included module");
        wasm
    }
}

/// Returns the module with this digest, if it comes with the program.
pub fn included(digest: &Digest) -> Option<&'static IncludedModule> {
    INCLUDED.into_iter().find(|module| module.digest() == *digest)
}

/// Returns the module with this name, if it comes with the program.
pub fn included_named(name: &str) -> Option<&'static IncludedModule> {
    INCLUDED.into_iter().find(|module| module.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_included_module_has_its_digest_and_length() {
        for module in INCLUDED {
            let wasm = module.wasm();
            assert_eq!((Digest::of(&wasm), wasm.len() as u64), (module.digest(), module.bytes()));
        }
    }
}
