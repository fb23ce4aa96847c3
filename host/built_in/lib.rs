//! The built-in workloads: modules that come with the program, so that their users need neither a
//! toolchain nor a download. Their sources are in `workloads/`.
//!
//! The gate checks them like any other module, they run in confined workers, and a proof names them
//! by digest. The runner knows none of them by name: [`Conventions`] says what each one needs.

mod external_data;

use std::io::Read as _;

use compute_layout::workload_name;
use compute_primitives::digest::Digest;
use flate2::bufread::GzDecoder;

pub use self::external_data::UploadedFile;

pub struct BuiltInModule {
    pub name: &'static str,
    pub conventions: Conventions,
    gzip: &'static [u8],
    digest: &'static [u8; 32],
    len: &'static [u8; 8],
}

/// Behavior of a workload on which the host relies.
#[derive(Clone, Copy, Debug)]
pub struct Conventions {
    /// The guest writes one file per argument. With several, the output is an archive of them.
    pub file_per_argument: bool,
    /// The seed is 0 by default, so that equal inputs give equal outputs and share a snapshot.
    pub fixed_seed: bool,
    /// Input and output are a prompt and its completion. The node keeps both for the page of the
    /// run, and the argument `check` verifies a completion in one forward pass.
    pub completes_prompts: bool,
    /// Derives the names of assets that were uploaded without any.
    pub asset_names: Option<AssetNames>,
}

/// Returns a name for each asset, or none at all if the guest finds them by index.
pub type AssetNames = fn(&[UploadedFile<'_>]) -> Vec<String>;

impl Conventions {
    /// The conventions of any other module.
    pub const NONE: Self = Self {
        file_per_argument: false,
        fixed_seed: false,
        completes_prompts: false,
        asset_names: None,
    };

    /// Returns the conventions of the module with this digest.
    pub fn of(module: &Digest) -> Self {
        built_in(module).map_or(Self::NONE, |module| module.conventions)
    }
}

/// Embeds what `build.rs` has made of `workloads/dist/NAME.wasm`.
macro_rules! module {
    ($name:literal) => {
        BuiltInModule {
            name: $name,
            conventions: Conventions::NONE,
            gzip: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".gz")),
            digest: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".blake3")),
            len: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".len")),
        }
    };
}

/// Converts images.
pub static IMAGE: BuiltInModule = BuiltInModule {
    conventions: Conventions { file_per_argument: true, ..Conventions::NONE },
    ..module!("image")
};

/// Converts audio.
pub static AUDIO: BuiltInModule = BuiltInModule {
    conventions: Conventions { file_per_argument: true, ..Conventions::NONE },
    ..module!("audio")
};

/// Transcodes a segment of a video.
pub static VIDEO: BuiltInModule = module!("video");

/// Splits a video into segments, and concatenates the transcoded ones.
pub static MUX: BuiltInModule = module!("mux");

/// Runs ONNX models.
pub static ONNX: BuiltInModule = BuiltInModule {
    conventions: Conventions {
        fixed_seed: true,
        asset_names: Some(external_data::asset_names),
        ..Conventions::NONE
    },
    ..module!("onnx")
};

/// Runs Transformers models of text and speech.
pub static LANGUAGE: BuiltInModule = BuiltInModule {
    conventions: Conventions { fixed_seed: true, completes_prompts: true, ..Conventions::NONE },
    ..module!("language")
};

/// All modules that come with the program.
pub static BUILT_IN: [&BuiltInModule; 6] = [&IMAGE, &AUDIO, &VIDEO, &MUX, &ONNX, &LANGUAGE];

/// The verifier for JavaScript engines (`javascript/dist/verify.wasm`), compressed by gzip.
pub static VERIFIER_GZIP: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/verify.gz"));

impl BuiltInModule {
    pub fn digest(&self) -> Digest {
        (*self.digest).into()
    }

    /// Returns whether `digest` is this workload's module, in this program or an earlier release.
    pub fn has_version(&self, digest: &Digest) -> bool {
        *digest == self.digest() || workload_name(digest) == Some(self.name)
    }

    /// Returns the length of the module.
    pub const fn bytes(&self) -> u64 {
        u64::from_le_bytes(*self.len)
    }

    /// Returns the module, compressed by gzip.
    pub const fn gzip(&self) -> &'static [u8] {
        self.gzip
    }

    /// Decompresses the module, which takes some ten milliseconds.
    pub fn wasm(&self) -> Vec<u8> {
        let mut wasm = Vec::with_capacity(self.bytes() as usize);
        let read = GzDecoder::new(self.gzip).read_to_end(&mut wasm);
        read.expect("a test decompresses each built-in module");
        wasm
    }
}

/// Returns the built-in module with this digest.
pub fn built_in(digest: &Digest) -> Option<&'static BuiltInModule> {
    BUILT_IN.into_iter().find(|module| module.digest() == *digest)
}

/// Returns the built-in module that has replaced this module of an earlier release.
pub fn successor_of(digest: &Digest) -> Option<&'static BuiltInModule> {
    built_in_named(workload_name(digest)?).filter(|module| module.digest() != *digest)
}

pub fn built_in_named(name: &str) -> Option<&'static BuiltInModule> {
    BUILT_IN.into_iter().find(|module| module.name == name)
}

/// Translates the name of a workload in stored data: in the plan of a video, or in a config.
pub fn present_name(stored: &str) -> &str {
    match stored {
        "media" => IMAGE.name,
        "sound" => AUDIO.name,
        "film" => MUX.name,
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_built_in_module_has_its_digest_and_length() {
        for module in BUILT_IN {
            let wasm = module.wasm();
            assert_eq!((Digest::of(&wasm), wasm.len() as u64), (module.digest(), module.bytes()));
        }
    }

    #[test]
    fn the_verifiers_know_each_built_in_module() {
        for module in BUILT_IN {
            let digest = module.digest();
            let remedy = format!("add {digest} to host/layout/programs.rs, and build verify.wasm");
            assert_eq!(workload_name(&digest), Some(module.name), "{remedy}");
        }
    }
}
