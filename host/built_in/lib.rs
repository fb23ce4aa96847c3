//! The built-in workloads: modules that come with the program, so that their users need neither a
//! toolchain nor a download. Their sources are in `workloads/`.
//!
//! The gate checks them like any other module, they run in confined workers, and a proof names them
//! by digest. The runner knows none of them by name: [`Conventions`] says what each one needs.

mod external_data;

use std::io::Read as _;

use compute_primitives::digest::Digest;
use flate2::bufread::GzDecoder;

pub use self::external_data::UploadedFile;

pub struct BuiltInModule {
    pub name: &'static str,
    /// Name of the workload in the first release that had it. It stays an alias, and JSON has it.
    pub released_name: &'static str,
    pub conventions: Conventions,
    /// Digests of its modules in earlier releases, if a verifier must recognise them.
    released_digests: &'static [&'static str],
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
            released_name: $name,
            conventions: Conventions::NONE,
            released_digests: &[],
            gzip: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".gz")),
            digest: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".blake3")),
            len: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".len")),
        }
    };
}

/// Converts images.
pub static IMAGE: BuiltInModule = BuiltInModule {
    released_name: "media",
    conventions: Conventions { file_per_argument: true, ..Conventions::NONE },
    released_digests: &[
        "8f38d5cd67e68f3874802e79332f6c3863427cc3dbdbeea1f7ceb777935c74fa",
        "0c492dc04a83d0a6a6f172212de298df79916a31108e9144b87c0466b81b75ee",
    ],
    ..module!("image")
};

/// Converts audio.
pub static AUDIO: BuiltInModule = BuiltInModule {
    released_name: "sound",
    conventions: Conventions { file_per_argument: true, ..Conventions::NONE },
    released_digests: &[
        "8c21c2a4669a760dcbec49810565b6e7a43317d634986a48028d0473b3da4d6d",
        "d2fa70d460bfd2813abbb5450696302d6eda1c6dc5bc4db7e32512203bd25f30",
        "81dc69d6670d8c726055105faa4d147b610f08eb8d60b01816448203f698268d",
    ],
    ..module!("audio")
};

/// Transcodes a segment of a video.
pub static VIDEO: BuiltInModule = BuiltInModule {
    released_digests: &[
        "392345fc9c28aa662e1a9f138e466b34143032a2f28e81346de0bcbe905e55c0",
        "7b0e5fff0a1c4b0dcf24de9d3e978f8ffcaf6696ace8f2a2aa66b02768a67157",
        "2940a7dfba155262427a49ab6ae76b78806982daccbc009fa8a2f6077503c109",
    ],
    ..module!("video")
};

/// Splits a video into segments, and concatenates the transcoded ones.
pub static MUX: BuiltInModule = BuiltInModule {
    released_name: "film",
    released_digests: &[
        "b11b77690fc6fc8faa5c9a493336027d08044b288bc406bedd0494c6c4077df6",
        "b327b8066dfd45dc134dcfa828d4d2a7d2cc37e34f45b92cd84be10d6a055a39",
        "dacc37ed8c5e476f269517fdc7fd25274ca95f307456bdd18bf754f4b20bf0ee",
    ],
    ..module!("mux")
};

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
    released_digests: &[
        "f5900a44fa00b1bf7084f3a111010ae64b5d81e530daa1bb8e1048be52ebebf7",
        "3f34dfe0f79a84c117bbb8a97637680d67633859f0e7b6f5c516ea18f7fa7611",
        "42f871f32b8565f9dc52e46fcee2fbfd4026d05e0cbe3f427ed1fb42ea3fadf7",
        "98bf6f001abc5a1d4003b905d9d8838fe8f45e8413d1f13e966116a49c0149da",
    ],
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
        *digest == self.digest() || self.released_digests.contains(&&*digest.to_string())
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

/// Returns the built-in module with this name or alias.
pub fn built_in_named(name: &str) -> Option<&'static BuiltInModule> {
    BUILT_IN.into_iter().find(|module| [module.name, module.released_name].contains(&name))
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
}
